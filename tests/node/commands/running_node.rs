//! The commands that send requests or signals to a running node: how they find it, and which token they send.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::counterparts::clients::program::certificate;
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, START_LIMIT, free_address, program};
use crate::harness::signal::Signal;

const NO_SETTINGS: [(&str, &str); 0] = [];
const TOKEN: &str = "token-of-this-node";

/// Runs a command without any settings in its environment. Returns the exit status, the output and the error output.
fn run_without_settings(words: &str) -> (Option<i32>, String, String) {
    let output = Command::new(program()).env_clear().args(words.split(' ')).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

fn document(node: &Node, words: &str) -> Value {
    serde_json::from_slice(&node.command(words).output().unwrap().stdout).unwrap()
}

#[test]
fn the_prefix_is_enough_to_find_a_node() {
    let mut node = Node::started([("node_id", "in-this-prefix")]);
    let prefix = node.prefix().display().to_string();
    for (words, expected) in [
        ("cluster status", "in-this-prefix *"),
        ("health", "is healthy"),
        ("top", "ROUTE  REGION"),
        ("explain http://a.test/", "result "),
        ("cluster limits", "IDENTIFIER"),
        ("cluster leave", "The node left the cluster"),
    ] {
        let (status, out, err) = run_without_settings(&format!("{words} -p {prefix}"));
        assert!(status == Some(0) && out.contains(expected), "{words}: {out}{err}");
    }
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));
    let (status, _, err) = run_without_settings(&format!("cluster status -p {prefix}"));
    assert!(status == Some(1) && err.contains("tidegate is not running in"), "{err}");
}

#[test]
fn a_remote_node_is_reached_with_tls_and_a_token() {
    let (plain, tls) = (free_address(), free_address());
    let node = Node::started([("admin_listen", format!("{plain}, {tls} ssl")), ("admin_token", TOKEN.to_owned())]);
    let other = Node::new(NO_SETTINGS);
    std::fs::write(other.prefix().join("token"), format!("{TOKEN}\n")).unwrap();
    std::fs::write(other.prefix().join("empty"), "\n").unwrap();
    let certificate = node.prefix().join("ssl/admin-default.crt");
    let trusted = format!("--admin https://localhost:{} --ca-cert {}", tls.port(), certificate.display());
    check(&other, &format!("cluster status {trusted} --token-file token"), 0, "1 node, converged", "");
    check(&other, &format!("health {trusted} --token-file token"), 0, "is running at https://localhost", "");
    check(&other, &format!("health --admin http://{}", node.status), 0, "is healthy", "");
    check(&other, &format!("tail {trusted}"), 1, "", "failed with status 401");
    check(&other, &format!("top {trusted} --token-file empty"), 1, "", "--token-file: empty is empty");
    check(&other, &format!("top --admin https://localhost:{}", tls.port()), 1, "", "the TLS handshake failed");
    let other_name = format!("top --admin https://{tls} --ca-cert {}", certificate.display());
    check(&other, &other_name, 1, "", "the TLS handshake failed");
    check(&node, "top", 0, "ROUTE", "");
}

#[test]
fn the_prefix_and_a_client_certificate_reach_an_admin_api_that_has_only_tls() {
    let (folder, tls) = (tempfile::tempdir().unwrap(), free_address());
    let file = |name: &str, text: String| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name).display().to_string()
    };
    let [(trusted, key), (other, other_key)] = ["ann", "stranger"].map(certificate);
    let (certificate, key_file) = (file("ann.pem", trusted.clone()), file("ann.key", key.clone()));
    let (both, stranger) = (file("both.pem", trusted.clone() + &key), file("stranger.pem", other + &other_key));
    let node = Node::started([
        ("admin_listen", format!("{tls} ssl")),
        ("nginx_admin_ssl_verify_client", "on".to_owned()),
        ("nginx_admin_ssl_client_certificate", trusted),
    ]);
    let local = format!("top -p {}", node.prefix().display());
    let server = node.prefix().join("ssl/admin-default.crt");
    let remote = format!("top --admin https://localhost:{} --ca-cert {}", tls.port(), server.display());
    for (words, status, expected) in [
        (format!("{local} --client-cert {certificate} --client-key {key_file}"), 0, "ROUTE"),
        (format!("{remote} --client-cert {both}"), 0, "ROUTE"),
        (local.clone(), 1, "--client-cert"),
        (format!("{remote} --client-cert {stranger}"), 1, "--client-cert"),
        (format!("{local} --client-cert {certificate}"), 1, "--client-key"),
        (format!("top --admin http://{tls} --client-cert {both}"), 1, "needs a URL with https"),
    ] {
        let (found, out, err) = run_without_settings(&words);
        assert!(found == Some(status) && (out.clone() + &err).contains(expected), "{words}: {out}{err}");
    }
}

#[test]
fn the_token_of_the_settings_reaches_a_url_only_on_request() {
    let (node, server) = (Node::new([("admin_token", TOKEN)]), Backend::responding_ok());
    let words = format!("cluster status --admin {}/admin-api/", server.url());
    check(&node, &words, 1, "", "GET /cluster returned invalid JSON");
    let head = server.last_head();
    assert!(head.starts_with("GET /admin-api/cluster ") && !head.contains(TOKEN), "{head}");
    check(&node, &format!("{words} --local-token"), 1, "", "invalid JSON");
    assert!(server.last_head().contains(TOKEN));
}

