//! Strict quotas lock nobody out when the database is replaced or copied.

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::load::Load;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, settings_of};
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::strict_automatic::{add_limit, admitted, until_settled};
use crate::scenario::client::Client;

fn copy_of(database: &Database) -> Database {
    let copy = Server::shared().create_empty_database();
    copy.sql(
        &database.dump(&["--inserts"]).lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n"),
    );
    copy
}

fn move_to(node: &mut Node, database: &Database) {
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    node.change_setting("pg_database", &database.name);
    node.start_ready();
}

#[test]
fn a_cluster_moves_to_a_restored_database_under_traffic() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut fleet = Fleet::start(3, |_| settings_of(&database));
    add_limit(&fleet.nodes[0], &backend, "year", 300);
    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!(admitted(&fleet.nodes[0], "ann", 50), 50);
    let restored = copy_of(&database);
    assert_eq!(admitted(&fleet.nodes[1], "ann", 50), 50);

    for moving in 0..3 {
        let other = fleet.nodes[(moving + 1) % 3].proxy;
        let request = |client: &mut Client, number: usize| {
            let customer = format!("customer-{moving}-{}", number / 20);
            assert_eq!(client.call("GET", "/", &[("X-Who", &customer)], "").status, 200, "while node {moving} moves");
        };
        Load::new([other], 50).during(request, || move_to(&mut fleet.nodes[moving], &restored));
        for (at, node) in fleet.nodes.iter().enumerate() {
            assert_eq!(admitted(node, "ann", 10), 10, "at node {at}, after node {moving} has moved");
        }
    }

    until_settled(&fleet, &[0, 1, 2]);
    assert_eq!((admitted(&fleet.nodes[0], "ann", 120), admitted(&fleet.nodes[2], "bob", 310)), (110, 300));
}

#[test]
fn a_single_node_moves_with_and_without_a_mesh() {
    for has_mesh in [false, true] {
        let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
        let mut fleet = Fleet::new(1, |_| settings_of(&database));
        let mut alone = Node::new(settings_of(&database));
        let node = if has_mesh { &mut fleet.nodes[0] } else { &mut alone };
        node.start_ready();
        add_limit(node, &backend, "year", 30);
        node.wait_for("the limit has no rights", WAIT_MAX, |node| admitted(node, "first", 1) == 1);
        let restored = copy_of(&database);
        assert_eq!(admitted(node, "ann", 10), 10);

        move_to(node, &restored);
        assert_eq!((admitted(node, "ann", 30), admitted(node, "bob", 40)), (20, 30), "mesh: {has_mesh}");
    }
}

#[test]
fn a_node_without_a_cluster_has_its_rights_once_on_its_own_disk_or_on_a_new_one() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let mut node = Node::started(settings_of(&database));
    add_limit(&node, &backend, "year", 100);
    for (disk, remaining) in [("own", 90), ("new", 80), ("own", 70), ("new", 60)] {
        assert_eq!(admitted(&node, "ann", 10), 10);
        assert_eq!(node.stop(WAIT_MAX), Some(0));
        if disk == "new" {
            node = Node::new(settings_of(&database));
        }
        node = node.into_ready();
        let unclaimed = "SELECT count(*) FROM strict_deposits WHERE claimant IS NULL";
        node.wait_for("the copy stays in the database", WAIT_MAX, |_| database.sql(unclaimed) == "0");
        let usage = node.read("/usage?header=X-Who:ann");
        assert_eq!(usage["data"][0]["remaining"], remaining, "{disk} disk: {usage}");
    }
    assert_eq!(admitted(&node, "ann", 100), 60);
}

#[test]
fn staging_on_a_copy_of_the_database_needs_one_command() {
    let (backend, database) = (Backend::responding_ok(), Server::shared().create_database());
    let production = Fleet::start(2, |_| settings_of(&database));
    add_limit(&production.nodes[0], &backend, "year", 30);
    until_settled(&production, &[0, 1]);

    let copy = copy_of(&database);
    let named = |node| [settings_of(&copy), vec![("node_id".to_owned(), format!("staging-{node}"))]].concat();
    let staging = Fleet::start(2, named);
    let output = staging.nodes[0].command("limits reclaim").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!((admitted(&staging.nodes[1], "ann", 40), admitted(&production.nodes[1], "ann", 40)), (30, 30));
}
