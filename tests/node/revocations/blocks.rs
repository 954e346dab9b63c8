//! Blocks of consumers, users and addresses: whom they refuse, and what does not lift them.

use std::net::UdpSocket;
use std::process::Output;

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient, guarded_node};
use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, settings_of};
use crate::harness::requests;
use crate::harness::streams::{self, LineClient};
use crate::lua::plugin_folder::add_route;
use crate::plugins::logins::{self, TOKEN};
use crate::revocations::{delete, protect, with_key};
use crate::rollouts::{fill, start};
use crate::scenario::client::Response;

const REFUSAL: &str = "This client is blocked";

/// Returns settings that trust loopback as a proxy, so that a test can set a request's client IP with `X-Real-IP`.
fn trusting() -> Vec<(String, String)> {
    vec![("trusted_ips".to_owned(), "127.0.0.1".to_owned())]
}

/// Creates a block, and returns its id when all nodes enforce it.
pub(super) fn block(node: &Node, body: Value) -> String {
    node.admin_ok("POST", "/blocks?wait=all&timeout_ms=50000", &body)["id"].as_str().unwrap().to_owned()
}

fn of_consumer(name: &str) -> Value {
    json!({"consumer": {"username": name}})
}

pub(super) fn add_consumer(node: &Node, name: &str) {
    node.admin_ok("POST", "/consumers", &json!({"username": name, "custom_id": format!("id-of-{name}")}));
    node.admin_ok("POST", &format!("/consumers/{name}/key-auth"), &json!({ "key": name }));
}

pub(super) fn send(node: &Node, path: &str, headers: &[(&str, &str)]) -> Response {
    requests::get(node.proxy, path, headers)
}

pub(super) fn cookie_of(response: &Response, name: &str) -> String {
    let cookies = response.headers.iter().filter(|(header, _)| header.eq_ignore_ascii_case("set-cookie"));
    let cookie = cookies.map(|(_, value)| value).find(|value| value.starts_with(name));
    cookie.unwrap().split(';').next().unwrap().to_owned()
}

/// Returns all that a command prints.
#[track_caller]
pub(super) fn run(node: &Node, words: &str, succeeds: bool) -> String {
    let Output { status, stdout, stderr } = node.command(words).output().unwrap();
    let text = String::from_utf8([stdout, stderr].concat()).unwrap();
    assert_eq!(status.success(), succeeds, "{words}: {text}");
    text
}

fn holds_on_all_nodes_and_through_restarts(settings: &[(String, String)]) {
    let mut fleet = Fleet::start(2, |_| [settings.to_vec(), trusting()].concat());
    protect(&fleet.nodes[0], &["ann"]);
    add_consumer(&fleet.nodes[0], "bob");
    let statuses = |node: &Node| {
        let clients =
            [("ann", "198.51.100.1"), ("bob", "198.51.100.1"), ("bob", "203.0.113.9"), ("bob", "2001:db8::9")];
        clients.map(|(key, ip)| send(node, "/", &[("apikey", key), ("X-Real-IP", ip)]).status)
    };

    block(&fleet.nodes[0], of_consumer("ann"));
    block(&fleet.nodes[1], json!({"ip": "::ffff:203.0.113.0/120", "ttl": 3_600}));
    let last = block(&fleet.nodes[1], json!({"ip": "2001:db8::/64"}));
    assert_eq!([statuses(&fleet.nodes[0]), statuses(&fleet.nodes[1])], [[403, 200, 403, 403]; 2]);

    fleet.nodes.iter_mut().for_each(Node::kill);
    let fleet = fleet.started();
    assert_eq!([statuses(&fleet.nodes[0]), statuses(&fleet.nodes[1])], [[403, 200, 403, 403]; 2]);

    delete(&fleet.nodes[0], &format!("/blocks/{last}?wait=all&timeout_ms=50000"));
    assert_eq!(statuses(&fleet.nodes[1]), [403, 200, 403, 200]);
    delete(&fleet.nodes[0], "/consumers/ann");
    assert_eq!(fleet.nodes[0].read("/blocks")["data"].as_array().unwrap().len(), 1);
}

#[test]
fn a_confirmed_block_holds_everywhere_with_the_embedded_store() {
    holds_on_all_nodes_and_through_restarts(&[]);
}

