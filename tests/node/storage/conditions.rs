//! No condition of a plugin is lost silently: by writes, files, imports, concurrent edits, or an older node.

use serde_json::{Value, json};

use crate::commands::import_kong::shop::{await_problem, prints, shop};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, settings_of};
use crate::rollouts::fill;
use crate::storage::going_back::write;

const CONDITION: &str = "http.path != '/health'";
const PLUGIN: &str = "/plugins/keys";
const PROBLEM: &str = "conditions_ignored";

fn key_auth() -> Value {
    json!({"name": "key-auth", "instance_name": "keys", "condition": CONDITION})
}

/// Returns a configuration that responds with 200 unless `plugin` refuses the request.
fn configuration(plugin: Value) -> Value {
    let answer = json!({"name": "request-termination", "config": {"status_code": 200}});
    json!({"_format_version": "3.0", "routes": [{"name": "all", "paths": ["/"]}], "plugins": [plugin, answer]})
}

fn statuses(node: &Node) -> [u16; 2] {
    ["/health", "/orders"].map(|path| node.status_of(path))
}

/// Imports the `configuration` with `plugin`. The command must have this status and print this text.
#[track_caller]
fn import(node: &Node, plugin: Value, status: i32, text: &str) {
    let file = node.prefix().join("imported.json");
    std::fs::write(&file, configuration(plugin).to_string()).unwrap();
    prints(node, &format!("config db_import {}", file.display()), status, &[text]);
}

/// Returns the warnings about a write that must succeed.
#[track_caller]
fn warnings(node: &Node, method: &str, path: &str, body: Value) -> String {
    let response = node.admin(method, path, &body).unwrap();
    assert!(response.status < 300, "{}", response.text());
    let warnings = response.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("warning"));
    warnings.map(|(_, text)| text.as_str()).collect()
}

#[track_caller]
fn assert_refused(node: &Node, method: &str, path: &str, body: Value, reason: &str) {
    let response = node.admin(method, path, &body).unwrap();
    assert!(matches!(response.status, 400 | 409) && response.text().contains(reason), "{}", response.text());
}

#[test]
fn a_condition_passes_through_files_and_both_stores() {
    let mut declared = Node::new([("database", "off")]);
    declared.declare(&configuration(key_auth()));
    declared.run("check");
    declared.start_ready();
    assert_eq!(statuses(&declared), [200, 401]);

    let database = Server::shared().create_database();
    let mut export = declared.read("/config")["config"].as_str().unwrap().to_owned();
    for settings in [Vec::new(), settings_of(&database), Vec::new()] {
        let node = Node::new(settings);
        node.import(&export);
        export = node.run("config db_export -");
        assert_eq!(statuses(&node.into_ready()), [200, 401]);
    }
    assert_eq!(database.sql("SELECT doc ->> 'condition' FROM plugins WHERE name = 'key-auth'"), CONDITION);
}

#[test]
fn a_replacement_that_omits_the_condition_gets_a_warning() {
    let removed = "the input has no condition";
    let node = Node::new([("database", "embedded")]);
    import(&node, key_auth(), 0, "import successful");
    import(&node, json!({"name": "key-auth", "instance_name": "keys"}), 0, removed);

    let node = node.into_ready();
    for (body, warns) in [
        (json!({"name": "key-auth"}), true),
        (json!({"name": "key-auth", "condition": null}), false),
        (key_auth(), false),
    ] {
        node.admin_ok("PUT", PLUGIN, &key_auth());
        assert_eq!(warnings(&node, "PUT", PLUGIN, body.clone()).contains(removed), warns, "{body}");
    }
}

#[test]
fn streams_refuse_a_condition_and_a_later_change_to_streams_gets_a_warning() {
    let node = Node::started([("database", "embedded")]);
    let config = json!({"deny": ["192.0.2.1"]});
    let plugin = json!({"name": "ip-restriction", "config": config, "condition": CONDITION});
    node.admin_ok("PUT", "/services/db", &json!({"url": "tcp://127.0.0.1:1"}));
    assert_refused(&node, "POST", "/services/db/plugins", plugin.clone(), "on a stream service: remove the condition");

    node.admin_ok("PUT", "/routes/late", &json!({"paths": ["/"]}));
    node.admin_ok("PUT", "/routes/late/plugins/denial", &plugin);
    let stream = json!({"protocols": ["tcp"], "destinations": [{"port": 5000}], "service": {"name": "db"}});
    assert!(warnings(&node, "PUT", "/routes/late", stream).contains("runs for all streams of this route"));
    assert_refused(&node, "PATCH", "/plugins/denial", json!({"condition": "http.path != '/a'"}), "on a stream route");
    node.admin_ok("PATCH", "/plugins/denial", &json!({"enabled": false}));
    Node::new([("database", "embedded")]).import(&node.run("config db_export -"));
}

