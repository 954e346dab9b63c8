//! A condition exempts the requests that it names from a plugin, and no others.

use std::net::SocketAddr;

use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::chains::plugins::{AUTHORITY, consumers};
use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::requests::{get, send};
use crate::harness::time_limits::{WAIT_MAX, until};
use crate::scenario::http2;

const EXCEPT_HEALTH: &str = "http.path != '/health'";
const ANN: (&str, &str) = ("apikey", "the-key-of-ann");
const BOB: (&str, &str) = ("apikey", "bob");

#[test]
fn no_spelling_of_an_exempt_path_reaches_a_protected_one() {
    let gateway = Gateway::start();
    gateway.route("health", &["~/health$", "/health/"]);
    gateway.plugin("", "key-auth", "true", json!({}));
    for condition in [EXCEPT_HEALTH, "!http.path.startsWith('/health/')", "route.name != 'health'"] {
        gateway.change("/plugins/key-auth", json!({"condition": condition}));
        let mut served = 0;
        for seed in 0..1_000 {
            let path = odd_path(&mut Random(seed));
            let response = get(gateway.node.proxy, &path, &[]);
            if [400, 401].contains(&response.status) {
                continue;
            }
            served += 1;
            let head = response.text();
            for segments in served_segments(head.split(' ').nth(1).unwrap()) {
                let is_open = segments.first().is_some_and(|first| first == "health");
                assert!(is_open && (segments.len() == 1 || condition != EXCEPT_HEALTH), "{condition}: {path}\n{head}");
            }
        }
        assert!(served >= 10, "{condition} has opened only {served} paths");
    }
}

#[test]
fn an_encoded_path_evades_neither_a_route_nor_a_condition() {
    let gateway = Gateway::start();
    gateway.route("admin", &["/admin/"]);
    gateway.plugin("", "redirect", "http.path.startsWith('/old/')", json!({"location": "http://new.test/"}));
    gateway.plugin("", "key-auth", "true", json!({}));
    for (condition, status) in [
        ("route.name == 'admin'", 400),
        ("route.name == 'admin' || http.method == 'PUT'", 400),
        ("route.name == 'admin' ? http.method == 'GET' : http.method == 'PUT'", 400),
        ("http.path.startsWith('/admin/')", 401),
    ] {
        gateway.change("/plugins/key-auth", json!({"condition": condition}));
        assert_eq!(gateway.statuses(["/admin%2fa", "/admin;a/b", "/admin\\a"], &[]), [status; 3], "{condition}");
        assert_eq!(gateway.statuses(["/admin/a", "/files%2fa", "/old%2fa"], &[]), [401, 200, 301], "{condition}");
    }
}

#[test]
fn a_header_exempts_only_if_the_service_can_read_no_other_value() {
    let gateway = Gateway::start();
    gateway.plugin("", "key-auth", "http.headers.x_site != 'demo'", json!({}));
    let demo = ("x-site", "demo");
    assert_eq!(gateway.statuses(["/"], &[demo, ("Connection", "X-Site")]), [401]);

    let client = http2::Connection::open(gateway.http2, WAIT_MAX).unwrap();
    for (other, status) in [("x-other", 200), ("x-site", 401), ("x_site", 401), ("x.site", 401)] {
        for headers in [[demo, (other, "shop")], [(other, "shop"), demo]] {
            assert_eq!(gateway.statuses(["/"], &headers), [status], "{headers:?}");
            let headers = headers.map(|(name, value)| (name.to_owned(), value.to_owned()));
            assert_eq!(client.request("GET", "/", &headers, b"", WAIT_MAX).unwrap().status, status, "{headers:?}");
        }
    }
}

