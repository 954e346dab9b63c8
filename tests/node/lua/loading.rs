//! Custom plugins in the commands, in the Admin API, and in a cluster whose nodes differ.

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::lua::plugin_folder::{PluginFolder, add_route};
use crate::scenario::client::Client;

const GREETS: &str = "function Handler:access(config) kong.response.exit(200, config.text) end";
const FIELDS: &str =
    "{ text = { type = 'string', default = 'hello', match = '^%l+$', description = 'The greeting.' } },
    { times = { type = 'integer', one_of = { 1, 2 } } }";

#[test]
fn commands_name_the_plugins_that_cannot_load() {
    let folder = PluginFolder::new().with("bad", "local x = nil + 1", "").with("greeter", GREETS, FIELDS);
    let node = folder.node(&[("plugins", "bundled, bad")]);
    for command in ["check", "start"] {
        check(&node, command, 1, "", "kong/plugins/bad/handler.lua:2: attempt to perform arithmetic");
    }

    let node = folder.start(&[("plugins", "bundled, absent, corss")]);
    node.wait_for_log("unknown plugin in the setting plugins: absent: it is not installed");
    check(&node, "check", 0, "is valid", "./kong/plugins/absent/handler.lua");
    check(&node, "check", 0, "is valid", "did you mean 'cors'?");
    let refused = node.admin("POST", "/plugins", &json!({"name": "absent"})).unwrap();
    assert!(refused.status == 400 && refused.text().contains("is not installed on this node"), "{}", refused.text());

    let folder = folder.with_file("kong/plugins/greeter/daos.lua", "return {}");
    let node = folder.node(&[("plugins", "greeter")]);
    check(&node, "check", 0, "is valid", "plugin 'greeter': daos.lua is not loaded");
    for (text, status, stdout, stderr) in [("hi", 0, "parse successful", ""), ("Hi", 1, "", "invalid value: Hi")] {
        let file = json!({"_format_version": "3.0", "plugins": [{"name": "greeter", "config": {"text": text}}]});
        std::fs::write(node.prefix().join("kong.yml"), file.to_string()).unwrap();
        check(&node, "config parse kong.yml", status, stdout, stderr);
    }
}

#[test]
fn the_admin_api_treats_a_custom_plugin_like_a_bundled_one() {
    let file = json!({"_format_version": "3.0", "routes": [{"paths": ["/"], "plugins": [{"name": "greeter"}]}]});
    let folder = PluginFolder::new().with("greeter", GREETS, FIELDS);
    let settings = [("plugins", "greeter"), ("database", "off"), ("declarative_config_string", &file.to_string())];
    let node = folder.start(&settings);
    assert_eq!(node.get(node.proxy, "/").unwrap().text(), "hello");

    let get = |path: &str| node.read(path);
    assert_eq!(get("/plugins/enabled")["enabled_plugins"], json!(["greeter"]));
    assert_eq!(get("/")["plugins"]["available_on_server"], json!({"greeter": {"version": "1.0.0", "priority": 1000}}));
    assert_eq!(get("/schemas/plugins/greeter")["fields"][1]["config"]["fields"][0]["text"]["match"], "^%l+$");
    let described = &get("/openapi.json")["components"]["schemas"]["GreeterConfig"]["properties"]["text"];
    assert_eq!(described["description"], "The greeting.");
    let invalid = json!({"name": "greeter", "config": {"text": "Hi", "times": 3}});
    let refused = node.admin("POST", "/schemas/plugins/validate", &invalid).unwrap().json().unwrap();
    let message = "2 schema violations (config.text: invalid value: Hi; config.times: expected one of: 1, 2)";
    assert_eq!(refused["message"], message);
}

#[test]
fn deleting_a_custom_plugin_has_a_warning() {
    let folder = PluginFolder::new().with("greeter", GREETS, FIELDS);
    let node = folder.start(&[]);
    add_route(&node, "greeted", "http://127.0.0.1:9", &[]);
    node.admin_ok("PUT", "/routes/greeted/plugins/own", &json!({"name": "greeter"}));

    let deleted = node.admin("DELETE", "/plugins/own", &Value::Null).unwrap();
    assert!(deleted.header("warning").unwrap().contains("may lose the protection of greeter"));
}

