//! A service reads the credentials, headers and subjects that plugins have judged, and nothing that they have removed.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::scenario::client::{Client, Response};

const LIMIT: Duration = Duration::from_secs(30);
const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const JSON: &str = "Content-Type: application/json";
const BASIC: &str = "Authorization: Basic YXBwOnNlY3JldA==";

/// A node whose service responds with the request, and with two trailers. The consumer `app` has a credential of each
/// kind, and the consumer `guest` has none.
struct Gateway {
    node: Node,
    service: Backend,
    routes: AtomicUsize,
}

/// A route of a `Gateway`.
struct TestRoute<'g> {
    node: &'g Node,
    path: String,
}

impl Gateway {
    fn start() -> Self {
        let service = Backend::answering(|request| {
            let text = format!("{}\r\n{}", request.head, request.text());
            let start = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked";
            format!("{start}\r\n\r\n{:x}\r\n{text}\r\n0\r\nX-Cost: 7\r\nX-Sum: 8\r\n\r\n", text.len())
        });
        let node = Node::started([("database", "embedded")]);
        let post = |path: &str, body: Value| node.admin_ok("POST", path, &body);
        post("/services", json!({"name": "s", "url": service.url()}));
        post("/consumers", json!({"username": "app"}));
        post("/consumers", json!({"username": "guest"}));
        post("/consumers/app/key-auth", json!({"key": "valid"}));
        post("/consumers/app/basic-auth", json!({"username": "app", "password": "secret"}));
        post("/consumers/app/hmac-auth", json!({"username": "app", "secret": "secret"}));
        post("/consumers/app/jwt", json!({"key": "app", "secret": "secret"}));
        let client = post("/consumers/app/oauth2", json!({"name": "app"}));
        post("/oauth2_tokens", json!({"credential": {"id": client["id"]}, "access_token": "valid", "expires_in": 0}));
        Self { node, service, routes: AtomicUsize::new(0) }
    }

    /// Adds a route. `plugins`: the config of each plugin by its name.
    fn route(&self, plugins: Value) -> TestRoute<'_> {
        let name = format!("r{}-", self.routes.fetch_add(1, Ordering::Relaxed));
        let path = format!("/{name}");
        self.node.admin_ok("POST", "/services/s/routes", &json!({"name": name, "paths": [path]}));
        for (plugin, config) in plugins.as_object().unwrap() {
            self.node.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
        }
        TestRoute { node: &self.node, path }
    }
}

impl TestRoute<'_> {
    /// Sends a `POST`. `rest` follows the route's path in the target.
    fn send(&self, rest: &str, lines: &[&str], body: &str) -> Response {
        let lines: String = lines.iter().flat_map(|line| [*line, "\r\n"]).collect();
        self.raw(&format!(
            "POST {}{rest} HTTP/1.1\r\nHost: h\r\n{lines}Content-Length: {}\r\n\r\n{body}",
            self.path,
            body.len()
        ))
    }

    fn raw(&self, request: &str) -> Response {
        Client::new(self.node.proxy, false).raw(request, LIMIT).unwrap()
    }

    /// Checks that the service receives the request without the text `absent`. Returns what it has received.
    #[track_caller]
    fn forwards_without(&self, absent: &str, rest: &str, lines: &[&str], body: &str) -> String {
        let response = self.send(rest, lines, body);
        assert!(response.status == 200 && !response.text().contains(absent), "{lines:?}: {}", response.text());
        response.text()
    }

    #[track_caller]
    fn responds(&self, status: u16, rest: &str, lines: &[&str], body: &str) {
        let response = self.send(rest, lines, body);
        assert_eq!(response.status, status, "{rest} {lines:?}: {}", response.text());
    }
}

fn sign(text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), text.as_bytes())
}

/// Returns the header with the signature of these header lines.
fn signature(lines: &[&str]) -> String {
    let names = lines.iter().map(|line| line.split(':').next().unwrap()).collect::<Vec<_>>().join(" ");
    let signature = BASE64_STANDARD.encode(sign(&lines.join("\n")));
    format!(
        r#"Authorization: hmac username="app", algorithm="hmac-sha256", headers="{names}", signature="{signature}""#
    )
}

fn date(name: &str, age_s: u64) -> String {
    format!("{name}: {}", httpdate::fmt_http_date(SystemTime::now() - Duration::from_secs(age_s)))
}

fn token() -> String {
    let parts = [json!({"alg": "HS256"}), json!({"iss": "app"})];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(sign(&signed)))
}

fn oauth2(hide_credentials: bool) -> Value {
    json!({"enable_client_credentials": true, "global_credentials": true, "hide_credentials": hide_credentials})
}