#[test]
fn a_skipped_login_removes_the_headers_that_the_service_trusts() {
    let gateway = Gateway::start();
    let url = gateway.backend.url();
    let openid = json!({
        "issuer": url, "hide_credentials": false, "upstream_id_token_header": "X-Id:bearer", "upstream_session_id_header": "X-Sid",
        "session_request_headers": ["subject"], "upstream_headers": [{"header": "X-Mail", "path": ["email"]}],
    });
    let oidc = json!({"client_id": "a", "client_secret": "b", "discovery": url, "disable_userinfo_header": "yes"});
    for (name, config, own) in [
        ("key-auth", json!({}), "X_Consumer_Username"),
        ("acl", json!({"allow": ["staff"]}), "X-Consumer-Groups"),
        ("oauth2", json!({"enable_client_credentials": true}), "X-Authenticated-Scope"),
        ("session", json!({"secret": "secret", "request_headers": ["subject"]}), "Session-Subject"),
        ("mtls-auth", json!({"ca_certificates": [AUTHORITY]}), "X-Client-Cert-Dn X-Client-Cert-San"),
        ("forward-auth", json!({"url": url, "upstream_headers": ["X-User"]}), "X.User X-Original-URL"),
        ("forward-auth", json!({"url": url, "user_header": "Remote-User"}), "Remote-User"),
        ("openid-connect", openid, "X-Id X-Sid Session-Subject X-Mail"),
        ("oidc", oidc, "X-Userinfo X-Id-Token X-Access-Token"),
    ] {
        let mut headers = vec![("Authorization", "Bearer kept"), ("X-Consumer-ID", "forged")];
        headers.extend(own.split(' ').map(|name| (name, "forged")));
        for condition in [EXCEPT_HEALTH, "route.name != 'all'"] {
            gateway.plugin("", name, condition, config.clone());
            let head = get(gateway.node.proxy, "/health", &headers).text();
            assert!(head.contains("Bearer kept") && !head.contains("forged"), "{name}: {head}");
            gateway.delete(&format!("/plugins/{name}"));
        }
    }
}

#[test]
fn a_credential_has_its_tags_behind_a_hash_a_token_and_a_session() {
    let gateway = Gateway::start();
    let is_write = "http.method != 'GET' && credential.tags != null && 'read-only' in credential.tags";
    gateway.plugin("", "request-termination", is_write, json!({"status_code": 403}));
    gateway.plugin("", "session", "true", json!({"secret": "secret"}));
    let oauth2 = json!({"enable_client_credentials": true, "global_credentials": true});
    let write = |header: (&str, &str)| send(gateway.node.proxy, "PUT", "/", &[header], "").status;
    for (name, config, login) in [
        ("key-auth", json!({}), ANN),
        ("basic-auth", json!({}), ("Authorization", "Basic YW5uOnB3LWFubg==")),
        ("oauth2", oauth2, ("Authorization", "Bearer the-token-of-ann")),
    ] {
        gateway.plugin("", name, "consumer.id == null", config);
        let session = gateway.session(login);
        let cookie = ("Cookie", session.as_str());
        assert_eq!([login, cookie].map(write), [200; 2], "{name}");

        let list = format!("/consumers/ann/{name}");
        let credential = format!("{list}/{}", gateway.node.read(&list)["data"][0]["id"].as_str().unwrap());
        gateway.change(&credential, json!({"tags": ["read-only"]}));
        assert_eq!([login, cookie].map(write), [403; 2], "{name}");

        let session = gateway.session(login);
        gateway.delete(&credential);
        assert_eq!(write(("Cookie", &session)), 401, "{name}");
        gateway.delete(&format!("/plugins/{name}"));
    }
}

#[test]
fn neither_an_error_nor_a_blocked_client_passes() {
    let gateway = Gateway::start();
    gateway.plugin("", "key-auth", "http.path_segments[0] != 'health'", json!({}));
    assert_eq!(gateway.statuses(["/", "/health", "/a"], &[]), [500, 200, 401]);
    gateway.node.wait_for_log("error evaluating plugin condition");

    gateway.plugin("", "acl", "http.method == 'PUT'", json!({"allow": ["staff"]}));
    gateway.node.admin_ok("POST", "/blocks", &json!({"consumer": {"id": gateway.node.read("/consumers/bob")["id"]}}));
    assert_eq!(gateway.statuses(["/a"], &[BOB]), [403]);
    gateway.node.admin_ok("POST", "/blocks", &json!({"ip": "127.0.0.1"}));
    assert_eq!(gateway.statuses(["/health"], &[]), [403]);
}