#[test]
fn a_confirmed_block_holds_everywhere_with_postgres() {
    let database = Server::shared().create_database();
    holds_on_all_nodes_and_through_restarts(&settings_of(&database));
    assert_eq!(database.sql("SELECT ip FROM blocks WHERE expires_at > created_at"), "::ffff:203.0.113.0/120");
}

#[test]
fn a_blocked_client_gets_nothing_and_counts_nowhere_and_operators_see_why() {
    let backend = Backend::responding_ok();
    let fleet = Fleet::start(1, |_| trusting());
    let node = &fleet.nodes[0];
    let log = node.prefix().join("requests.log");
    node.admin_ok("POST", "/plugins", &json!({"name": "file-log", "config": {"path": log}}));
    let plugins = [
        ("key-auth", json!({})),
        ("rate-limiting", json!({"year": 100, "policy": "cluster"})),
        ("metering", json!({})),
        ("proxy-cache", json!({"strategy": "memory", "content_type": ["text/plain"]})),
    ];
    add_route(node, "app", &backend.url(), &plugins);
    add_consumer(node, "ann");
    let call = |ip| send(node, "/app", &[("apikey", "ann"), ("X-Real-IP", ip)]);
    assert_eq!(call("198.51.100.1").status, 200);

    let by_name = block(node, json!({"consumer": {"username": "ann"}, "reason": "hush"}));
    let by_address = block(node, json!({"ip": "203.0.113.7", "reason": "hush"}));
    for (ip, id) in [("198.51.100.1", &by_name), ("203.0.113.7", &by_address)] {
        let refused = call(ip);
        assert_eq!((refused.status, &refused.json().unwrap()["message"]), (403, &json!(REFUSAL)));
        assert!(!refused.text().contains("hush") && refused.header("x-cache-status").is_none());

        let cause = format!("the block {id} refuses this client");
        let explained = node.read(&format!("/debug/match?url=/app&header=apikey:ann&client_ip={ip}"));
        assert!(explained["result"].as_str().unwrap().contains(&cause), "{explained}");
        let is_logged = || std::fs::read_to_string(&log).unwrap_or_default().contains(&format!(r#"{{"id":"{id}"}}"#));
        let is_shown = || node.read("/cluster/failures?status=403").to_string().contains(&cause);
        fleet.until("the refusal is not reported", |_| is_logged() && is_shown());
    }
    assert_eq!(send(node, "/no-route", &[("X-Real-IP", "203.0.113.7")]).status, 403);

    delete(node, &format!("/blocks/{by_name}"));
    assert_eq!(call("203.0.113.8").header("ratelimit-remaining"), Some("98"));
    let usage = || node.read("/usage/report")["data"].take();
    fleet.until("the usage lacks a request", |_| usage()[0]["requests"].as_u64() >= Some(2));
    assert_eq!((&usage()[0]["requests"], &usage()[0]["refused"]), (&json!(2), &json!(0)));
}

#[test]
fn a_block_holds_whichever_plugin_identifies_the_client() {
    let backend = Backend::responding_ok();
    let node = Node::started([("database", "embedded")]);
    for name in ["ann", "bob", "guest"] {
        add_consumer(&node, name);
    }
    node.admin_ok("POST", "/consumers/bob/basic-auth", &json!({"username": "bob", "password": "b"}));
    let optional = json!({"anonymous": "guest"});
    let either = [("session", json!({"secret": "s"})), ("key-auth", optional.clone()), ("basic-auth", optional)];
    add_route(&node, "either", &backend.url(), &either);
    let code = "local name = kong.request.get_header('name') \
        kong.client.authenticate(kong.db.consumers:select_by_username(name) or { username = name }, { id = name }) \
        return kong.response.exit(200)";
    add_route(&node, "lua", &backend.url(), &[("pre-function", json!({"access": [code]}))]);
    let session = cookie_of(&send(&node, "/either", &[("apikey", "ann")]), "session=");
    let statuses = || {
        let headers =
            [("apikey", "ann"), ("Cookie", session.as_str()), ("Authorization", "Basic Ym9iOmI="), ("a", "b")];
        let by_lua = ["ann", "eve", "joe"].map(|name| send(&node, "/lua", &[("name", name)]).status);
        (headers.map(|header| send(&node, "/either", &[header]).status), by_lua)
    };

    block(&node, of_consumer("ann"));
    block(&node, json!({"subject": "eve"}));
    assert_eq!(statuses(), ([403, 403, 200, 200], [403, 403, 200]));
    block(&node, of_consumer("guest"));
    assert_eq!(statuses(), ([403, 403, 200, 403], [403, 403, 200]));
}

#[test]
fn a_user_is_blocked_by_subject_also_in_sessions() {
    let provider = logins::provider_of("ann");
    let node = Node::started([("database", "embedded")]);
    logins::add_app(&node, &provider);
    let own_session = logins::log_in(&node, TOKEN);
    let plugin = node.read("/routes/app/plugins")["data"][0].take();
    let issuer = &plugin["config"]["issuers_allowed"][0];

    // On the route `mapped`, the user has a consumer, and gets a cookie that the route `kept` accepts by itself.
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    let mapped = json!({
        "issuer": plugin["config"]["issuer"], "issuers_allowed": [issuer], "auth_methods": ["userinfo"],
        "consumer_claim": ["sub"],
    });
    let session = ("session", json!({"secret": "s", "cookie_name": "kept"}));
    add_route(&node, "mapped", &provider.url(), &[("openid-connect", mapped), session.clone()]);
    add_route(&node, "kept", &provider.url(), &[session]);
    let kept = cookie_of(&send(&node, "/mapped", &[TOKEN]), "kept=");
    let requests = [("/app", TOKEN), ("/app", ("Cookie", own_session.as_str())), ("/kept", ("Cookie", kept.as_str()))];

    for (body, expected) in [
        (json!({"subject": "ann"}), 403),
        (json!({"subject": "ann", "issuer": issuer}), 403),
        (json!({"subject": "ann", "issuer": "https://other.test"}), 200),
        (json!({"subject": "anne"}), 200),
    ] {
        let id = block(&node, body.clone());
        assert_eq!(requests.map(|(path, header)| send(&node, path, &[header]).status), [expected; 3], "{body}");
        delete(&node, &format!("/blocks/{id}"));
    }
}

#[test]
fn a_user_of_forward_auth_is_blocked_and_is_not_the_anonymous_consumer() {
    let server = Backend::answering(|request| {
        let user = if request.head.contains("cookie-of-eve") { "eve" } else { "joe" };
        response(200, &format!("X-User: {user}\r\n"), "")
    });
    let node = Node::started([("database", "embedded")]);
    add_consumer(&node, "guest");
    let asking = json!({"url": server.url(), "user_header": "X-User"});
    add_route(&node, "app", &server.url(), &[("key-auth", json!({"anonymous": "guest"})), ("forward-auth", asking)]);

    block(&node, json!({"subject": "eve"}));
    block(&node, of_consumer("guest"));
    assert_eq!(["cookie-of-eve", "other"].map(|cookie| send(&node, "/app", &[("Cookie", cookie)]).status), [403, 200]);
}

#[test]
fn new_streams_of_a_blocked_address_are_closed_until_the_block_expires() {
    let [tcp, udp] = [free_address(), free_address()];
    let mut node = Node::started([("database", "embedded"), ("stream_listen", &format!("{tcp}, {udp} udp"))]);
    streams::add_route(&node, "tcp", "tcp", tcp, json!({"url": format!("tcp://{}", streams::line_service("a"))}));
    streams::add_route(&node, "udp", "udp", udp, json!({"url": format!("udp://{}", streams::datagram_service())}));
    let mut running = LineClient::connect(tcp);
    assert_eq!(running.ask("1"), "a 1");

    let id = block(&node, json!({"ip": "127.0.0.0/8"}));
    assert_eq!([LineClient::connect(tcp).ask("2"), running.ask("2")], ["", "a 2"]);
    UdpSocket::bind("127.0.0.1:0").unwrap().send_to(b"3", udp).unwrap();
    node.wait_for("the datagram is not refused", START_LIMIT, |node| {
        let failures = node.read("/cluster/failures?status=403").to_string();
        failures.contains(&id) && failures.contains(r#""udp""#)
    });

    node.admin_ok("PATCH", &format!("/blocks/{id}"), &json!({"ttl": 1}));
    node.wait_for("the block does not expire", START_LIMIT, |_| LineClient::connect(tcp).ask("4") == "a 4");
}

#[test]
fn rollbacks_and_rollouts_lift_no_block_and_an_erasure_leaves_no_name() {
    let fleet = Fleet::start(1, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &["ann"]);
    add_consumer(node, "zelda");
    let entry = node.read("/history")["data"][0]["id"].as_str().unwrap().to_owned();
    block(node, json!({"consumer": {"username": "zelda"}, "reason": "zelda has not paid"}));
    block(node, json!({"subject": "id-of-zelda"}));
    let restored = node.admin_ok("POST", &format!("/history/{entry}/restore"), &json!({}));
    assert_eq!(restored["left_out"][0]["reason"], "ban", "{restored}");
    node.admin_ok("PUT", "/consumers/zelda", &json!({"custom_id": "id-of-zelda", "tags": ["rewritten"]}));
    assert_eq!([with_key(node, "zelda"), with_key(node, "ann")], [Some(403), Some(200)]);

    fill(node, "next", &[("POST /routes", json!({"paths": ["/services"]}))]);
    start(node, "next", json!([{"seconds": 3_600}]));
    block(node, of_consumer("ann"));
    assert_eq!([with_key(node, "zelda"), with_key(node, "ann")], [Some(403); 2]);
    assert_eq!(node.read("/rollouts/next")["state"], "running");

    node.admin_ok("POST", "/erasures", &json!({"consumer": "zelda"}));
    let history = node.read("/history");
    let ids = history["data"].as_array().unwrap().iter().map(|entry| entry["id"].as_str().unwrap());
    for path in ids.map(|id| format!("/history/{id}")).chain(["/blocks".to_owned()]) {
        assert!(!node.read(&path).to_string().contains("zelda"), "{path}");
    }
    assert_eq!(with_key(node, "ann"), Some(403));
}

#[test]
fn a_restore_brings_a_deleted_consumer_back_with_the_blocks_that_it_had() {
    let fleet = Fleet::start(1, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &["ann"]);
    add_consumer(node, "zelda");
    let entry = node.read("/history")["data"][0]["id"].as_str().unwrap().to_owned();
    block(node, of_consumer("zelda"));
    let lifted = block(node, of_consumer("ann"));
    node.admin_ok("DELETE", &format!("/blocks/{lifted}"), &Value::Null);
    for name in ["ann", "zelda"] {
        node.admin_ok("DELETE", &format!("/consumers/{name}"), &Value::Null);
    }

    node.admin_ok("POST", &format!("/history/{entry}/restore"), &json!({}));
    for name in ["ann", "zelda"] {
        node.admin_ok("POST", &format!("/consumers/{name}/key-auth"), &json!({ "key": name }));
    }
    assert_eq!([with_key(node, "zelda"), with_key(node, "ann")], [Some(403), Some(200)]);
}

#[test]
fn the_guard_of_a_rollout_does_not_count_blocked_requests() {
    let fleet = Fleet::start(1, |_| Vec::new());
    let node = &fleet.nodes[0];
    protect(node, &["ann"]);
    add_consumer(node, "bob");
    fill(node, "next", &[("POST /routes", json!({"paths": ["/services"]}))]);
    start(node, "next", json!([{"seconds": 3_600}]));
    block(node, of_consumer("bob"));
    let counted = |figure: &str| -> u64 {
        let guard = node.read("/rollouts/next")["guard"].take();
        ["old", "new"].into_iter().filter_map(|side| guard[side][figure].as_u64()).sum()
    };

    for _ in 0..20 {
        assert_eq!([with_key(node, "bob"), with_key(node, "ann")], [Some(403), Some(200)]);
    }
    fleet.until("the guard lacks requests", |_| counted("requests") >= 20);
    assert_eq!(counted("denied"), 0);
}

#[test]
fn a_team_blocks_only_its_own_consumers() {
    let node = guarded_node();
    let root = TokenClient::of(&node, ROOT);
    let team = root.issue("team", "write", json!({"tags": ["own"]}));
    team.expect(201, "POST /consumers", &json!({"username": "ann", "tags": ["own"]}));
    root.expect(201, "POST /consumers", &json!({"username": "bob"}));

    team.expect(201, "POST /consumers/ann/blocks", &json!({}));
    assert!(team.call("POST /blocks", &of_consumer("bob")).status >= 400);
    for body in [json!({"ip": "203.0.113.7", "tags": ["own"]}), json!({"subject": "ann", "tags": ["own"]})] {
        team.is_refused("POST /blocks", &body, "applies to all routes");
        root.expect(201, "POST /blocks", &body);
    }
    let billing = root.issue("billing", "consumers", Value::Null);
    billing.expect(201, "POST /blocks", &of_consumer("bob"));
    billing.is_refused("POST /blocks", &json!({"ip": "203.0.113.7"}), "needs the role");

    root.expect(201, "POST /consumers/ann/blocks", &json!({"tags": ["operators"]}));
    assert_eq!(team.read("/blocks")["data"].as_array().unwrap().len(), 1);
    team.expect(204, "DELETE /consumers/ann", &Value::Null);
}

#[test]
fn the_command_and_the_console_block_list_and_lift() {
    let node = Node::started([("database", "embedded")]);
    protect(&node, &["ann"]);
    add_consumer(&node, "bob");

    assert!(run(&node, "block --consumer id-of-bob --for 2h --reason unpaid", true).contains("ends in 2 h"));
    run(&node, "block --consumer bob", true);
    run(&node, "block --ip 203.0.113.0/24 --reason a\u{1b}[2J", true);
    run(&node, "block --user auth0|7 --issuer https://id.test", true);
    let list = run(&node, "block list", true);
    for part in ["consumer bob", "unpaid", "ip 203.0.113.0/24", "user auth0|7 of https://id.test"] {
        assert!(list.contains(part) && !list.contains('\u{1b}'), "{list}");
    }
    assert_eq!([with_key(&node, "bob"), with_key(&node, "ann")], [Some(403), Some(200)]);

    for (words, way_out) in [
        ("block", "--consumer"),
        ("block --consumer nobody", "use --user"),
        ("block --consumer ann --ip 192.0.2.1", "cannot be used with"),
        ("block --ip 192.0.2.1 --ip 192.0.2.2", "once for each"),
        ("block --ip 0.0.0.0/0", "name a smaller range"),
        ("block --ip 192.0.2.1 --for 0", "above 0"),
        ("block lift --ip 203.0.113.7", "203.0.113.0/24 is blocked"),
        ("block lift --consumer ann", "block list"),
    ] {
        assert!(run(&node, words, false).contains(way_out), "{words}");
    }

    let page = |path: &str| node.get(node.admin, &format!("/console{path}")).unwrap().text();
    for (name, is_blocked) in [("ann", false), ("bob", true)] {
        let id = node.read(&format!("/consumers/{name}"))["id"].as_str().unwrap().to_owned();
        for path in [format!("/config/consumers/{id}"), format!("/limits?consumer={name}")] {
            let block = format!("/console/config/blocks/new?consumer={id}\">Block<");
            assert_eq!(
                [&block, "Lift the block"].map(|it| page(&path).contains(it)),
                [!is_blocked, is_blocked],
                "{path}"
            );
        }
    }
    assert!(page("/limits?ip=192.0.2.1").contains("/console/config/blocks/new?ip=192.0.2.1"));
    assert!(page("/config/blocks/new?ip=192.0.2.1").contains(r#"value="192.0.2.1""#));
    assert!(page("/config/blocks").contains("unpaid"));

    for words in ["block lift --consumer bob", "block lift --ip ::ffff:203.0.113.0/120", "block lift --user auth0|7"] {
        run(&node, words, true);
    }
    assert_eq!((with_key(&node, "bob"), &node.read("/blocks")["data"]), (Some(200), &json!([])));
}

#[test]
fn the_command_says_what_it_blocks_and_catches_slips() {
    let node = Node::started([("database", "embedded")]);
    add_consumer(&node, "ann");

    for (words, succeeds, expected) in [
        ("block --ip 203.0.113.0/2", false, "192.0.0.0/2 for all addresses from 192.0.0.0 to 255.255.255.255, or 203."),
        ("block --ip 203.0.113.0/24 --for 1w", true, "the range 203.0.113.0/24, from 203.0.113.0 to 203.0.113.255."),
        ("block --ip 192.0.2.1 --for 50s", true, "ends in 50 s."),
        ("block --user ann", true, "use --consumer ann."),
        ("block lift bob", false, "--consumer bob"),
    ] {
        let text = run(&node, words, succeeds);
        assert!(text.contains(expected), "{words}: {text}");
    }
    let padded = node.command("block").args(["--user", " eve ", "--reason", "two\nlines"]).output().unwrap();
    assert!(String::from_utf8(padded.stdout).unwrap().starts_with("Blocked the user eve. "));
    let list = run(&node, "block list", true);
    assert!(list.contains("in 7 days") && list.contains("two lines") && !list.contains("/2 "), "{list}");
}

#[test]
fn a_file_lists_blocks_and_the_command_says_so() {
    let mut node = Node::new([("database", "off")]);
    node.start();
    node.wait_for_log(" serves ");
    let consumer = |name: &str| json!({"username": name, "keyauth_credentials": [{ "key": name }]});
    let mut file = json!({
        "_format_version": "3.0",
        "routes": [{"paths": ["/"]}],
        "plugins": [{"name": "key-auth"}, {"name": "request-termination", "config": {"status_code": 200}}],
        "consumers": [consumer("ann"), consumer("bob"), consumer("cy")],
        "blocks": [{"consumer": "ann"}, {"ip": "127.0.0.1", "ttl": 1_700_000_000}, {"subject": "eve"}],
    });
    file["consumers"][1]["blocks"] = json!([{"reason": "unpaid"}]);
    node.admin_ok("POST", "/config", &file);

    assert_eq!(["ann", "bob", "cy"].map(|key| with_key(&node, key)), [Some(403), Some(403), Some(200)]);
    for words in ["block --consumer cy", "block lift --consumer ann"] {
        assert!(run(&node, words, false).contains("the list 'blocks' of the declarative configuration"));
    }
}

mod interop {
    use super::*;
    use crate::counterparts::clients::program::Deck;

    #[test]
    fn a_sync_of_deck_keeps_blocks_and_deletes_a_blocked_consumer() {
        let deck = Deck::built();
        let node = Node::started([("database", "embedded")]);
        let sync = |consumers: Value| {
            let file = deck.write("state.json", &json!({"_format_version": "3.0", "consumers": consumers}).to_string());
            deck.of(&node).changes("sync", &[&file]);
            node.read("/blocks")["data"].as_array().unwrap().len()
        };
        sync(json!([{"username": "ann"}]));
        block(&node, of_consumer("ann"));
        block(&node, json!({"ip": "203.0.113.7"}));

        assert_eq!(sync(json!([{"username": "ann", "custom_id": "7", "tags": ["rewritten"]}])), 2);
        assert_eq!(sync(json!([])), 1);
    }
}

mod upgrade {
    use super::*;
    use crate::harness::process::released_program;

    fn shares_blocks(settings: &[(String, String)]) {
        let mut fleet = Fleet::new(2, |_| settings.to_vec());
        fleet.nodes[1].program = Some(released_program());
        let mut fleet = fleet.started();
        protect(&fleet.nodes[0], &["ann"]);
        for (node, name) in fleet.nodes.iter().zip(["bob", "eve"]) {
            add_consumer(node, name);
            block(node, of_consumer(name));
        }
        let statuses = |node: &Node| ["ann", "bob", "eve"].map(|key| with_key(node, key).unwrap());
        for node in &fleet.nodes {
            assert_eq!(statuses(node), [200, 403, 403]);
        }
        assert!(!fleet.cluster_view(0)["problems"].to_string().contains("blocks_ignored"));

        fleet.nodes[1].stop(START_LIMIT);
        fleet.nodes[1].program = None;
        fleet.nodes[1].start_ready();
        assert_eq!(statuses(&fleet.nodes[1]), [200, 403, 403]);
    }

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn both_releases_enforce_the_blocks_that_either_has_written() {
        shares_blocks(&[]);
        shares_blocks(&settings_of(&Server::shared().create_database()));
    }
}
