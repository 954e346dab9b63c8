//! `GET /debug/match` must agree with the proxy: random configurations and requests get the explained route, plugin and
//! target.

use std::time::Duration;

use form_urlencoded::Serializer;
use proptest::option;
use proptest::prelude::{Strategy, any};
use proptest::sample::{select, subsequence};
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value, json};
use tidegate_core::testing::search::Seeds;
use uuid::Uuid;

use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::scenario::client::{Client, Response};

/// Default number of random configurations. Each is generated from one seed.
const CONFIGURATIONS: u64 = 10;
/// Number of requests for each configuration.
const REQUESTS: usize = 250;
const TIMEOUT: Duration = Duration::from_secs(30);
const SERVICES: usize = 2;
const KEY: &str = "secret of a";
const HOSTS: [&str; 4] = ["a.test", "b.a.test", "*.a.test", "other.test"];
const PATHS: [&str; 6] = ["/", "/a", "/a/b", "~/a/\\d+$", "~/(a|b)", "/b"];

/// The parts that determine what happens to a request.
#[derive(Debug)]
struct SentRequest {
    method: &'static str,
    host: &'static str,
    path: &'static str,
    version: Option<&'static str>,
    has_key: bool,
    hash: u16,
}

/// Starts a backend whose responses have its port in the header `X-Target`.
fn start_target() -> Backend {
    Backend::answering(|request| response(200, &format!("X-Target: {}\r\n", request.server.port()), ""))
}

fn id(kind: u128, number: usize) -> String {
    Uuid::from_u128((kind << 64) | (number as u128 + 1)).to_string()
}

fn routes() -> impl Strategy<Value = Vec<Value>> {
    let hosts = option::of(select(HOSTS.as_slice()));
    let methods = option::of(select(["GET", "POST"].as_slice()));
    let version = option::of(select(["1", "2"].as_slice()));
    let route = (select(PATHS.as_slice()), hosts, methods, version, 0..3, any::<bool>(), 0..SERVICES);
    let route = route.prop_map(|(path, host, method, version, priority, strip_path, service)| {
        json!({
            "paths": [path], "hosts": host.map(|host| [host]), "methods": method.map(|method| [method]),
            "headers": version.map(|version| json!({ "x-version": [version] })),
            "regex_priority": priority, "strip_path": strip_path, "service": id(1, service),
        })
    });
    proptest::collection::vec(route, 1..12).prop_map(|mut routes| {
        for (number, route) in routes.iter_mut().enumerate() {
            route["id"] = id(2, number).into();
        }
        routes
    })
}

/// Returns a configuration in which each instance of `response-transformer` adds its own id to the response.
fn configurations(ports: Vec<u16>) -> impl Strategy<Value = Value> {
    let scopes = [
        json!({}),
        json!({ "service": id(1, 0) }),
        json!({ "route": id(2, 0) }),
        json!({ "consumer": id(3, 0) }),
        json!({ "service": id(1, 1), "consumer": id(3, 0) }),
        json!({ "route": id(2, 0), "consumer": id(3, 1) }),
    ];
    let scopes = subsequence(scopes.to_vec(), 0..=scopes.len());
    (routes(), scopes, subsequence(ports.clone(), 1..=ports.len())).prop_map(|(routes, scopes, ports)| {
        let transformer = |(number, mut plugin): (usize, Value)| {
            plugin["id"] = id(4, number).into();
            plugin["name"] = "response-transformer".into();
            plugin["config"] = json!({ "add": { "headers": [format!("X-Plugin:{}", id(4, number))] } });
            plugin
        };
        let mut plugins: Vec<_> = scopes.into_iter().enumerate().map(transformer).collect();
        plugins.push(json!({ "name": "key-auth", "config": { "anonymous": id(3, 1) } }));
        let targets: Vec<_> = ports.iter().map(|port| json!({ "target": format!("127.0.0.1:{port}") })).collect();
        let service = |number| json!({ "id": id(1, number), "name": format!("s{number}"), "host": "targets" });
        json!({
            "_format_version": "3.0",
            "consumers": [
                { "id": id(3, 0), "username": "a", "keyauth_credentials": [{ "key": KEY }] },
                { "id": id(3, 1), "username": "anonymous" },
            ],
            "upstreams": [{
                "name": "targets", "algorithm": "consistent-hashing", "hash_on": "header", "hash_on_header": "x-hash",
                "targets": targets,
            }],
            "services": (0..SERVICES).map(service).collect::<Vec<_>>(),
            "routes": routes,
            "plugins": plugins,
        })
    })
}