#[test]
fn a_skipped_instance_counts_nothing_and_no_wider_one_runs() {
    let gateway = Gateway::start();
    gateway.plugin("", "key-auth", "true", json!({}));
    gateway.plugin("", "metering", "http.path == '/a' && consumer.username == 'ann'", json!({}));
    gateway.plugin("/consumers/ann", "rate-limiting", EXCEPT_HEALTH, json!({"year": 2}));
    gateway.node.admin_ok("POST", "/plugins", &json!({"name": "rate-limiting", "config": {"year": 1}}));
    assert_eq!(gateway.statuses(["/health", "/health"], &[BOB]), [200, 429]);
    assert_eq!(gateway.statuses(["/health"; 3], &[ANN]), [200; 3]);
    assert_eq!(gateway.statuses(["/a", "/a", "/a", "/health"], &[ANN]), [200, 200, 429, 200]);

    let report = gateway.node.read("/usage/report");
    assert_eq!(Vec::from_iter(report["data"].as_array().unwrap().iter().map(|row| &row["units"])), [2]);
}

#[test]
fn the_condition_of_a_log_holds_after_a_refusal_and_without_a_route() {
    let gateway = Gateway::start();
    let file = gateway.node.prefix().join("requests.log");
    gateway.change("/routes/all", json!({"paths": ["/api"]}));
    gateway.plugin("", "key-auth", "http.path != '/api/open'", json!({}));
    gateway.plugin("", "file-log", "!http.path.endsWith('/quiet')", json!({"path": file}));
    let targets = ["/api/quiet", "/quiet", "/api/a", "/a", "/api/open?apikey=the-key-of-ann"];
    assert_eq!(gateway.statuses(targets, &[]), [401, 404, 401, 404, 200]);

    let log = || std::fs::read_to_string(&file).unwrap_or_default();
    until("the last request is not logged", || log().contains("/api/open"));
    assert_eq!(log().lines().count(), 3);
    assert!(!log().contains("quiet") && !log().contains(ANN.1), "{}", log());
}

#[test]
fn shared_values_outlast_a_plugin_that_waits() {
    let gateway = Gateway::start();
    let code = "kong.ctx.shared.is_closed = kong.request.get_path() == '/closed'";
    gateway.plugin("", "pre-function", "true", json!({"access": [code]}));
    gateway.plugin("", "forward-auth", "true", json!({"url": gateway.backend.url()}));
    gateway.plugin("", "request-termination", "kong.ctx.shared.is_closed", json!({}));
    assert_eq!(gateway.statuses(["/closed", "/open", "/closed"], &[]), [503, 200, 503]);
}

#[test]
fn new_names_and_tags_apply_at_once() {
    let gateway = Gateway::start();
    gateway.route("other", &["/other"]);
    let condition =
        "default(!('open' in [route.name, service.name] || 'open' in route.tags || 'open' in service.tags), true)";
    gateway.plugin("", "key-auth", condition, json!({}));
    for (list, name, other_status) in [("/routes", "all", 401), ("/services", "app", 200)] {
        let entity = format!("{list}/{}", gateway.node.read(&format!("{list}/{name}"))["id"].as_str().unwrap());
        for opening in [json!({"name": "open"}), json!({"tags": ["open"]})] {
            gateway.change(&entity, opening);
            assert_eq!(gateway.statuses(["/", "/other"], &[]), [200, other_status]);
            gateway.change(&entity, json!({"name": name, "tags": []}));
            assert_eq!(gateway.statuses(["/", "/other"], &[]), [401; 2]);
        }
    }
}

