//! A cluster member that sends forged changes to real nodes. The nodes must stay connected to each
//! other, lose no write, and log the id of that member.

use serde_json::{Value, json};
use tidegate::cluster::core::hybrid_clock::TIMESTAMP_MAX;
use tidegate_proto::frame::{Frame, Hello};

use crate::harness::postgres::Server;
use crate::harness::process::settings_of;
use crate::mesh::hostile::hello;
use crate::mesh::pair::{Pair, ROUTE, change, route, send};
use crate::mesh::{SECRET, secret, until};

/// The version of the nodes. They validate documents of members with the same version.
const VERSION: &str = env!("CARGO_PKG_VERSION");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_sends_forged_changes_is_logged_and_suppresses_no_write() {
    let pair = Pair::start(&[]).await;
    let (rogue, vector) = pair.join(VERSION, "embedded").await;
    let (origin, count) = vector.counts.iter().next().map(|(origin, count)| (origin.clone(), *count)).unwrap();

    // Changes in the future and invalid documents are left out.
    send(&rogue, &vector, "rogue.1", 1, vec![route(TIMESTAMP_MAX, "/future")]).await;
    until("the change in the future is not logged", || pair.nodes[0].log().contains("timestamps in the future")).await;
    send(&rogue, &vector, "rogue.2", 1, vec![route(1 << 16, "~/(")]).await;
    until("the invalid route is not logged", || pair.nodes[0].log().contains("a member sent invalid entities")).await;
    assert_eq!(pair.nodes[0].admin("GET", &format!("/routes/{ROUTE}"), &Value::Null).unwrap().status, 404);

    // Forged transactions in the name of node 0. Node 0 then writes its own transactions again.
    let forged = (0..5).map(|time| route((1 << 16) + time, "/forged")).collect();
    send(&rogue, &vector, &origin, count + 5, forged).await;
    until("the forged transactions are not logged", || pair.nodes[0].log().contains("that this node did not write"))
        .await;
    for number in 0..10 {
        pair.nodes[number % 2].admin_ok("POST", "/consumers", &json!({ "username": format!("later-{number}") }));
    }
    // The largest possible transaction number closes only the connection of `rogue`.
    send(&rogue, &vector, &origin, u64::MAX, Vec::new()).await;
    rogue.closed().await;
    until("the nodes do not have all writes", || {
        (0..2).all(|node| pair.alive(node) == 2 && pair.usernames(node).len() == 11)
    })
    .await;
    assert_eq!(pair.usernames(0), pair.usernames(1));
    for named in ["peer=\"third\"", "member=\"third\""] {
        pair.nodes[0].wait_for_log(named);
    }
    assert!(!pair.nodes[1].log().contains("peer violated the protocol"), "{}", pair.nodes[1].log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_the_database_does_not_have_are_dropped_and_their_sender_is_named() {
    let database = Server::shared().create_database();
    let pair = Pair::start(&settings_of(&database)).await;
    let (rogue, vector) = pair.join(VERSION, "postgres").await;
    let text = json!({ "id": ROUTE, "username": "forged" }).to_string();
    let number = vector.count("") + 1;
    send(&rogue, &vector, "", number, vec![change("consumers", number, text)]).await;
    until("the forged change is not logged with its sender", || {
        let log = pair.nodes[0].log();
        log.lines().any(|line| line.contains("that the database does not have") && line.contains("third"))
    })
    .await;
    until("the forged change is not dropped", || (0..2).all(|node| pair.usernames(node) == ["first"])).await;
    pair.nodes[1].admin_ok("POST", "/consumers", &json!({ "username": "second" }));
    until("writes are not replicated", || (0..2).all(|node| pair.usernames(node) == ["first", "second"])).await;
    assert_eq!(database.sql("SELECT epoch FROM revision"), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_id_of_a_connected_node_cannot_be_used() {
    let pair = Pair::start(&[]).await;
    let hello = Hello { incarnation: u64::MAX >> 1, ..hello("node-1") };
    let certificate = secret(SECRET, None);
    let impostor = crate::mesh::raw_peer::dial(pair.address, Some((&certificate, "node-1"))).await;
    let mut impostor = impostor.unwrap();
    impostor.send_frame(&Frame::Hello(hello)).await;
    impostor.closed().await;
    pair.nodes[0].wait_for_log("its node id is in use");
    assert_eq!((pair.alive(0), pair.alive(1)), (2, 2));
    pair.nodes[0].admin_ok("POST", "/consumers?wait=all&timeout_ms=20000", &json!({ "username": "a" }));
    assert_eq!(pair.usernames(1), ["a"]);
}
