//! What an idle cluster asks of PostgreSQL, and what a poll finds.

use std::fs;

use serde_json::json;
use tidegate_store::StoreContents;
use tidegate_store::ledger::Ledger;

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::settings_of;
use crate::storage::store::{postgres_in, service};

/// Number of polls that the test observes. They last long enough to reveal a keeper that queries on a timer of its own.
const POLLS: usize = 8;

#[test]
fn an_idle_cluster_sends_only_one_statement_for_each_poll() {
    let server = Server::start();
    let database = server.create_database();
    database.sql(&format!("ALTER DATABASE {} SET log_statement = 'all'", database.name));
    let backend = Backend::responding_ok();
    let fleet = Fleet::start(3, |_| settings_of(&database));
    for (path, body) in [
        ("/services", json!({"name": "shop", "url": backend.url()})),
        ("/services/shop/routes", json!({"paths": ["/"]})),
        ("/consumers", json!({"username": "ann"})),
        ("/consumers/ann/key-auth", json!({"key": "ann"})),
        ("/plugins", json!({"name": "key-auth"})),
        ("/plugins", json!({"name": "metering"})),
        ("/plugins", json!({"name": "rate-limiting", "config": {"month": 100, "policy": "cluster"}})),
    ] {
        fleet.nodes[0].write_everywhere("POST", path, body);
    }
    for node in &fleet.nodes {
        assert_eq!(node.status_of("/?apikey=ann"), 200);
    }
    fleet.until("the usage is not stored", |_| database.sql("SELECT sum(requests) FROM usage") == "3");

    fleet.until("the nodes send other statements", |_| {
        let log = fs::read_to_string(server.log()).unwrap();
        let statements = log.lines().rev().filter(|line| line.contains("LOG:"));
        statements.take(POLLS).all(|line| line.contains("SELECT epoch, number, (SELECT mark"))
    });
}

#[tokio::test]
async fn a_poll_finds_changes_of_the_configuration_and_of_the_counts() {
    let database = Server::shared().create_database();
    let [writer, reader] = [(); 2].map(|()| Ledger::new(postgres_in(&database), StoreContents::default()));
    assert!(reader.poll().await.unwrap() && !reader.poll().await.unwrap());
    writer.replace_all(vec![service(1, "a")]).await.unwrap();
    assert!(reader.poll().await.unwrap() && !reader.poll().await.unwrap());

    database.sql("INSERT INTO counts (book) VALUES ('')");
    assert!(!reader.poll().await.unwrap());
    let poll = *reader.polls().borrow();
    assert_eq!((poll.number, poll.last_count_id, Some(poll.instance)), (5, 1, reader.store().instance()));

    // The configuration does not depend on the other tables.
    database.sql("ALTER TABLE counts RENAME TO away");
    writer.replace_all(vec![service(1, "b")]).await.unwrap();
    assert!(reader.poll().await.unwrap());
    database.sql("ALTER TABLE away RENAME TO counts");
    assert!(!reader.poll().await.unwrap());
    assert_eq!(reader.polls().borrow().number, 6);
}
