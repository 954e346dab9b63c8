//! `reload` and SIGHUP: what they apply, and what makes them fail.

use std::fs;
use std::os::unix::process::CommandExt;
use std::process::Command;

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::fleet::SECRET;
use crate::harness::process::{Node, START_LIMIT, free_address, program};
use crate::harness::requests;
use crate::harness::signal::Signal;

/// Returns a configuration that accepts one key. Its route has no service, so an accepted request gets status 503.
fn accepting(key: &str) -> Value {
    json!({
        "_format_version": "3.0",
        "routes": [{ "name": "all", "paths": ["/"], "plugins": [{ "name": "key-auth" }] }],
        "consumers": [{ "username": "ann", "keyauth_credentials": [{ "key": key }] }],
    })
}

fn accepted_keys(node: &Node) -> Vec<&'static str> {
    let is_accepted = |key: &&str| {
        let response = requests::get(node.proxy, &format!("/?apikey={key}"), &[]);
        response.status == 503
    };
    ["old", "new", "posted"].into_iter().filter(is_accepted).collect()
}

/// Writes a file into the prefix, and returns its path.
fn write(node: &Node, name: &str, content: impl ToString) -> String {
    let path = node.prefix().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content.to_string()).unwrap();
    path.display().to_string()
}

/// Returns a node that is not started, whose file `kong.yml` accepts the key `old`.
fn declarative_node() -> Node {
    let mut node = Node::new([("database", "off")]);
    node.change_setting("declarative_config", &write(&node, "kong.yml", accepting("old")));
    node
}

/// Runs `kong reload` in the prefix, without the node's variables. The error is the output of a failure.
fn reload(node: &Node, variables: &[(&str, &str)]) -> Result<(), String> {
    let mut command = Command::new(program());
    command.arg0("kong").args(["reload", "-p", "."]).current_dir(node.prefix());
    let output = command.env_clear().envs(variables.iter().copied()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(()) } else { Err(text) }
}

fn has_problem(node: &Node) -> bool {
    node.read("/cluster").to_string().contains("reload_failed")
}

#[test]
fn the_declarative_file_is_live_when_the_command_returns() {
    let mut node = declarative_node();
    node.change_setting("admin_listen", "off");
    node.change_setting("cluster_secret", SECRET);
    node.change_setting("cluster_listen", &free_address().to_string());
    let node = node.into_ready();

    for key in ["new", "old"] {
        // So many that the snapshot takes longer than the exit of the command.
        let routes = (0..500).map(|number| json!({ "paths": [format!("~/{key}/{number}/[a-z]+$")] }));
        let mut config = accepting(key);
        config["routes"].as_array_mut().unwrap().extend(routes);
        write(&node, "kong.yml", config);

        reload(&node, &[]).unwrap();
        assert_eq!(accepted_keys(&node), [key]);
    }
}

#[test]
fn an_invalid_or_missing_file_fails_and_leaves_the_configuration() {
    let node = declarative_node().into_ready();
    let mut misspelt = accepting("new");
    misspelt["routes"][0]["pathz"] = json!([]);
    for (text, error) in [(misspelt.to_string().as_str(), "pathz"), ("{", "kong.yml"), ("", "kong.yml")] {
        write(&node, "kong.yml", text);
        check(&node, "reload", 1, "", error);
        assert_eq!(accepted_keys(&node), ["old"]);
    }

    fs::remove_file(node.prefix().join("kong.yml")).unwrap();
    check(&node, "reload", 1, "", "No such file");
    assert_eq!(accepted_keys(&node), ["old"]);
}

#[test]
fn sighup_loads_the_file_and_its_failure_is_a_problem() {
    let mut node = declarative_node().into_ready();
    write(&node, "kong.yml", "{");
    node.signal(Signal::HUP);
    node.wait_for("the failure is no problem", START_LIMIT, |node| has_problem(node));

    write(&node, "kong.yml", accepting("new"));
    node.signal(Signal::HUP);
    node.wait_for("the problem stays", START_LIMIT, |node| !has_problem(node));
    assert_eq!(accepted_keys(&node), ["new"]);
    assert_eq!(node.read("/history")["data"][0]["actor"], "reload");
}

#[test]
fn settings_that_fail_are_named_without_values_and_delay_no_revocation() {
    let mut node = declarative_node();
    let file = write(&node, "kong.conf", "admin_token_readonly = hush-one\nreal_ip_recursive = on");
    node.limits = Some(format!("set -- \"$@\" -c {file}"));
    node.change_setting("pg_password_file", &write(&node, "password", "hush-two"));
    let node = node.into_ready();

    write(&node, "kong.yml", accepting("new"));
    write(&node, "kong.conf", "admin_token = hush-three\nadmin_token_readonly = hush-four");
    write(&node, "password", "hush-five");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    for _ in 0..2 {
        let text = reload(&node, &[("KONG_STREAM_LISTEN", &taken.local_addr().unwrap().to_string())]).unwrap_err();
        let names = "admin_token, admin_token_readonly, pg_password, real_ip_recursive, stream_listen";
        assert!(text.contains(names) && text.contains("address already in use"), "{text}");
        assert!(!(text + &node.wait_for_log(names)).contains("hush"));
        assert_eq!(accepted_keys(&node), ["new"]);
    }

    write(&node, "kong.conf", "real_ip_recursive = perhaps");
    assert!(reload(&node, &[]).unwrap_err().contains("real_ip_recursive has an invalid value"));

    write(&node, "kong.conf", "real_ip_recursive=true\nadmin_token_readonly=hush-one\npg_port=5432\nnginx_daemon=on");
    write(&node, "password", "hush-two\n");
    reload(&node, &[]).unwrap();
}

