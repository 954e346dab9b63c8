//! Logouts through starts and failing disks, and the tenants of Entra ID, in running nodes.

use std::fs;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::fleet::Fleet;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::lua::plugin_folder::add_route;
use crate::scenario::client::Response;

const TENANT: &str = "72f988bf-86f1-41af-91ab-2d7cd011db47";
pub const TOKEN: (&str, &str) = ("Authorization", "Bearer opaque");

fn provider() -> Backend {
    provider_of("ann")
}

/// Returns a provider that serves all tenants, with its discovery document and the info of one user.
pub fn provider_of(user: &'static str) -> Backend {
    Backend::answering(move |request| {
        let url = format!("http://{}", request.server);
        let document = json!({ "issuer": format!("{url}/{{tenantid}}/v2.0"), "userinfo_endpoint": url });
        let info = json!({ "sub": user, "tid": TENANT });
        let body = if request.head.contains(".well-known") { document } else { info };
        response(200, "Content-Type: application/json\r\n", &body.to_string())
    })
}

fn config(provider: &Backend) -> Value {
    json!({
        "issuer": format!("{}/organizations/v2.0", provider.url()), "issuers_allowed": [format!("{}/{TENANT}/v2.0", provider.url())],
        "auth_methods": ["userinfo", "session"], "session_secret": "secret", "logout_query_arg": "session_logout",
    })
}

pub fn add_app(node: &Node, provider: &Backend) {
    add_route(node, "app", &provider.url(), &[("openid-connect", config(provider))]);
}

fn send(node: &Node, method: &str, path: &str, (name, value): (&str, &str)) -> Response {
    requests::send(node.proxy, method, path, &[(name, value)], "")
}

pub fn log_in(node: &Node, credential: (&str, &str)) -> String {
    let response = send(node, "GET", "/app", credential);
    let cookie = response.header("set-cookie").unwrap_or_else(|| panic!("{}", node.log()));
    cookie.split(';').next().unwrap().to_owned()
}

pub fn log_out(node: &Node, cookie: &str) {
    assert_eq!(send(node, "POST", "/app?session_logout", ("Cookie", cookie)).status, 200);
}

pub fn status(node: &Node, cookie: &str) -> u16 {
    send(node, "GET", "/app", ("Cookie", cookie)).status
}

fn start(node: &mut Node) {
    node.start_ready();
}

#[test]
fn no_tenant_passes_until_it_is_listed_and_the_log_names_the_way_out() {
    let provider = provider();
    let node = Node::started([("database", "embedded")]);
    let mut unlisted = config(&provider);
    unlisted["issuers_allowed"] = Value::Null;
    add_route(&node, "unlisted", &provider.url(), &[("openid-connect", unlisted)]);
    add_app(&node, &provider);

    assert_eq!(["/unlisted", "/app"].map(|path| send(&node, "GET", path, TOKEN).status), [401, 200]);
    node.wait_for_log("/organizations/v2.0': the provider serves every tenant");
}

#[test]
fn a_node_that_was_stopped_during_a_logout_refuses_its_first_request_with_the_cookie() {
    let provider = provider();
    let mut fleet = Fleet::start_delayed(2, 75);
    add_app(&fleet.nodes[0], &provider);
    fleet.until("the nodes have different configurations", |fleet| fleet.is_converged(2));
    let [ended, live] = [(); 2].map(|()| log_in(&fleet.nodes[0], TOKEN));

    fleet.nodes[1].stop(WAIT_MAX);
    log_out(&fleet.nodes[0], &ended);
    start(&mut fleet.nodes[1]);
    assert_eq!([ended, live].map(|cookie| status(&fleet.nodes[1], &cookie)), [401, 200]);
}

