//! A node that requires a token, its clients, and one entity of each kind for a team.

use std::cell::RefCell;
use std::io::{BufRead, BufReader};

use serde_json::{Value, json};

use crate::counterparts::clients::program::{authority, certificate};
use crate::harness::process::Node;
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

pub const ROOT: &str = "the-admin-token";

/// A client of the Admin API with a token.
pub struct TokenClient {
    client: RefCell<Client>,
    pub token: String,
    /// The value of `Tidegate-Rollout`.
    pub rollout: Option<&'static str>,
}

/// An entity of a team.
#[derive(Clone)]
pub struct Planted {
    /// The name of its placeholder in the paths of the OpenAPI description.
    pub placeholder: &'static str,
    pub collection: String,
    pub doc: Value,
}

pub fn guarded() -> Vec<(String, String)> {
    vec![("admin_token".to_owned(), ROOT.to_owned())]
}

pub fn guarded_node() -> Node {
    Node::started([("database", "embedded"), ("admin_token", ROOT), ("router_flavor", "expressions")])
}

impl TokenClient {
    pub fn of(node: &Node, token: &str) -> Self {
        Self { client: Client::new(node.admin, false).into(), token: token.to_owned(), rollout: None }
    }

    /// Creates a token, and returns its client.
    pub fn issue(&self, name: &str, role: &str, scope: Value) -> Self {
        let issued = self.expect(201, "POST /admin_tokens", &json!({"name": name, "role": role, "scope": scope}));
        Self { token: issued["token"].as_str().unwrap().to_owned(), ..self.in_rollout(None) }
    }

    pub fn in_rollout(&self, rollout: Option<&'static str>) -> Self {
        Self { client: Client::new(self.client.borrow().address, false).into(), token: self.token.clone(), rollout }
    }

    /// Sends a request such as `GET /services`, with `body` as JSON unless it is null.
    pub fn call(&self, line: &str, body: &Value) -> Response {
        let mut headers = vec![("Kong-Admin-Token", &*self.token), ("Content-Type", "application/json")];
        headers.extend(self.rollout.map(|name| ("Tidegate-Rollout", name)));
        self.send(line, &headers, &if body.is_null() { String::new() } else { body.to_string() })
    }

    #[track_caller]
    pub fn expect(&self, status: u16, line: &str, body: &Value) -> Value {
        let response = self.call(line, body);
        assert_eq!(response.status, status, "{line} {body}: {}", response.text());
        response.json().unwrap_or_default()
    }

    #[track_caller]
    pub fn read(&self, path: &str) -> Value {
        self.expect(200, &format!("GET {path}"), &Value::Null)
    }

    /// Asserts that a write gets status 403, and that its message has this part.
    #[track_caller]
    pub fn is_refused(&self, line: &str, body: &Value, part: &str) {
        let answer = self.expect(403, line, body);
        assert!(answer["message"].as_str().unwrap().contains(part), "{line} {body}: {answer}");
    }

    /// Creates or replaces the entities.
    #[track_caller]
    pub fn plant(&self, entities: &[Planted]) {
        let put = |it: &Planted| json!({"method": "PUT", "path": it.path(), "body": it.doc});
        // No rollout can have OAuth 2 tokens.
        let entities = entities.iter().filter(|it| self.rollout.is_none() || it.placeholder != "oauth2_token");
        let (targets, others): (Vec<_>, Vec<_>) = entities.partition(|it| it.placeholder == "target");
        self.expect(200, "POST /batch", &others.into_iter().map(put).collect());
        for target in targets {
            let status = self.call(&format!("POST {}", target.collection), &target.doc).status;
            assert!([201, 409].contains(&status), "{status}");
        }
    }

    /// Signs in to the console, and returns the cookie.
    pub fn sign_in(&self) -> String {
        let response = self.send("POST /console/sign-in", &[], &format!("token={}", self.token));
        response.header("set-cookie").unwrap().split(';').next().unwrap().to_owned()
    }

    pub fn visit(&self, cookie: &str, page: &str) -> Response {
        self.send(&format!("GET {page}"), &[("Cookie", cookie)], "")
    }

    /// Returns all pages of the console that links lead to from `pages`, with their addresses. Each is asked to show secrets.
    pub fn crawl(&self, mut pages: Vec<String>) -> Vec<(String, Response)> {
        let (cookie, link) = (self.sign_in(), regex::Regex::new(r#"href="(/console[\w/-]*)""#).unwrap());
        let mut visited: Vec<(String, Response)> = Vec::new();
        while let Some(page) = pages.pop() {
            if !visited.iter().any(|(other, _)| *other == page) {
                let response =
                    self.visit(&cookie, &format!("{page}{}secrets=shown", if page.contains('?') { '&' } else { '?' }));
                pages.extend(link.captures_iter(&response.text()).map(|found| found[1].to_owned()));
                visited.push((page, response));
            }
        }
        visited
    }

    fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        self.client.borrow_mut().call(method, target, headers, body)
    }
}

impl Planted {
    pub fn id(&self) -> &str {
        self.doc["id"].as_str().unwrap()
    }