#[test]
fn a_node_keeps_its_database_and_takes_the_settings_of_the_command() {
    let node = Node::started([("database", "embedded")]);
    check(&node, "reload", 0, "reloaded", "");

    node.admin_ok("PUT", "/consumers/kept", &json!({}));
    let file = write(&node, "kong.yml", accepting("new"));
    let text = reload(&node, &[("KONG_DATABASE", "off"), ("KONG_DECLARATIVE_CONFIG", &file)]).unwrap_err();
    assert!(text.contains("database: restart"), "{text}");
    node.read("/consumers/kept");

    write(&node, "other.conf", "admin_token = a-token-of-mine");
    check(&node, "reload -c other.conf", 0, "with the changes of admin_token\n", "");
    reload(&node, &[]).unwrap();
    assert_eq!(node.admin("GET", "/consumers/kept", &Value::Null).unwrap().status, 401);
}

#[test]
fn later_reloads_keep_to_the_file_that_a_command_has_named() {
    let node = declarative_node().into_ready();
    write(&node, "next.yml", accepting("new"));
    reload(&node, &[("KONG_DECLARATIVE_CONFIG", "next.yml")]).unwrap();
    assert_eq!(accepted_keys(&node), ["new"]);

    reload(&node, &[("KONG_DECLARATIVE_CONFIG", "missing.yml")]).unwrap_err();
    reload(&node, &[]).unwrap();
    assert_eq!(accepted_keys(&node), ["new"]);
}

#[test]
fn a_named_file_of_settings_replaces_the_variables_of_earlier_reloads() {
    let mut node = Node::new([("database", "off")]);
    node.start();
    node.wait_for("the node does not answer", START_LIMIT, |node| node.get(node.admin, "/").is_ok());
    reload(&node, &[("KONG_DECLARATIVE_CONFIG", &write(&node, "once.yml", accepting("old")))]).unwrap();
    node.wait_ready(START_LIMIT);

    let file = write(&node, "kong.yml", accepting("new"));
    write(&node, "other.conf", format!("declarative_config = {file}"));
    check(&node, "reload -c other.conf", 0, "kong.yml", "");
    assert_eq!(accepted_keys(&node), ["new"]);
}

#[test]
fn a_posted_configuration_stays_until_the_file_is_changed() {
    let node = declarative_node().into_ready();
    node.admin_ok("POST", "/config", &accepting("posted"));
    reload(&node, &[]).unwrap();
    assert_eq!(accepted_keys(&node), ["posted"]);
    reload(&node, &[("KONG_REAL_IP_RECURSIVE", "on")]).unwrap();
    assert_eq!(accepted_keys(&node), ["posted"]);

    check(&node, "reload", 0, "keeps the configuration from POST /config", "");
    assert_eq!(accepted_keys(&node), ["posted"]);

    write(&node, "kong.yml", accepting("new"));
    reload(&node, &[]).unwrap();
    assert_eq!(accepted_keys(&node), ["new"]);

    node.admin_ok("POST", "/config", &accepting("posted"));
    reload(&node, &[("KONG_DECLARATIVE_CONFIG", "")]).unwrap();
    assert_eq!(accepted_keys(&node), ["posted"]);
}

#[test]
fn a_configuration_that_is_posted_during_a_reload_stays() {
    let node = declarative_node().into_ready();
    std::thread::scope(|scope| {
        let reloading = scope.spawn(|| reload(&node, &[("KONG_REAL_IP_RECURSIVE", "on")]));
        node.wait_for_log("the log files were opened again");
        node.admin_ok("POST", "/config", &accepting("posted"));
        reloading.join().unwrap().unwrap();
    });
    assert_eq!(accepted_keys(&node), ["posted"]);
}

#[test]
fn a_damaged_certificate_and_changed_authorities_are_named() {
    let mut node = declarative_node();
    let authority = write(&node, "ca.pem", include_str!("../../scenarios/pki/ca.pem"));
    node.change_setting("lua_ssl_trusted_certificate", &authority);
    let node = node.into_ready();

    write(&node, "ca.pem", include_str!("../../scenarios/pki/exact.pem"));
    write(&node, "ssl/proxy-default.crt", "damaged");
    let text = reload(&node, &[]).unwrap_err();
    assert!(text.contains("lua_ssl_trusted_certificate") && text.contains("proxy-default.crt"), "{text}");
}

#[cfg(feature = "lua")]
#[test]
fn changed_code_of_a_plugin_is_loaded_unless_it_is_invalid() {
    let mut node = declarative_node();
    let schema = "return { name = 'mine', fields = { { config = { type = 'record', fields = {} } } } }";
    write(&node, "kong/plugins/mine/schema.lua", schema);
    write(&node, "kong/plugins/mine/handler.lua", "return { PRIORITY = 1, VERSION = '1' }");
    node.change_setting("plugins", "bundled,mine");
    node.change_setting("lua_package_path", &format!("{}/?.lua", node.prefix().display()));
    let node = node.into_ready();
    reload(&node, &[]).unwrap();

    write(&node, "kong/plugins/mine/handler.lua", "return { PRIORITY = 2, VERSION = '2' }");
    check(&node, "reload", 0, "mine/handler.lua", "");
    write(&node, "kong/plugins/mine/handler.lua", "return {");
    check(&node, "reload", 1, "", "the old process serves on");
    assert_eq!(node.read("/")["plugins"]["available_on_server"]["mine"]["priority"], 2);
}

#[test]
fn a_node_that_takes_no_commands_gets_sighup_and_the_command_fails() {
    let node = declarative_node().into_ready();
    // Earlier releases do not write this file.
    let _ = fs::remove_file(node.prefix().join("pids/tidegate.control"));
    check(&node, "reload", 1, "", "restart it");
    node.wait_for_log("opened again");
}