#[test]
fn cluster_status_shows_builds_and_missing_nodes() {
    let mut fleet = Fleet::start(2, |_| Vec::new());
    let version = String::from_utf8(fleet.nodes[0].command("version").output().unwrap().stdout).unwrap();
    let (release, build) = version.trim().split_once('+').unwrap();
    let peer = &document(&fleet.nodes[0], "cluster status --json")["nodes"][1];
    assert_eq!((&peer["version"], &peer["build"]), (&json!(release), &json!(build)));
    check(&fleet.nodes[0], "cluster status", 0, &format!("{version}\n2 nodes, converged"), "");
    assert!(fleet.nodes[0].command("cluster status --check").output().unwrap().status.success());
    fleet.nodes[1].kill();
    fleet.until("the node stays alive", |fleet| fleet.member_state(0, 1) != "alive");
    check(&fleet.nodes[0], "cluster status", 0, "1 of 2 alive", "");
    check(&fleet.nodes[0], "cluster status --check", 2, "1 of 2 alive", "");
}

#[test]
fn tail_warns_of_an_unknown_route_and_ends_with_its_reader_or_its_node() {
    let mut node = Node::started(NO_SETTINGS);
    let tail = |words: &str| node.command(words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let (mut misspelt, mut all) = (tail("tail --route ordres"), tail("tail --json"));
    let mut errors = BufReader::new(misspelt.stderr.take().unwrap()).lines().map(Result::unwrap);
    let warning = errors.next().unwrap();
    assert!(warning.contains("there is no route 'ordres'"), "{warning}");
    let stdout = all.stdout.take().unwrap();
    let reader = std::thread::spawn(move || BufReader::new(stdout).lines().next().unwrap().unwrap());
    node.wait_for("tail does not end", START_LIMIT, |node| {
        node.get(node.proxy, "/missing").unwrap();
        all.try_wait().unwrap().is_some()
    });
    assert_eq!(serde_json::from_str::<Value>(&reader.join().unwrap()).unwrap()["uri"], "/missing");
    assert_eq!(all.wait().unwrap().code(), Some(0));
    assert_eq!(document(&node, "explain --json http://a.test/ -H a:1")["route"], Value::Null);
    assert_eq!(document(&node, "top --json --window 60")["window_s"], 60);
    check(&node, "top --route ordres", 1, "", "there is no route 'ordres'");
    check(&node, "tail --failures --consumer 1042", 0, "", "there is no consumer '1042'");
    assert_eq!(node.admin("POST", "/consumers", &json!({"custom_id": "1042"})).unwrap().status, 201);
    let known = node.command("tail --failures --consumer 1042").output().unwrap();
    assert!(!String::from_utf8_lossy(&known.stderr).contains("there is no consumer"), "{known:?}");
    node.kill();
    node.wait_for("tail does not end", START_LIMIT, |_| misspelt.try_wait().unwrap().is_some());
    let last = errors.next().unwrap();
    assert!(last.starts_with(&format!("Error: the node at http://{} ", node.admin)), "{last}");
    assert_eq!(misspelt.wait().unwrap().code(), Some(1));
}

#[test]
fn a_running_node_is_exported_like_its_store() {
    let mut node = Node::new(NO_SETTINGS);
    check(&node, "config db_export -", 1, "", "tidegate.redb does not exist: name the prefix");
    node.start_ready();
    node.admin_ok("POST", "/services", &json!({ "name": "orders", "host": "a.test", "tags": ["a", "b"] }));
    node.admin_ok("POST", "/services/orders/plugins", &json!({ "name": "key-auth" }));
    check(&node, "config db_export -", 0, "name: orders", "Exported 2 entities from the node at http://");
    check(&node, "config db_export --running live.yml", 0, "", "Exported 2 entities from the node at http://");
    node.stop(START_LIMIT);
    let live = node.prefix().join("live.yml");
    check(&node, "config db_export -", 0, &std::fs::read_to_string(&live).unwrap(), "Exported 2 entities");
    let imported = Node::new(NO_SETTINGS);
    let output = imported.command("config db_import -").stdin(std::fs::File::open(live).unwrap()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("Imported 2 entities"), "{output:?}");
}

#[test]
fn restart_replaces_the_node_unless_the_new_one_could_not_start() {
    let mut node = Node::started(NO_SETTINGS);
    let refused = node.command("restart").env("KONG_SSL_CERT", "no.pem").env("KONG_SSL_CERT_KEY", "no.key").output();
    assert_eq!(refused.unwrap().status.code(), Some(1));
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let refused = node.command("restart").env("KONG_STREAM_LISTEN", &address).output().unwrap();
    let error = String::from_utf8(refused.stderr).unwrap();
    assert!(error.contains(&format!("stream_listen: cannot listen on {address}: address already in use")), "{error}");
    check(&node, "health", 0, "is healthy", "");
    let mut second = node.command("restart").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));
    node.wait_ready(START_LIMIT);
    check(&node, "quit --wait=1", 0, "Tidegate stopped", "");
    assert_eq!(second.wait().unwrap().code(), Some(0));
}

/// Otherwise `restart` could find the store or a port still in use, with both nodes gone.
#[test]
fn the_prefix_is_free_only_when_the_process_has_ended() {
    let mut node = Node::started([("database", "embedded")]);
    let path = node.prefix().join("pids/tidegate.pid");
    let command_line = format!("/proc/{}/cmdline", std::fs::read_to_string(&path).unwrap().trim());
    let lock = std::fs::File::open(path).unwrap();
    assert!(!std::fs::read(&command_line).unwrap().is_empty());
    node.signal(Signal::TERM);
    lock.lock().unwrap();
    assert_eq!(std::fs::read(&command_line).unwrap(), b"", "the process still has its memory");
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));
}
