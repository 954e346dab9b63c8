//! No spelling of a path reaches a protected page through a list of open paths, with nginx and Node as services.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::counterparts::programs::Programs;
use crate::harness::nginx::Nginx;
use crate::harness::process::{Node, free_address};
use crate::scenario::client::Client;

const PATH_COUNT: usize = 2_000;
const NAMES: &[&str] = &["pub", "pub", "adm", "adm", "%61dm", "x", "pub..", "adm;a", ""];
const DOTS: &[&str] = &["..", "..", "%2e%2e", ".%2E", ".", "%2e", "..;", "%252e%252e", ".%09."];
const SEPARATORS: &[&str] = &["/", "/", "/", "%2f", "%2F", "\\", "%5c", "//", "%252f"];

/// Returns the ways to leave `/pub` open and to protect `/adm`, each as the service's path and its routes.
fn gateways() -> Vec<(&'static str, Value)> {
    let key = json!([{"name": "key-auth"}]);
    let route = |path: &str, plugins: &Value| json!({"paths": [path], "strip_path": false, "plugins": plugins});
    let behind = |name: &str, config: Value| json!([route("/", &json!([{"name": name, "config": config}]))]);
    let oidc = json!({"client_id": "a", "client_secret": "b", "bearer_only": "yes", "filters": "^/pub/"});
    let mut gateways = vec![
        ("/", behind("oidc", oidc)),
        ("/", json!([route("/pub/", &json!([])), route("/", &key)])),
        ("/", json!([route("/", &json!([])), route("/adm", &key)])),
        ("/", json!([route("~/(pub/.*|[^/]*[.]css)$", &json!([])), route("/", &key)])),
        ("/pub", json!([{"paths": ["/pub"], "strip_path": true}])),
    ];
    for path in ["ngx.var.uri", "kong.request.get_path()"].iter().filter(|_| cfg!(feature = "lua")) {
        let code = format!("if not {path}:find('^/pub/') then return kong.response.exit(401) end");
        gateways.push(("/", behind("pre-function", json!({"access": [code]}))));
    }
    gateways
}

fn generated_paths() -> BTreeSet<String> {
    let (mut random, mut paths) = (Random(1), BTreeSet::new());
    while paths.len() < PATH_COUNT {
        let mut path = String::from(["/pub", "/pub", "/adm", "/"][random.below(4)]);
        for _ in 0..random.between(1, 4) {
            let segments = if random.chance(0.5) { DOTS } else { NAMES };
            path.extend([SEPARATORS, segments].map(|choices| choices[random.below(choices.len())]));
        }
        paths.insert(path + ["", "", "/adm", "%2Fadm", "%2Fa.css"][random.below(5)]);
    }
    paths
}

fn page(client: &mut Client, host: &str, path: &str) -> String {
    client.call("GET", path, &[("Host", host)], "").text()
}

fn check_all_gateways_in_front_of(service: SocketAddr) {
    let services = gateways().into_iter().enumerate().map(|(number, (path, mut routes))| {
        routes.as_array_mut().unwrap().iter_mut().for_each(|route| route["hosts"] = json!([format!("h{number}")]));
        json!({"name": format!("s{number}"), "url": format!("http://{service}{path}"), "routes": routes})
    });
    let services: Vec<_> = services.collect();
    let config = json!({"_format_version": "3.0", "services": services}).to_string();
    let node = Node::started([("database", "off"), ("declarative_config_string", &config)]);

    let paths = generated_paths();
    let mut direct = Client::new(service, false);
    let leading_in = paths.iter().filter(|path| page(&mut direct, "service", path) == "protected").count();
    assert!(leading_in > PATH_COUNT / 10, "only {leading_in} paths lead to the protected page");
    let mut client = Client::new(node.proxy, false);
    for (number, service) in services.iter().enumerate() {
        let host = format!("h{number}");
        let reaching: Vec<_> = paths.iter().filter(|path| page(&mut client, &host, path) == "protected").collect();
        assert!(reaching.is_empty(), "{} paths, such as {}, pass {service}", reaching.len(), reaching[0]);
        for path in ["/pub/a", "/pub/group%2Fproject", "/pub/a/..%2Fb", "/pub/a;b=c"] {
            assert_eq!(page(&mut client, &host, path), "open", "{path} through {service}");
        }
    }
}

#[test]
fn no_path_reaches_a_protected_page_of_nginx() {
    let address = free_address();
    let pages = "location ~ ^/adm(/|$) { return 200 protected; } location / { return 200 open; }";
    let _nginx = Nginx::start(address, &format!("keepalive_requests 100000; server {{ listen {address}; {pages} }}"));
    check_all_gateways_in_front_of(address);
}

#[test]
#[ignore = "suite compatibility: repeats the thousands of requests of the test with nginx"]
fn no_path_reaches_a_protected_page_of_node() {
    let mut programs = Programs::with(&["node"]);
    let address = free_address();
    programs.write("service.mjs", include_str!("service.mjs"));
    programs.serve(address, &format!("node service.mjs {}", address.port()));
    check_all_gateways_in_front_of(address);
}
