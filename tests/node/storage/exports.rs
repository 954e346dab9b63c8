//! Exports and groups that are too long for one part of a response.

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::rate_limits::credits::embedded;

const CUSTOMERS: usize = 2_500;

#[test]
fn a_long_export_is_the_same_from_the_node_and_from_its_store() {
    let customer = |number: usize| {
        let keys = [json!({ "key": format!("key-{number}") })];
        json!({ "username": format!("zoë \"{number}\""), "keyauth_credentials": keys, "groups": [{ "name": "free" }] })
    };
    let consumers = Vec::from_iter((0..CUSTOMERS).map(customer));
    let file = json!({ "_format_version": "3.0", "consumer_groups": [{ "name": "free" }], "consumers": consumers });
    let exported = format!("Exported {} entities", 3 * CUSTOMERS + 1);
    let database = Server::shared().create_database();

    for settings in [embedded(), settings_of(&database)] {
        let mut node = Node::new(settings);
        node.import(&file.to_string());
        check(&node, "config db_export stored.yml", 0, "", &exported);
        node.start_ready();
        check(&node, "config db_export --running live.yml", 0, "", &exported);
        let [stored, live] = ["stored.yml", "live.yml"].map(|name| std::fs::read(node.prefix().join(name)).unwrap());
        assert!(stored == live, "the exports differ");

        let group = node.read("/consumer_groups/free");
        assert_eq!(group["consumers"].as_array().map(Vec::len), Some(CUSTOMERS));
        node.admin_ok("DELETE", "/consumer_groups/free", &Value::Null);
        check(&node, "config db_export -", 0, "", &format!("Exported {} entities", 2 * CUSTOMERS));
    }
}

#[test]
fn a_failed_export_leaves_no_file() {
    let database = Server::shared().create_empty_database();
    let node = Node::new(settings_of(&database));
    check(&node, "config db_export backup.yml", 1, "", "Error: ");
    let names = node.prefix().read_dir().unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    let left = Vec::from_iter(names.filter(|name| name == "backup.yml" || name.ends_with(".incomplete")));
    assert!(left.is_empty(), "{left:?}");
}
