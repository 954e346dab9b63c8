//! The commands `drain`, `migrations reset` and `vault get`.

use serde_json::json;

use crate::commands::command::check;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};

#[test]
fn drain_ends_the_readiness_of_a_node_that_goes_on_serving() {
    let node = Node::new([("admin_token", "a-token-of-mine")]);
    check(&node, "drain", 1, "", "not running");

    let mut node = node.into_ready();
    node.change_setting("admin_token", "");
    check(&node, "drain", 0, "status successfully changed to 'draining'", "");
    assert_eq!(node.get(node.status, "/status/ready").unwrap().status, 503);
    assert_eq!(node.status_of("/"), 404);
}

#[test]
fn reset_drops_all_objects_of_tidegate_and_no_others() {
    const OBJECTS: &str = "SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace \
        UNION SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace ORDER BY 1";
    let database = Server::shared().create_empty_database();
    database.sql("CREATE TABLE services (id int); CREATE VIEW routes AS SELECT 1");
    let of_others = database.sql(OBJECTS);
    let node = Node::new(settings_of(&database));
    check(&node, "migrations reset -y", 1, "", "nothing to reset");

    check(&node, "migrations bootstrap", 0, "", "");
    let mut node = node.into_ready();
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    node.stop(START_LIMIT);
    database.sql("CREATE VIEW report AS SELECT id FROM entities");
    let all = database.sql(OBJECTS);
    check(&node, "migrations reset", 1, "", "with the --yes flag");
    check(&node, "migrations reset --yes", 1, "", "view report");
    assert_eq!(database.sql(OBJECTS), all);

    database.sql("DROP VIEW report");
    check(&node, "migrations reset --yes", 0, "Database successfully reset", "");
    assert_eq!(database.sql(OBJECTS), of_others);

    check(&node, "migrations bootstrap", 0, "", "");
    node.into_ready()
        .wait_for("the node keeps its local copy", START_LIMIT, |node| node.read("/consumers")["data"] == json!([]));
}

#[test]
fn reset_refuses_the_tables_of_kong_and_other_stores() {
    let database = Server::shared().create_empty_database();
    database.sql("CREATE TABLE schema_meta (subsystem text)");
    check(&Node::new(settings_of(&database)), "migrations reset -y", 1, "", "tables of Kong");
    database.sql("SELECT FROM schema_meta");

    check(&Node::new([("database", "embedded")]), "migrations reset -y", 1, "", "empty prefix");
}

#[test]
fn vault_get_resolves_references_to_the_environment_and_to_stored_vaults() {
    let node = Node::new([("database", "embedded"), ("pg_password", r#"{"user":"ann"}"#)]);
    check(&node, "vault get env/tidegate-pg-password", 0, "{\"user\":\"ann\"}\n", "");
    check(&node, "vault get {vault://env/tidegate-pg-password/user}", 0, "ann\n", "");
    check(&node, "vault get env/tidegate-missing", 1, "", "TIDEGATE_MISSING is not set");
    check(&node, "vault get mine/password", 1, "", "could not find vault (mine)");
    check(&node, "vault get", 1, "", "needs a <reference> argument");

    let mut node = node.into_ready();
    let vault = json!({ "name": "env", "prefix": "mine", "config": { "prefix": "TIDEGATE_PG_" } });
    node.admin_ok("POST", "/vaults", &vault);
    check(&node, "vault get mine/password/user", 0, "ann\n", "");
    node.stop(START_LIMIT);
    check(&node, "vault get mine/password/user", 0, "ann\n", "");

    let config = json!({ "_format_version": "3.0", "vaults": [vault] });
    node.change_setting("database", "off");
    node.change_setting("declarative_config_string", &config.to_string());
    check(&node, "vault get mine/password/user", 0, "ann\n", "");
}