#[test]
fn imports_from_kong_follow_its_column() {
    let (database, node) = shop("public");
    database.sql("ALTER TABLE plugins ADD condition text");
    let import_with = |value: &str, status, text: &str| {
        database.sql(&format!("UPDATE public.plugins SET condition = {value} WHERE name = 'key-auth'"));
        prints(&node, "migrations import-kong", status, &[text]);
        node.run("config db_export -")
    };
    assert!(import_with("$$http.path != '/first'$$", 0, "").contains("/first"));
    assert!(!import_with("NULL", 0, "Changes: 1").contains("/first"));

    // Both sides change the plugin, so the import merges its fields.
    database.sql(r#"UPDATE tidegate.entities SET doc = doc || '{"tags": ["ours"]}' WHERE kind = 'plugins'"#);
    assert!(import_with("$$http.path != '/second'$$", 0, "Changes: 1").contains("/second"));
    assert!(import_with("$$principal.id != 'a'$$", 1, "principal").contains("/second"));
}

#[test]
fn of_two_concurrent_edits_one_wins_and_the_history_keeps_the_condition() {
    let fleet = Fleet::start(2, |_| Vec::new());
    fleet.nodes[0].write_everywhere("PUT", PLUGIN, json!({"name": "key-auth"}));
    fleet.relay.cut(0, 1);
    fleet.nodes[0].admin_ok("PATCH", PLUGIN, &json!({ "condition": CONDITION }));
    fleet.nodes[1].admin_ok("PATCH", PLUGIN, &json!({"tags": ["later"]}));
    fleet.relay.heal();

    fleet.until("the plugins differ", |fleet| fleet.nodes[0].read(PLUGIN) == fleet.nodes[1].read(PLUGIN));
    fleet.until("the history lacks the condition", |fleet| {
        fleet.nodes[1].read("/history").to_string().contains(CONDITION)
    });
}

#[test]
fn conditions_wait_for_a_member_that_would_ignore_them() {
    let database = Server::shared().create_database();
    let mut fleet = Fleet::new(2, |_| settings_of(&database));
    import(&fleet.nodes[0], key_auth(), 0, "import successful");
    fleet = fleet.started();
    fleet.nodes[0].admin_ok("PUT", "/plugins/other", &json!({"name": "cors", "condition": CONDITION}));

    // The record says that the second node has started again with 0.4.0, and is out of reach.
    fleet.until("a record is missing", |_| database.sql("SELECT count(*) FROM cluster_members") == "2");
    fleet.nodes[1].kill();
    database
        .sql("UPDATE cluster_members SET version = '0.4.0', incarnation = incarnation + 1 WHERE node_id = 'node-1'");
    await_problem(&mut fleet.nodes[0], PROBLEM, true);
    let reason = "the earlier version on node-1 would ignore";
    refuses_new_conditions(&fleet.nodes[0], reason);
    fleet.nodes[0].wait_for_log("the condition of a plugin was removed");
    import(&fleet.nodes[0], json!({"name": "jwt", "condition": CONDITION}), 1, reason);

    fleet.nodes[1].start_ready();
    await_problem(&mut fleet.nodes[0], PROBLEM, false);
    fleet.nodes[0].admin_ok("PATCH", PLUGIN, &json!({"condition": "http.path != '/other'"}));
}

fn refuses_new_conditions(node: &Node, reason: &str) {
    let changed = json!({"condition": "http.path != '/other'"});
    assert_refused(node, "PATCH", PLUGIN, changed.clone(), reason);
    assert_refused(node, "POST", "/plugins", json!({"name": "jwt", "condition": CONDITION}), reason);
    assert_refused(node, "POST", "/batch", json!([{"method": "PATCH", "path": PLUGIN, "body": changed}]), reason);
    fill(node, "trial", &[("PATCH /plugins/other", changed)]);
    let stages = json!({"stages": [{"regions": ["region-0"], "seconds": 0}]});
    assert_refused(node, "POST", "/rollouts/trial/start", stages, reason);
    assert_refused(node, "POST", "/rollouts/trial/commit", Value::Null, reason);

    node.admin_ok("PATCH", "/plugins/other", &json!({"enabled": false}));
    assert_refused(node, "PATCH", "/plugins/other", json!({"enabled": true}), reason);
    let removal = write(node, "PATCH", "/plugins/other", json!({"condition": null}));
    let revert = format!("/history/{}/revert", removal["id"].as_str().unwrap());
    assert_refused(node, "POST", &revert, Value::Null, reason);
}

mod upgrade {
    use super::*;
    use crate::harness::process::released_program;

    fn shares_conditions(settings: &[(String, String)]) {
        let mut fleet = Fleet::new(2, |_| settings.to_vec());
        fleet.nodes[1].program = Some(released_program());
        import(&fleet.nodes[0], key_auth(), 0, "import successful");
        let fleet = fleet.started();

        for (writer, (open, expected)) in fleet.nodes.iter().zip([("/orders", [401, 200]), ("/health", [200, 401])]) {
            writer.write_everywhere("PATCH", PLUGIN, json!({"condition": format!("http.path != '{open}'")}));
            for node in &fleet.nodes {
                assert_eq!(statuses(node), expected);
            }
        }
        assert_eq!(fleet.nodes[0].read("/cluster/check")["problems"], json!([]));
    }

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn both_releases_apply_the_conditions_that_either_has_written() {
        shares_conditions(&[]);
        shares_conditions(&settings_of(&Server::shared().create_database()));
    }
}
