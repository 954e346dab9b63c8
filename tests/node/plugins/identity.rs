//! No client can pass for another user: neither by identity headers, nor by a response that `proxy-cache` has stored.

use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::scenario::client::{Client, Response};

const IDENTITY_HEADERS: [&str; 9] = [
    "X-Consumer-ID",
    "X-Consumer-Custom-ID",
    "X-Consumer-Username",
    "X-Consumer-Groups",
    "X-Credential-Identifier",
    "X-Anonymous-Consumer",
    "X-Authenticated-Groups",
    "X-Authenticated-Scope",
    "X-Authenticated-UserId",
];

type Headers = Vec<(String, String)>;

/// A node whose service responds with the head of the request. The consumer `app` has a credential of each kind, and
/// OAuth 2 tokens for the users `ann` and `bob`. The consumer `guest` has none.
struct Gateway(Node);

impl Gateway {
    fn start() -> Self {
        let backend = Backend::answering(|request| {
            response(200, "Content-Type: text/plain\r\nCache-Control: max-age=600\r\n", &request.head)
        });
        let node = Node::started([("database", "embedded")]);
        let post = |path: &str, body: Value| node.admin_ok("POST", path, &body);
        post("/services", json!({"name": "s", "url": backend.url()}));
        post("/consumers", json!({"username": "app"}));
        post("/consumers", json!({"username": "guest"}));
        post("/consumers/app/key-auth", json!({"key": "key"}));
        post("/consumers/app/basic-auth", json!({"username": "app", "password": "secret"}));
        post("/consumers/app/hmac-auth", json!({"username": "app", "secret": "secret"}));
        post("/consumers/app/jwt", json!({"key": "app", "secret": "secret"}));
        let client = post("/consumers/app/oauth2", json!({"name": "app"}));
        for user in ["ann", "bob"] {
            let credential = json!({"id": client["id"]});
            post("/oauth2_tokens", json!({"credential": credential, "access_token": user, "expires_in": 0}));
        }
        Self(node)
    }

    /// Adds the route `/NAME`. `plugins`: the config of each plugin by its name.
    fn route(&self, name: &str, plugins: &Value) {
        self.0.admin_ok("POST", "/services/s/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        for (plugin, config) in plugins.as_object().unwrap() {
            self.0.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
        }
    }

    fn send(&self, method: &str, target: &str, headers: &[(String, String)]) -> Response {
        let response =
            Client::new(self.0.proxy, false).request(method, target, headers, b"", Duration::from_secs(30)).unwrap();
        assert_eq!(response.status, 200, "{method} {target}: {}", response.text());
        response
    }

    /// Logs in with the API key, and returns the header with the cookie of the session.
    fn session(&self, target: &str) -> Headers {
        let response = self.send("GET", target, &header("apikey", "key"));
        header("Cookie", response.header("set-cookie").unwrap().split(';').next().unwrap())
    }
}

fn header(name: &str, value: &str) -> Headers {
    vec![(name.to_owned(), value.to_owned())]
}

fn sign(text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), text.as_bytes())
}

fn token(user: &str) -> String {
    let parts = [json!({"alg": "HS256"}), json!({"iss": "app", "sub": user})];
    let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(sign(&signed)))
}