#[test]
fn no_second_key_or_login_passes_beside_a_valid_one() {
    let gateway = Gateway::start();
    let key = gateway.route(json!({"key-auth": {"key_names": ["x-key"], "key_in_body": true}}));
    let deep = format!(r#"{{"a":{}{},"x-key":"forged"}}"#, "[".repeat(300), "]".repeat(300));
    key.responds(401, "?x-key=forged", &["X-Key: valid"], "");
    key.responds(401, "", &["X-Key: valid", "X_Key: forged"], "");
    key.responds(401, "?x-key=valid", &[FORM], "x-key=forged");
    key.responds(401, "", &["X-Key: valid", JSON], &deep);
    key.responds(401, "", &[JSON], r#"{"x-key":"forged","x-key":"valid"}"#);
    key.responds(200, "?x-key=valid", &["X-Key: valid", JSON], &deep.replace("forged", "valid"));

    let basic = gateway.route(json!({"basic-auth": {}}));
    assert!(basic.forwards_without("forged", "", &[BASIC, "Authorization: Basic forged"], "").contains("YXBw"));
    basic.responds(401, "", &[&format!("{BASIC}, Basic forged")], "");
}

#[test]
fn no_second_access_token_passes_beside_a_valid_one() {
    let gateway = Gateway::start();
    let (route, bearer) = (gateway.route(json!({"oauth2": oauth2(false)})), "Authorization: Bearer valid");
    route.responds(400, "?access_token=forged", &[bearer], "");
    route.responds(400, "", &[bearer, FORM], "access_token=forged");
    route.responds(400, "?access_token=forged", &[FORM], "access_token=valid");
    route.responds(200, "?access_token=valid", &[bearer, JSON], r#"{"access_token":"of another service"}"#);
    route.forwards_without("forged", "", &[bearer, "Authorization: Bearer forged"], "");
}

#[test]
fn a_json_web_token_has_one_spelling_and_no_unchecked_companion() {
    let gateway = Gateway::start();
    let route =
        gateway.route(json!({"jwt": {"cookie_names": ["token"], "header_names": ["authorization", "x-token"]}}));
    let (token, forged) = (token(), "e30.eyJzdWIiOiJyb290In0.forged");
    let (bearer, query) = (format!("Authorization: Bearer {token}"), format!("?jwt={token}"));
    route.responds(401, "", &[&bearer, &format!("Authorization: Bearer {forged}")], "");
    route.responds(401, "", &[&bearer, &format!("X_Token: Bearer {forged}")], "");
    for scheme in ["", "Token ", "x Bearer "] {
        route.responds(401, &query, &[&format!("Authorization: {scheme}{forged}")], "");
    }
    route.responds(200, &query, &[BASIC], "");
    let cookies = format!("Cookie: TOKEN={token}; a=1; token={forged}");
    assert!(route.forwards_without("forged", "", &[&cookies], "").contains(&format!("TOKEN={token}; a=1\r\n")));

    route.responds(200, "", &[&format!("{bearer}=")], "");
    let (start, last) = bearer.split_at(bearer.len() - 1);
    let with_unused_bit = format!("{start}{}", char::from(last.as_bytes()[0] + 1));
    for respelled in [format!("{bearer}=x"), format!("{bearer}==="), with_unused_bit] {
        route.responds(401, "", &[&respelled], "");
    }
}

#[test]
fn a_signature_holds_for_the_headers_that_the_service_reads() {
    let gateway = Gateway::start();
    let route = gateway.route(json!({"hmac-auth": {}}));
    let (now, old) = (date("date", 0), date("date", 3_600));
    let signed = signature(&[&now, "x-to: ann"]);
    for extra in ["X-To: forged", "X_To: forged", "Connection: X-To", "Authorization: forged"] {
        assert!(route.forwards_without("forged", "", &[&signed, &now, "x-to: ann", extra], "").contains("x-to: ann"));
    }
    route.responds(401, "", &[&signature(&[&now, "x-to:"]), &now, "X_To: forged"], "");
    route.responds(401, "", &[&signature(&[&old]), &old, &date("x-date", 0)], "");
    for (host, status) in [("h", 200), ("other", 401)] {
        let lines = format!("Host: h\r\n{now}\r\n{}", signature(&[&now, "host: h"]));
        assert_eq!(route.raw(&format!("GET http://{host}{} HTTP/1.1\r\n{lines}\r\n\r\n", route.path)).status, status);
    }

    let webhooks = gateway.route(json!({"standard-webhooks": {"secret_v1": "secret"}}));
    let now_s = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let signed = format!("Webhook-Signature: v1,{}", BASE64_STANDARD.encode(sign(&format!("m1.{now_s}.x"))));
    let time = format!("Webhook-Timestamp: {now_s}");
    webhooks.forwards_without("forged", "", &[&signed, &time, "Webhook-Id: m1", "Webhook-Id: forged"], "x");
}

#[test]
fn hidden_credentials_stay_hidden_when_they_are_not_used() {
    let gateway = Gateway::start();
    let config = json!({"key_names": ["x-key", "token"], "hide_credentials": true, "run_on_preflight": false});
    let key = gateway.route(json!({"key-auth": config}));
    key.forwards_without("valid", "?token=valid", &["X-Key: valid", "X_Key: valid"], "");
    assert!(key.forwards_without("valid", "?token=other", &["X-Key: valid"], "").contains("token=other"));
    let preflight = key.raw(&format!("OPTIONS {}?token=valid&a=1 HTTP/1.1\r\nHost: h\r\n\r\n", key.path));
    assert!(preflight.text().starts_with("OPTIONS /?a=1 "), "{}", preflight.text());
    gateway.route(json!({"oauth2": oauth2(true)})).forwards_without(
        "valid",
        "?access_token=valid",
        &["Authorization: Bearer valid"],
        "",
    );

    let hiding = json!({"anonymous": "guest", "hide_credentials": true});
    let mut any = json!({"jwt": {"anonymous": "guest"}, "oauth2": oauth2(true), "key-auth": hiding, "basic-auth": hiding, "hmac-auth": hiding});
    any["oauth2"]["anonymous"] = "guest".into();
    let (any, query) = (gateway.route(any), format!("?jwt={}", token()));
    any.forwards_without("valid", &query, &["apikey: valid", "Authorization: Bearer valid"], "");
    any.forwards_without("Basic", &query, &[BASIC], "");
    any.forwards_without("hmac", &query, &[&signature(&["x-to:"])], "");
    assert!(any.send("", &[&format!("Authorization: Bearer {}", token())], "").text().contains("Bearer"));
}

#[test]
fn another_spelling_escapes_no_change_and_no_trigger() {
    let gateway = Gateway::start();
    let changes = json!({"remove": {"headers": ["X-Role"], "querystring": ["role"], "body": ["role"]},
        "rename": {"headers": ["X-Old:X-New"]}, "replace": {"headers": ["X-Tier:free"]}, "add": {"headers": ["X-Via:gate"]}});
    let route = gateway.route(json!({"request-transformer": changes}));
    let received = route.forwards_without(
        "forged",
        "?role[]=forged",
        &["X_Role: forged", "X_Tier: forged", "X_Via: forged", "X_Old: 1"],
        "role=forged",
    );
    assert!(["X-Tier: free", "X-Via: gate", "X-New: 1"].iter().all(|line| received.contains(line)), "{received}");
    assert!(!received.contains("X_Old"), "{received}");
    assert!(route.forwards_without("forged", "", &["X-Via: forged", "Connection: X-Via"], "").contains("X-Via: gate"));
    gateway.route(json!({"request-termination": {"trigger": "x-debug"}})).responds(503, "", &["X_Debug: 1"], "");
    gateway.route(json!({"bot-detection": {"deny": ["crawler"]}})).responds(403, "", &["User_Agent: crawler"], "");
}

#[test]
fn the_service_serves_the_subject_that_was_counted() {
    let gateway = Gateway::start();
    let by_header = json!({"limit_by": "header", "header_name": "X-Tenant", "year": 2});
    let advanced = json!({"identifier": "header", "header_name": "X-Tenant", "limit": [2], "window_size": [86_400]});
    let in_progress = json!({"limit_by": "header", "header_name": "X-Tenant", "limit": 9});
    let routes = [
        json!({"rate-limiting": by_header}),
        json!({"rate-limiting-advanced": advanced}),
        json!({"concurrency-limiting": in_progress}),
    ];
    let routes = routes.map(|plugins| gateway.route(plugins));
    for route in &routes {
        route.forwards_without("spent", "", &["X-Tenant: fresh", "X-Tenant: spent"], "");
        route.forwards_without("spent", "", &["X_Tenant: spent", "X-Tenant: fresh"], "");
    }
    routes[0].responds(429, "", &["X_Tenant: fresh"], "");

    let by_path = gateway.route(json!({"rate-limiting": {"limit_by": "path", "path": "/r3-/a/login", "year": 1}}));
    by_path.responds(200, "/a/login", &[], "");
    for rest in ["/a%2Flogin", "/a/login;x"] {
        by_path.responds(429, rest, &[], "");
    }
}

#[test]
fn a_chunked_body_is_measured_before_a_function_gets_it() {
    let gateway = Gateway::start();
    let function = json!({"aws_key": "k", "aws_secret": "s", "aws_region": "eu-west-1", "function_name": "f",
        "host": "127.0.0.1", "port": gateway.service.address.port(), "disable_https": true});
    let size = json!({"allowed_payload_size": 4, "size_unit": "bytes"});
    let route = gateway.route(json!({"request-size-limiting": size, "aws-lambda": function}));
    for (body, status) in [("1234", 200), ("12345", 413)] {
        let head = format!("POST {} HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked", route.path);
        assert_eq!(route.raw(&format!("{head}\r\n\r\n{}\r\n{body}\r\n0\r\n\r\n", body.len())).status, status);
    }
}

#[test]
fn a_removed_response_header_does_not_leave_as_a_trailer() {
    let gateway = Gateway::start();
    let route = gateway.route(json!({"response-transformer": {"remove": {"headers": ["X-Cost"]}}}));
    let (mut stream, mut response) = (TcpStream::connect(gateway.node.proxy).unwrap(), String::new());
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    write!(stream, "GET {} HTTP/1.1\r\nHost: h\r\nTE: trailers\r\nConnection: close\r\n\r\n", route.path).unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.to_lowercase().ends_with("\r\n0\r\nx-sum: 8\r\n\r\n"), "{response}");
}