fn requests() -> impl Strategy<Value = SentRequest> {
    let parts = (
        select(["GET", "POST", "PUT"].as_slice()),
        select(["a.test", "b.a.test", "c.test"].as_slice()),
        select(["/", "/a", "/a/b/c", "/a/17", "/b/../a/%62", "/c"].as_slice()),
        option::of(select(["1", "2", "3"].as_slice())),
        any::<bool>(),
        any::<u16>(),
    );
    parts.prop_map(|(method, host, path, version, has_key, hash)| SentRequest {
        method,
        host,
        path,
        version,
        has_key,
        hash,
    })
}

impl SentRequest {
    fn headers(&self) -> Vec<(String, String)> {
        let mut headers = vec![("x-hash".to_owned(), self.hash.to_string())];
        headers.extend(self.version.map(|version| ("x-version".to_owned(), version.to_owned())));
        headers
    }

    fn send(&self, proxy: &mut Client) -> Response {
        let mut headers = self.headers();
        headers.extend([("host".to_owned(), self.host.to_owned()), ("kong-debug".to_owned(), "1".to_owned())]);
        headers.extend(self.has_key.then(|| ("apikey".to_owned(), KEY.to_owned())));
        proxy.request(self.method, self.path, &headers, b"", TIMEOUT).unwrap_or_else(|error| panic!("{error:?}"))
    }

    fn explain(&self, admin: &mut Client) -> Value {
        let mut arguments = Serializer::new(String::new());
        arguments.append_pair("method", self.method);
        arguments.append_pair("url", &format!("http://{}{}", self.host, self.path));
        arguments.append_pair("consumer", if self.has_key { "a" } else { "anonymous" });
        for (name, value) in self.headers() {
            arguments.append_pair("header", &format!("{name}: {value}"));
        }
        let target = format!("/debug/match?{}", arguments.finish());
        let response = admin.call("GET", &target, &[], "");
        assert_eq!(response.status, 200, "{}", response.text());
        response.json().unwrap()
    }
}

pub(super) fn runner_with(seed: u64) -> TestRunner {
    let random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(4));
    TestRunner::new_with_rng(Config::default(), random)
}

#[test]
fn explanations_of_random_requests_agree_with_the_proxy() {
    let targets: Vec<_> = (0..4).map(|_| start_target()).collect();
    let ports = targets.iter().map(|target| target.address.port()).collect();
    // Without any entity, the node would not become ready.
    let initial = json!({ "_format_version": "3.0", "services": [{ "host": "a.test" }] }).to_string();
    let settings = [("database", "off"), ("allow_debug_header", "on"), ("declarative_config_string", &initial)];
    let node = Node::started(settings);
    let (mut admin, mut proxy) = (Client::new(node.admin, false), Client::new(node.proxy, false));
    let (configurations, requests) = (configurations(ports), requests());
    let (mut sent, mut forwarded, mut transformed) = (0, 0, 0);
    let mut seeds = Seeds::search(0..CONFIGURATIONS);
    for seed in &mut seeds {
        let mut runner = runner_with(seed);
        let configuration = configurations.new_tree(&mut runner).unwrap().current();
        let loaded = node.admin("POST", "/config", &configuration).unwrap();
        assert_eq!(loaded.status, 201, "{}\n{configuration}", loaded.text());
        for _ in 0..REQUESTS {
            let request = requests.new_tree(&mut runner).unwrap().current();
            let response = request.send(&mut proxy);
            let explained = request.explain(&mut admin);
            let plugins = explained["plugins"].as_array().unwrap();
            let plugin = plugins.iter().find(|plugin| plugin["name"] == "response-transformer");
            let target = &explained["upstream"]["targets"][0]["target"];
            let actual = (response.header("kong-route-id"), response.header("x-plugin"), response.header("x-target"));
            let expected = (
                explained["route"]["id"].as_str(),
                plugin.and_then(|plugin| plugin["id"].as_str()),
                target.as_str().and_then(|target| Some(target.rsplit_once(':')?.1)),
            );
            assert_eq!(actual, expected, "{request:?}\n{explained:#}\n{configuration:#}");
            sent += 1;
            forwarded += usize::from(actual.2.is_some());
            transformed += usize::from(actual.1.is_some());
        }
    }
    println!("{sent} requests, {forwarded} forwarded, {transformed} with a plugin that depends on the scope");
    if seeds.is_representative() {
        assert!(forwarded > sent / 4 && transformed > sent / 4, "{forwarded}, {transformed}");
    }
}