    pub fn path(&self) -> String {
        format!("{}/{}", self.collection, self.id())
    }
}

/// Returns one entity of each kind that a team can have. Ids begin with the eight digits of `ids`, all names and tags with
/// `team`, and each secret has the text `hush`.
pub fn entities_of(team: &str, ids: &str) -> Vec<Planted> {
    let id = |number: usize| format!("{ids}-0000-4000-8000-{number:012}");
    let [service, route, consumer, upstream, cert, set, client] = [0, 1, 2, 3, 4, 5, 6].map(|at| json!({"id": id(at)}));
    let (name, secret) = (|word: &str| format!("{team}-{word}"), |word: &str| format!("{team}-hush-{word}"));
    let (host, (pem, key)) = (format!("{team}.test"), certificate(team));
    let checks =
        json!({"active": {"headers": {"Authorization": [secret("probe")]}}, "passive": {"unhealthy": {"timeouts": 9}}});
    let limit = json!({"minute": 5, "redis_password": secret("redis")});
    let targets = format!("/upstreams/{}/targets", id(3));
    let entities = [
        ("service", "/services", json!({"name": name("service"), "url": "http://127.0.0.1:9"})),
        (
            "route",
            "/routes",
            json!({"name": name("route"), "service": service, "hosts": [host], "paths": [format!("/{team}")]}),
        ),
        ("consumer", "/consumers", json!({"username": name("consumer"), "custom_id": name("custom")})),
        ("upstream", "/upstreams", json!({"name": name("upstream"), "healthchecks": checks})),
        ("certificate", "/certificates", json!({"cert": pem, "key": key})),
        ("key_set", "/key-sets", json!({"name": name("set")})),
        (
            "oauth2_credential",
            "/oauth2",
            json!({"name": name("app"), "consumer": consumer, "client_id": name("client"), "client_secret": secret("client")}),
        ),
        (
            "plugin",
            "/plugins",
            json!({"name": "rate-limiting", "instance_name": name("limit"), "route": route, "service": service, "consumer": consumer, "config": limit}),
        ),
        ("target", targets.as_str(), json!({"target": "127.0.0.1:9", "upstream": upstream})),
        ("sni", "/snis", json!({"name": host, "certificate": cert})),
        ("ca_certificate", "/ca_certificates", json!({"cert": authority(team)})),
        ("key", "/keys", json!({"name": name("key"), "kid": name("kid"), "set": set, "pem": {"private_key": key}})),
        ("consumer_group", "/consumer_groups", json!({"name": name("group")})),
        ("acl", "/acls", json!({"group": name("acl"), "consumer": consumer})),
        ("keyauth_credential", "/key-auths", json!({"key": secret("key"), "consumer": consumer})),
        (
            "basicauth_credential",
            "/basic-auths",
            json!({"username": name("basic"), "password": secret("password"), "consumer": consumer}),
        ),
        (
            "hmacauth_credential",
            "/hmac-auths",
            json!({"username": name("hmac"), "secret": secret("hmac"), "consumer": consumer}),
        ),
        ("jwt_secret", "/jwts", json!({"key": name("issuer"), "secret": secret("jwt"), "consumer": consumer})),
        (
            "mtls_auth_credential",
            "/mtls-auths",
            json!({"subject_name": name("subject"), "ca_certificate": {"id": id(10)}, "consumer": consumer}),
        ),
        (
            "oauth2_token",
            "/oauth2_tokens",
            json!({"credential": client, "service": service, "expires_in": 9_000, "access_token": secret("access")}),
        ),
    ];
    let planted = |(number, (placeholder, collection, mut doc)): (usize, (&'static str, &str, Value))| {
        doc["id"] = id(number).into();
        if placeholder != "oauth2_token" {
            doc["tags"] = json!([team]);
        }
        Planted { placeholder, collection: collection.to_owned(), doc }
    };
    entities.into_iter().enumerate().map(planted).collect()
}

/// Returns the method, the path and the description of each operation of the Admin API.
pub fn operations(client: &TokenClient) -> Vec<(String, String, Value)> {
    let description = client.read("/openapi.json");
    let paths = description["paths"].as_object().unwrap().iter();
    let of_path = |(path, item): (&String, &Value)| {
        let methods = item.as_object().unwrap().iter().filter(|(method, _)| *method != "parameters");
        Vec::from_iter(methods.map(|(method, operation)| (method.to_uppercase(), path.clone(), operation.clone())))
    };
    paths.flat_map(of_path).collect()
}

/// Returns a path with each combination of the keys that `keys` returns for its placeholders.
pub fn filled(path: &str, keys: &dyn Fn(&str) -> Vec<String>) -> Vec<String> {
    let Some((before, rest)) = path.split_once('{') else { return vec![path.to_owned()] };
    let (placeholder, rest) = rest.split_once('}').unwrap();
    let rests = filled(rest, keys);
    keys(placeholder).iter().flat_map(|key| rests.iter().map(move |rest| format!("{before}{key}{rest}"))).collect()
}

/// Returns the lines of a stream after its head.
pub fn open_stream(node: &Node, path: &str, (name, value): (&str, &str)) -> impl Iterator<Item = String> + use<> {
    let stream =
        requests::begin(node.admin, format!("GET {path} HTTP/1.1\r\nHost: {}\r\n{name}: {value}\r\n\r\n", node.admin));
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK", "{path}");
    lines.find(String::is_empty);
    lines
}