/// Returns the headers of a request that was signed this many seconds ago.
fn signature(age_s: u64) -> Headers {
    let date = httpdate::fmt_http_date(SystemTime::now() - Duration::from_secs(age_s));
    let signature = BASE64_STANDARD.encode(sign(&format!("date: {date}")));
    let value = format!(r#"hmac username="app", algorithm="hmac-sha256", headers="date", signature="{signature}""#);
    [header("Date", &date), header("Authorization", &value)].concat()
}

fn oauth2() -> Value {
    json!({"enable_client_credentials": true, "global_credentials": true, "hide_credentials": true})
}

#[test]
fn identity_headers_of_clients_do_not_reach_the_service() {
    let gateway = Gateway::start();
    let session =
        json!({"session": {"secret": "s", "request_headers": ["subject"]}, "key-auth": {"anonymous": "guest"}});
    gateway.route("login", &session);
    let bearer = |token: &str| header("Authorization", &format!("Bearer {token}"));
    let mut cases = vec![
        ("GET", json!({"key-auth": {}}), header("apikey", "key")),
        ("GET", json!({"key-auth": {"anonymous": "guest"}}), vec![]),
        ("OPTIONS", json!({"key-auth": {"run_on_preflight": false}}), vec![]),
        ("GET", json!({"basic-auth": {}}), header("Authorization", "Basic YXBwOnNlY3JldA==")),
        ("GET", json!({"hmac-auth": {}}), signature(0)),
        ("GET", json!({"jwt": {}}), bearer(&token("ann"))),
        ("OPTIONS", json!({"jwt": {"run_on_preflight": false}}), vec![]),
        ("GET", json!({"oauth2": oauth2()}), bearer("ann")),
        ("GET", json!({"jwt": {"anonymous": "guest"}, "key-auth": {"anonymous": "guest"}}), header("apikey", "key")),
        ("GET", session.clone(), gateway.session("/login")),
        ("GET", session.clone(), header("Session-Subject", "forged")),
        ("GET", json!({"session": session["session"]}), header("Session_Subject", "forged")),
    ];
    if cfg!(feature = "lua") {
        let code = "kong.client.authenticate(kong.client.load_consumer('app', true), nil)";
        cases.push(("GET", json!({"pre-function": {"access": [code]}}), vec![]));
        let code = "kong.ctx.shared.authenticated_groups = {'staff'}";
        cases.push(("GET", json!({"pre-function": {"access": [code]}, "acl": {"allow": ["staff"]}}), vec![]));
    }
    let spellings = IDENTITY_HEADERS.iter().flat_map(|name| [(*name).to_owned(), name.replace('-', "_")]);
    let forged: Headers = spellings.map(|name| (name, "forged".to_owned())).collect();
    for (number, (method, plugins, credentials)) in cases.iter().enumerate() {
        gateway.route(&format!("case{number}-"), plugins);
        for padding in [0, 100] {
            let padding = (0..padding).flat_map(|number| header(&format!("P{number}"), "1")).collect();
            let headers = [credentials.clone(), padding, forged.clone()].concat();
            let head = gateway.send(method, &format!("/case{number}-"), &headers).text();
            assert!(head.starts_with(method) && !head.contains("forged"), "{plugins}:\n{head}");
            assert!(
                !head.to_lowercase().contains("x-anonymous-consumer") || head.contains("guest"),
                "{plugins}:\n{head}"
            );
        }
    }
}

#[test]
fn a_stored_response_reaches_only_its_user() {
    let gateway = Gateway::start();
    let cache = json!({"strategy": "memory", "cache_control": true, "vary_query_params": ["page"]});
    let route = |name: &str, mut plugins: Value| {
        plugins["proxy-cache"] = cache.clone();
        gateway.route(name, &plugins);
    };
    // `request` returns the query and the headers with which a user is identified.
    let check = |name: &str, plugins: Value, request: &dyn Fn(&str) -> (String, Headers)| {
        route(name, plugins);
        let [ann, bob] = ["ann", "bob"].map(request);
        let statuses = [&ann, &bob, &ann, &bob].map(|(query, headers)| {
            let response = gateway.send("GET", &format!("/{name}?{query}"), headers);
            response.header("x-cache-status").unwrap().to_owned()
        });
        assert_eq!(statuses, ["Miss", "Miss", "Hit", "Hit"], "{name}");
    };
    let bearer = |name: &str, token: &str| (String::new(), header(name, &format!("Bearer {token}")));
    let with_key = |user: &str| ("apikey=key".to_owned(), bearer("Authorization", user).1);
    check("consumer", json!({"key-auth": {}}), &with_key);
    let only_ann = |user: &str| if user == "ann" { bearer("Authorization", user) } else { Default::default() };
    check("anonymous", json!({"key-auth": {"anonymous": "guest"}}), &only_ann);
    check("hidden", json!({"basic-auth": {"anonymous": "guest", "hide_credentials": true}}), &only_ann);
    check("cookie", json!({}), &|user| (String::new(), header("Cookie", &format!("sid={user}"))));
    check("service-key", json!({}), &|user| (String::new(), header("X-Api-Key", user)));
    check("jwt-bearer", json!({"jwt": {}}), &|user| bearer("Authorization", &token(user)));
    check("jwt-header", json!({"jwt": {"header_names": ["x-token"]}}), &|user| bearer("X-Token", &token(user)));
    check("jwt-query", json!({"jwt": {}}), &|user| (format!("jwt={}", token(user)), vec![]));
    check("oauth2-query", json!({"oauth2": oauth2()}), &|user| (format!("access_token={user}"), vec![]));
    let session = json!({"session": {"secret": "s"}, "key-auth": {"anonymous": "guest"}});
    gateway.route("login", &session);
    check("session", session, &|_| (String::new(), gateway.session("/login")));

    route("signed", json!({"hmac-auth": {}}));
    let responses = [0, 100].map(|age_s| gateway.send("GET", "/signed", &signature(age_s)));
    assert_eq!(responses[1].header("x-cache-status"), Some("Hit"), "a signature does not separate responses");
}

#[test]
#[cfg(feature = "lua")]
fn a_session_keeps_the_groups_of_its_login() {
    let gateway = Gateway::start();
    let login = "if kong.request.get_header('apikey') then ngx.ctx.authenticated_groups = {'staff', 'eu'} end";
    let report = "kong.service.request.set_header('Seen-By-Lua', table.concat(ngx.ctx.authenticated_groups, '+'))";
    for (route, list) in [("allowing", "allow"), ("denying", "deny")] {
        let plugins = json!({
            "pre-function": {"access": [login]},
            "session": {"secret": "secret"},
            "key-auth": {"anonymous": "guest"},
            "acl": {list: ["staff"], "always_use_authenticated_groups": true},
            "post-function": {"access": [report]},
        });
        gateway.route(route, &plugins);
    }

    let first = gateway.send("GET", "/allowing", &header("apikey", "key"));
    let cookie = header("Cookie", first.header("set-cookie").unwrap().split(';').next().unwrap());
    let head = gateway.send("GET", "/allowing", &cookie).text().to_lowercase();
    assert!(head.contains("x-authenticated-groups: eu, staff") && head.contains("seen-by-lua: eu+staff"), "{head}");
    let denied =
        Client::new(gateway.0.proxy, false).request("GET", "/denying", &cookie, b"", Duration::from_secs(30)).unwrap();
    assert_eq!(denied.status, 403);
}