#[test]
fn a_node_that_lacks_a_plugin_fails_its_requests_and_keeps_its_instances() {
    let (folder, backend) = (PluginFolder::new().with("greeter", GREETS, FIELDS), Backend::responding_ok());
    let fleet = Fleet::start(2, |node| if node == 0 { folder.settings() } else { Vec::new() });
    let (with, without) = (&fleet.nodes[0], &fleet.nodes[1]);
    add_route(with, "greeted", &backend.url(), &[("greeter", json!({"times": 2}))]);
    add_route(with, "open", &backend.url(), &[]);
    add_route(with, "keyed", &backend.url(), &[("key-auth", json!({}))]);
    with.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    with.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "k"}));
    let of_ann = with.admin_ok("POST", "/consumers/ann/plugins", &json!({"name": "greeter"}));
    let problems = |node: usize| fleet.cluster_view(node)["problems"].to_string();
    let lacking = fleet.cluster_view(1)["self"].as_str().unwrap().to_owned();
    let sentence = format!("the plugin 'greeter' is missing on {lacking}, where its requests fail");
    fleet.until("no problem", |fleet| fleet.is_converged(2) && (0..2).all(|node| problems(node).contains(&sentence)));

    let statuses = |node: usize| {
        let mut client = Client::new(fleet.nodes[node].proxy, false);
        let paths = ["/greeted", "/keyed?apikey=k", "/open"];
        paths.map(|path| client.call("GET", path, &[], "").status)
    };
    fleet.until("other statuses", |_| [statuses(0), statuses(1)] == [[200; 3], [500, 500, 200]]);
    let path = format!("/plugins/{}", of_ann["id"].as_str().unwrap());
    assert_eq!(without.read(&path), of_ann);
    check(without, "cluster status --check", 2, &sentence, "");

    let global = with.admin_ok("POST", "/plugins", &json!({"name": "greeter"}));
    fleet.until("a global instance does not fail all routes", |_| statuses(1) == [500; 3]);

    // Without the schema, a node can only disable and delete instances.
    let changed = json!({"enabled": false, "config": {"times": 3}});
    assert_eq!(without.admin("PATCH", &path, &changed).unwrap().status, 400);
    let disabled = without.admin_ok("PATCH", &path, &json!({"enabled": false}));
    assert_eq!((&disabled["enabled"], &disabled["config"]), (&json!(false), &of_ann["config"]));
    assert_eq!(without.admin_ok("PUT", &path, &disabled)["enabled"], false);
    without.admin_ok("DELETE", &format!("/plugins/{}", global["id"].as_str().unwrap()), &Value::Null);
    assert_eq!(statuses(1), [500, 200, 200]);
}

#[test]
fn plugin_check_lists_what_a_plugin_lacks_in_each_layout() {
    let rockspec = "local name = 'geo' build = { modules = {
        ['kong.plugins.' .. name .. '.handler'] = 'src/main.lua', ['kong.plugins.geo.schema'] = 'src/schema.lua',
        ['kong.plugins.geo.lookup'] = 'src/lookup.lua', ['kong.plugins.geo.daos'] = 'src/daos.lua' } }";
    let handler = "return { PRIORITY = 1, VERSION = '1.2', access = function() require 'kong.plugins.geo.lookup' end,
        certificate = function() kong.log.error('x') end }";
    let lookup = "local ffi = require 'ffi'\npcall(require, 'absent')\nrequire 'library'";
    let schema = "return { name = 'other', fields = { { config = { type = 'record', fields = {} } } } }";
    let mut folder = PluginFolder::new().with_file("library.lua", "\nngx.location.capture('/')");
    for (layout, main) in [("rock/src", "main"), ("flat", "handler"), ("tree/kong/plugins/geo", "handler")] {
        for (file, text) in [(main, handler), ("lookup", lookup), ("schema", schema), ("daos", "return {}")] {
            folder = folder.with_file(&format!("{layout}/{file}.lua"), text);
        }
    }
    let folder = folder.with_file("rock/geo-1.2-1.rockspec", rockspec).with_file("empty/README", "");
    let node = folder.node(&[("plugins", "bundled")]);
    for layout in ["rock", "flat", "tree"] {
        let output = node.command(&format!("plugin check {layout}")).current_dir(folder.path()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        let expected = [
            ("ok", "the handler loads: version 1.2, priority 1, methods [access]"),
            ("ok", "the schema loads"),
            ("error", ".lua:2: the phase certificate does not run"),
            ("error", "daos.lua is not loaded"),
            ("error", "lookup.lua:1: the module 'ffi'"),
            ("error", "library.lua:2: the function ngx.location.capture"),
            ("warning", "lookup.lua:2: the module 'absent'"),
            ("warning", ".lua:2: kong.log.error does not exist, in Kong either"),
        ];
        for (label, part) in expected {
            assert!(text.lines().any(|line| line.trim().starts_with(label) && line.contains(part)), "{part}:\n{text}");
        }
        assert!(output.status.code() == Some(1) && text.ends_with("geo: 4 errors\n"), "{text}");
    }
    check(&node, &format!("plugin check {}/empty", folder.path().display()), 1, "", "there is no plugin in");
}