#[test]
fn a_logout_of_the_plugin_session_ends_copies_of_the_cookie_also_after_a_crash() {
    let backend = Backend::responding_ok();
    let mut node = Node::started([("database", "embedded")]);
    for name in ["ann", "nobody"] {
        node.admin_ok("POST", "/consumers", &json!({"username": name}));
    }
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "key"}));
    node.admin_ok("POST", "/consumers/ann/acls", &json!({"group": "staff"}));
    let plugins = [
        ("session", json!({"secret": "secret"})),
        ("key-auth", json!({"anonymous": "nobody"})),
        ("acl", json!({"allow": ["staff"]})),
    ];
    add_route(&node, "app", &backend.url(), &plugins);
    let [ended, live] = [(); 2].map(|()| log_in(&node, ("apikey", "key")));

    log_out(&node, &ended);
    node.kill();
    start(&mut node);
    assert_eq!([ended, live].map(|cookie| status(&node, &cookie)), [401, 200]);
}

#[test]
fn logouts_from_before_and_during_a_failure_of_the_disk_survive_a_restart() {
    let provider = provider();
    let mut node = Node::started([("database", "embedded")]);
    add_app(&node, &provider);
    let [before, during] = [(); 2].map(|()| log_in(&node, TOKEN));
    log_out(&node, &before);
    node.stop(WAIT_MAX);

    // A folder in place of the temporary file makes each write fail.
    let obstacle = node.prefix().join("sessions.new");
    fs::create_dir(&obstacle).unwrap();
    start(&mut node);
    node.restart_with("database", "embedded");
    assert_eq!([&before, &during].map(|cookie| status(&node, cookie)), [401, 200]);

    log_out(&node, &during);
    node.restart_with("database", "embedded");
    assert_eq!(status(&node, &during), 401);

    let has_problem = |node: &Node| node.get(node.status, "/cluster").unwrap().text().contains("sessions_disk");
    node.wait_for("no problem is reported", WAIT_MAX, |node| has_problem(node));
    fs::remove_dir(obstacle).unwrap();
    node.wait_for("the write is not repeated", WAIT_MAX, |node| !has_problem(node));
    assert!(!node.prefix().join("sessions.incomplete").exists());
    node.restart_with("database", "embedded");
    assert_eq!(status(&node, &during), 401);
}

#[test]
fn a_logout_whose_record_is_damaged_stays_in_force() {
    let provider = provider();
    let mut node = Node::started([("database", "embedded")]);
    add_app(&node, &provider);
    let cookie = log_in(&node, TOKEN);
    log_out(&node, &cookie);
    node.stop(WAIT_MAX);

    // The id of the mark precedes its version, which is the greatest.
    let path = node.prefix().join("sessions");
    let mut content = fs::read(&path).unwrap();
    let version = content.windows(8).position(|bytes| bytes == [0xff; 8]).unwrap();
    content[version - 8] ^= 1;
    fs::write(path, content).unwrap();

    start(&mut node);
    assert_eq!(status(&node, &cookie), 401);
    node.restart_with("database", "embedded");
    assert_eq!(status(&node, &cookie), 401);
}

#[test]
fn a_cut_off_node_leaves_the_cookie_of_a_session_that_it_lacks_until_its_peer_is_removed() {
    let provider = provider();
    let mut fleet = Fleet::start_delayed(2, 0);
    let mut kept = config(&provider);
    kept["session_storage"] = "redis".into();
    add_route(&fleet.nodes[0], "app", &provider.url(), &[("openid-connect", kept)]);
    fleet.until("the nodes have different configurations", |fleet| fleet.is_converged(2));

    fleet.relay.cut(0, 1);
    let cookie = log_in(&fleet.nodes[0], TOKEN);
    fleet.until("the silent peer is not taken for dead", |fleet| fleet.member_state(1, 0) == "dead");
    let response = send(&fleet.nodes[1], "GET", "/app", ("Cookie", &cookie));
    assert_eq!((response.status, response.header("set-cookie")), (503, None));

    fleet.nodes[0].kill();
    fleet.nodes[1].admin_ok("DELETE", "/cluster/nodes/node-0", &Value::Null);
    assert_eq!(status(&fleet.nodes[1], &cookie), 401);
}