#[test]
fn the_cache_keeps_apart_what_a_condition_has_told_apart() {
    let gateway = Gateway::start();
    gateway.plugin("", "proxy-cache", "http.headers.x_role != 'editor'", json!({"strategy": "memory"}));
    gateway.plugin(
        "",
        "request-transformer",
        "http.headers.x_role == 'guest'",
        json!({"remove": {"headers": ["X-Draft"]}}),
    );
    for status in [Some("Miss"), Some("Hit")] {
        for (role, status) in [("staff", status), ("guest", status), ("editor", None)] {
            let response = get(gateway.node.proxy, "/", &[("X-Role", role), ("X-Draft", "1")]);
            assert_eq!(response.header("x-cache-status"), status, "{role}");
            assert!(response.text().contains(role));
        }
    }
}

/// A node with the consumers of the random chains. Its route `all` leads to a service that returns the request's head.
pub struct Gateway {
    pub node: Node,
    http2: SocketAddr,
    pub backend: Backend,
}

impl Gateway {
    pub fn start() -> Self {
        Self::on(Node::new([("database", "embedded"), ("nginx_worker_processes", "1")]))
    }

    pub fn on(mut node: Node) -> Self {
        let fields = "Content-Type: text/plain\r\nCache-Control: public, max-age=600\r\n";
        let backend = Backend::answering(move |request| response(200, fields, &request.head));
        let http2 = free_address();
        node.change_setting("proxy_listen", &format!("{}, {http2} http2", node.proxy));
        let mut config = consumers();
        config["services"] = json!([{"name": "app", "url": backend.url()}]);
        node.import(&config.to_string());

        let gateway = Self { node: node.into_ready(), http2, backend };
        gateway.route("all", &["/"]);
        gateway
    }

    pub fn route(&self, name: &str, paths: &[&str]) {
        self.node.admin_ok("POST", "/services/app/routes", &json!({"name": name, "paths": paths, "strip_path": false}));
    }

    /// Adds an instance with the name of its plugin. `scope` is the path of an entity, or empty.
    pub fn plugin(&self, scope: &str, name: &str, condition: &str, config: Value) {
        let plugin = json!({"name": name, "instance_name": name, "condition": condition, "config": config});
        self.node.admin_ok("POST", &format!("{scope}/plugins"), &plugin);
    }

    fn change(&self, entity: &str, fields: Value) {
        self.node.admin_ok("PATCH", entity, &fields);
    }

    pub fn delete(&self, entity: &str) {
        assert_eq!(send(self.node.admin, "DELETE", entity, &[], "").status, 204);
    }

    /// Logs in, and returns the cookie.
    pub fn session(&self, login: (&str, &str)) -> String {
        get(self.node.proxy, "/", &[login]).header("set-cookie").unwrap().split(';').next().unwrap().to_owned()
    }

    fn statuses<const N: usize>(&self, targets: [&str; N], headers: &[(&str, &str)]) -> [u16; N] {
        targets.map(|target| get(self.node.proxy, target, headers).status)
    }
}

fn odd_path(random: &mut Random) -> String {
    let names = ["health", "health", "%68ealth", "HEALTH", "admin", "..", "..", ".", "%2e%2E", ".%2e", "..;a", ""];
    let separators = ["/", "/", "/", "//", "%2f", "%2F", "\\", "%5c", ";", ";a/"];
    let mut path = format!("/{}", random.pick(&names));
    for _ in 0..random.between(1, 4) {
        path += random.pick(&separators);
        path += random.pick(&names);
    }
    path
}

/// Returns the segments that services find in a path. Each may remove parameters, decode, and split at backslashes.
fn served_segments(received: &str) -> impl Iterator<Item = Vec<String>> {
    let habits: [fn(&str) -> String; 3] = [
        |path| Vec::from_iter(path.split('/').filter_map(|segment| segment.split(';').next())).join("/"),
        |path| percent_decode_str(path).decode_utf8_lossy().into_owned(),
        |path| path.replace('\\', "/"),
    ];
    let mut paths = vec![received.to_owned()];
    for habit in habits {
        paths.extend(Vec::from_iter(paths.iter().map(|path| habit(path))));
    }
    paths.into_iter().map(|path| {
        let mut segments = Vec::new();
        for segment in path.split('/') {
            match segment {
                "" | "." => {}
                ".." => drop(segments.pop()),
                name => segments.push(name.to_owned()),
            }
        }
        segments
    })
}
