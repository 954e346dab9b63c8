//! What the Lua code of a plugin shares between workers and nodes: the cache, entities, events, dicts and counters.

use serde_json::{Value, json};

use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, START_LIMIT};
use crate::lua::plugin_folder::PluginFolder;

/// Answers `/ACTION/ARGUMENT` with the result of the action.
const HANDLER: &str = r#"
local notes = assert(ngx.shared.third and ngx.shared.notes)
local quota = require("tidegate.counters").new("quota", { limit = 4, window = 86400, sliding = true })
local actions = {}

function Handler.init_worker()
  kong.worker_events.register(function(data)
    notes:incr(data.operation .. "-" .. data.entity.username, 1, 0)
  end, "crud", "consumers")
  kong.cluster_events:subscribe("greetings", function(name)
    notes:incr(name, 1, 0)
  end)
  notes:incr("workers", 10 ^ ngx.worker.id(), 0)
end

function actions.owner(key)
  local credentials = kong.db.keyauth_credentials
  local credential = kong.cache:get(credentials:cache_key(key), nil, credentials.select_by_key, credentials, key)
  return credential and kong.db.consumers:select(credential.consumer).username
end

function actions.loads(key)
  return kong.cache:get(key, nil, notes.incr, notes, "loads", 1, 0)
end

function actions.sign_up(name)
  local consumer, err = kong.db.consumers:insert({ username = name })
  return err or kong.db.keyauth_credentials:insert({ consumer = { id = consumer.id }, key = name .. "-key" }).key
end

function actions.invalidate(key) kong.cache:invalidate(key) end
function actions.greet(name) return kong.cluster_events:broadcast("greetings", name) end
function actions.note(key) return notes:get(key) end
function actions.hit(key) return quota:hit(key) end
function actions.count(key) return quota:count(key) end
function actions.setting(name) return kong.configuration[name] end

function Handler.access()
  local action, argument = kong.request.get_path():match("/(.-)/(.*)")
  kong.response.exit(200, tostring((actions[action](argument))))
end
"#;

/// Returns the folder with the plugin, and the settings of a node with two workers that loads it.
fn plugin() -> (PluginFolder, Vec<(String, String)>) {
    let folder = PluginFolder::new().with("sharing", HANDLER, "");
    let further = [
        ("nginx_worker_processes", "2"),
        ("nginx_http_lua_shared_dict", "other 1m; lua_shared_dict notes 1m"),
        ("nginx_proxy_lua_shared_dict", "third 1m"),
    ];
    let mut settings = folder.settings();
    settings.extend(further.map(|(name, value)| (name.to_owned(), value.to_owned())));
    (folder, settings)
}

fn act(node: &Node, path: &str) -> String {
    node.get(node.proxy, path).unwrap().text()
}

/// Waits until each node gives its expected answer.
#[track_caller]
fn expect(fleet: &Fleet, path: &str, expected: [&str; 2]) {
    let answers = |fleet: &Fleet| Vec::from_iter(fleet.nodes.iter().map(|node| act(node, path)));
    fleet.until(&format!("{path} does not become {expected:?}"), |fleet| answers(fleet) == expected);
}

#[test]
fn invalidations_events_and_counts_reach_all_nodes() {
    let (_folder, settings) = plugin();
    let fleet = Fleet::start(2, |_| settings.clone());
    let (first, second) = (&fleet.nodes[0], &fleet.nodes[1]);
    first.admin_ok("POST", "/routes", &json!({"name": "all", "paths": ["/"]}));
    first.admin_ok("POST", "/routes/all/plugins", &json!({"name": "sharing"}));
    expect(&fleet, "/note/workers", ["11", "11"]);
    assert_eq!(act(first, "/setting/cluster_secret"), "******");

    // A cached miss ends when the entity is created, and a cached credential when it is deleted.
    expect(&fleet, "/owner/ann-key", ["nil", "nil"]);
    assert_eq!(act(first, "/sign_up/ann"), "ann-key");
    assert!(act(first, "/sign_up/ann").starts_with("UNIQUE violation"));
    expect(&fleet, "/owner/ann-key", ["ann", "ann"]);
    second.admin_ok("DELETE", "/consumers/ann/key-auth/ann-key", &Value::Null);
    expect(&fleet, "/owner/ann-key", ["nil", "nil"]);
    expect(&fleet, "/note/create-ann", ["2", "2"]);

    // Events arrive after the nodes could not reach each other for a while.
    expect(&fleet, "/loads/k", ["1", "1"]);
    fleet.relay.cut(0, 1);
    assert_eq!([act(first, "/invalidate/k"), act(first, "/greet/hello")], ["nil", "true"]);
    assert_eq!([act(first, "/loads/k"), act(second, "/loads/k")], ["2", "1"]);
    fleet.relay.heal();
    expect(&fleet, "/loads/k", ["2", "2"]);
    expect(&fleet, "/note/hello", ["nil", "1"]);

    // A new node admits only a part of a limit in its first seconds, so a hit may have to be repeated.
    for (count, node) in [("1", first), ("2", second), ("3", first), ("4", second)] {
        fleet.until("a hit within the limit is refused", |_| act(node, "/hit/ann") == "true");
        expect(&fleet, "/count/ann", [count, count]);
    }
    let hits = [act(first, "/hit/ann"), act(second, "/hit/ann"), act(second, "/hit/bob")];
    assert_eq!(hits, ["false", "false", "true"]);
}

#[test]
fn a_new_declarative_configuration_empties_the_cache() {
    let (_folder, mut settings) = plugin();
    settings.push(("database".to_owned(), "off".to_owned()));
    let first = json!({"_format_version": "3.0", "routes": [{"paths": ["/"]}]});
    settings.push(("declarative_config_string".to_owned(), first.to_string()));
    let mut node = Node::started(settings);
    let mut load = |key: &str, loads: &str| {
        let config = json!({
            "_format_version": "3.0",
            "routes": [{"name": "all", "paths": ["/"], "plugins": [{"name": "sharing"}]}],
            "consumers": [{"username": "ann", "keyauth_credentials": [{"key": key}]}],
        });
        node.admin_ok("POST", "/config", &json!({"config": config.to_string()}));
        node.wait_for("the key is not found", START_LIMIT, |node| act(node, &format!("/owner/{key}")) == "ann");
        assert_eq!([act(&node, "/loads/k"), act(&node, "/loads/k")], [loads, loads]);
        [act(&node, "/owner/old"), act(&node, "/owner/new")]
    };
    assert_eq!(load("old", "1"), ["ann", "nil"]);
    assert_eq!(load("new", "2"), ["nil", "ann"]);
}
