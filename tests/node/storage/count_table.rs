//! The table `counts` of PostgreSQL.

use crate::harness::postgres::Server;
use crate::storage::store::postgres_in;

#[tokio::test]
async fn a_merge_of_any_length_replaces_its_rows_once() {
    let database = Server::shared().create_database();
    let store = postgres_in(&database);
    let table = store.count_table().unwrap();

    for len in [1, 1 << 20, (5 << 19) + 1] {
        table.append(b"merged").await.unwrap();
        let ids: Vec<i64> = table.load().await.unwrap().iter().map(|(id, _)| *id).collect();
        table.append(b"later").await.unwrap();

        let merge: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
        // The second time, another node has been faster.
        for _ in 0..2 {
            table.replace(&ids, &merge).await.unwrap();
            let books: Vec<Vec<u8>> = table.load().await.unwrap().into_iter().map(|(_, book)| book).collect();
            assert!(books == [&b"later"[..], &merge], "{len} bytes: {:?}", Vec::from_iter(books.iter().map(Vec::len)));
        }
    }
}
