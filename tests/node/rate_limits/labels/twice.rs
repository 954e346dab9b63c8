//! Plugins that keep state during a request, with two instances. Neither may undo or skip the work of the other.

use std::io::Write;
use std::net::TcpStream;
use std::sync::mpsc;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head, response};
use crate::harness::process::Node;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::usage::lines;
use crate::scenario::client::read_last_response;

const JSON: &str = "Content-Type: application/json\r\n";

/// Starts a node with one service, which has these plugins and configs.
fn gateway(backend: &Backend, plugins: &[(&str, Value)]) -> Node {
    let plugins = Value::from_iter(plugins.iter().map(|(name, config)| json!({"name": name, "config": config})));
    let service = json!({"name": "api", "url": backend.url(), "routes": [{"paths": ["/"]}], "plugins": plugins});
    let mut node = Node::new([("database", "off")]);
    node.declare(&json!({"_format_version": "3.0", "services": [service]}));
    node.into_ready()
}

fn used(node: &Node) -> Vec<String> {
    lines(&node.read("/usage?ip=127.0.0.1&service=api"), &["limit", "used"])
}

#[test]
fn a_request_holds_a_slot_of_each_concurrency_limit() {
    for limits in [[1, 5], [5, 1]] {
        let (arrivals, arrived) = mpsc::channel::<TcpStream>();
        let backend = Backend::with_handler(move |stream| {
            let mut reader = std::io::BufReader::new(stream);
            if read_head(&mut reader).is_some() {
                arrivals.send(reader.into_inner()).unwrap();
            }
        });
        let [first, second] = limits.map(|limit| json!({"limit": limit, "limit_by": "ip"}));
        let node = gateway(&backend, &[("concurrency-limiting", first), ("concurrency-limiting.b", second)]);

        let _waiting = requests::begin(node.proxy, "GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        let _unanswered = arrived.recv_timeout(WAIT_MAX).unwrap();
        assert_eq!(used(&node), ["1 1", "5 1"]);
        assert_eq!(node.status_of("/"), 429);
    }
}

#[test]
fn the_smaller_size_limit_applies_to_a_body_of_unknown_length() {
    for sizes in [[4, 100], [100, 4]] {
        let [first, second] = sizes.map(|size| json!({"allowed_payload_size": size, "size_unit": "bytes"}));
        let backend = Backend::responding_ok();
        let node = gateway(&backend, &[("request-size-limiting", first), ("request-size-limiting.b", second)]);
        let mut stream = requests::begin(node.proxy, "POST / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n");
        stream.write_all(b"Transfer-Encoding: chunked\r\n\r\n5\r\n12345\r\n0\r\n\r\n").unwrap();
        assert_eq!(read_last_response(stream, "POST", WAIT_MAX).unwrap().status, 413);
    }
}

#[test]
fn limits_on_the_units_of_responses_read_one_header_and_count_nothing_that_one_refuses() {
    for limits in [[2, 5], [5, 2]] {
        let backend = Backend::answering(|request| {
            let remaining = request.head.lines().find_map(|line| line.strip_prefix("X-RateLimit-Remaining-video: "));
            response(200, "X-Kong-Limit: video=1\r\n", remaining.unwrap())
        });
        let [first, second] = limits.map(|limit| json!({"limits": {"video": {"year": limit}}, "limit_by": "ip"}));
        let node = gateway(&backend, &[("response-ratelimiting", first), ("response-ratelimiting.b", second)]);
        for expected in [(200, "2"), (200, "1"), (429, "")] {
            let response = requests::get(node.proxy, "/", &[]);
            assert_eq!((response.status, &*response.text()), expected);
        }
        assert_eq!(used(&node), ["2 2", "5 2"]);
    }
}

#[test]
fn each_response_transformer_edits_the_body_for_its_own_statuses() {
    let backend = Backend::always(response(200, JSON, r#"{"a":1,"b":2,"c":3,"d":4}"#));
    let removing = |field: &str, status: &str| json!({"remove": {"json": [field], "if_status": [status]}});
    let plugins = [
        ("response-transformer-advanced", removing("a", "200")),
        ("response-transformer-advanced.b", removing("b", "404")),
        ("response-transformer-advanced.c", removing("c", "200")),
    ];
    let node = gateway(&backend, &plugins);
    assert_eq!(requests::get(node.proxy, "/", &[]).json(), Some(json!({"b": 2, "d": 4})));
}

#[test]
fn each_transformer_edits_a_body_that_is_long_enough_for_pauses_between_them() {
    let backend = Backend::answering(|request| response(200, JSON, std::str::from_utf8(&request.body).unwrap()));
    let plugins = [
        ("request-transformer", json!({"remove": {"body": ["a"]}})),
        ("request-transformer.b", json!({"remove": {"body": ["b"]}})),
        ("rate-limiting", json!({"year": 5, "limit_by": "ip"})),
        ("response-transformer", json!({"remove": {"json": ["c"]}})),
        ("response-transformer.b", json!({"remove": {"json": ["d"], "headers": ["x-secret"]}})),
        ("response-transformer.c", json!({"remove": {"json": ["e"]}})),
    ];
    let node = gateway(&backend, &plugins);
    let long = "x".repeat(300_000);
    let body = json!({"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "long": long}).to_string();
    let response = requests::send(node.proxy, "POST", "/", &[("Content-Type", "application/json")], &body);
    assert!(response.json() == Some(json!({"long": long})), "status {}", response.status);
    assert_eq!(used(&node), ["5 1"]);
}

#[test]
fn a_call_to_a_model_needs_room_in_each_budget_and_counts_in_each() {
    let usage = json!({"prompt_tokens": 10, "completion_tokens": 90, "total_tokens": 100});
    let answer = json!({"choices": [{"message": {"role": "assistant", "content": "Hello."}}], "usage": usage});
    let backend = Backend::always(response(200, JSON, &answer.to_string()));
    let model = json!({"provider": "openai", "name": "gpt", "options": {"upstream_url": backend.url()}});
    let proxy = json!({"route_type": "llm/v1/chat", "model": model, "auth": {"header_name": "a", "header_value": "b"}});

    for limits in [[200, 900], [900, 200]] {
        let [first, second] = limits.map(|limit| {
            let policy = json!({"limits": [{"limit": limit, "window_size": 365 * 86_400}], "window_type": "fixed"});
            json!({"policies": [policy], "identifier": "ip", "namespace": "same", "error_code": 400 + limit / 100})
        });
        let plugins = [
            ("ai-proxy", proxy.clone()),
            ("ai-rate-limiting-advanced", first),
            ("ai-rate-limiting-advanced.b", second),
        ];
        let node = gateway(&backend, &plugins);
        let chat = json!({"messages": [{"role": "user", "content": "Hi"}]}).to_string();
        for expected in [200, 200, 402] {
            let response = requests::send(node.proxy, "POST", "/", &[("Content-Type", "application/json")], &chat);
            assert_eq!(response.status, expected, "{}", response.text());
        }
        assert_eq!(used(&node), ["200 200", "900 200"]);
    }
}

#[test]
fn a_credit_and_the_usage_path_name_the_limit_of_a_labelled_quota() {
    let backend = Backend::responding_ok();
    let node = Node::started([("database", "embedded")]);
    node.admin_ok("PUT", "/services/api", &json!({"url": backend.url()}));
    node.admin_ok("PUT", "/services/api/routes/all", &json!({"paths": ["/"]}));
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann"}));
    let quota = |limit: u64| json!({"limits": [{"limit": limit, "period": "year"}]});
    let mut plan = quota(10);
    plan["usage_path"] = "/usage".into();
    for plugin in [
        json!({"name": "key-auth"}),
        json!({"name": "quota", "config": plan}),
        json!({"name": "quota.export", "config": quota(1), "condition": "http.path == '/export'"}),
    ] {
        node.admin_ok("POST", "/services/api/plugins", &plugin);
    }

    let statuses = |paths: [&str; 3]| paths.map(|path| node.status_of(&format!("{path}?apikey=ann")));
    assert_eq!(statuses(["/export", "/export", "/orders"]), [200, 429, 200]);
    let credit = json!({"consumer": "ann", "service": "api", "unit": "export.year", "amount": 1});
    node.admin_ok("POST", "/usage/credit", &credit);
    assert_eq!(statuses(["/export", "/export", "/orders"]), [200, 429, 200]);

    let shown = requests::get(node.proxy, "/usage?apikey=ann", &[]).json().unwrap();
    let rows = lines(&json!({"data": shown["limits"]}), &["name", "counted", "credit"]);
    assert_eq!(rows, ["export.year 2 1", "year 4 0"]);
}

#[test]
fn a_validator_that_only_notifies_runs_beside_the_one_that_enforces() {
    let schema = |required: &str| json!({"type": "object", "required": [required]}).to_string();
    let enforcing = json!({"version": "draft4", "body_schema": schema("old")});
    let notifying =
        json!({"version": "draft4", "body_schema": schema("new"), "notify_only_request_validation_failure": true});

    let backend = Backend::always(response(200, "", ""));
    let node = Node::started([("database", "embedded")]);
    node.admin_ok("PUT", "/services/api", &json!({"url": backend.url()}));
    node.admin_ok("PUT", "/services/api/routes/all", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/services/api/plugins", &json!({"name": "request-validator", "config": enforcing}));
    for (path, name) in [("/routes/all", "request-validator"), ("/services/api", "request-validator.next")] {
        let id =
            node.admin_ok("POST", &format!("{path}/plugins"), &json!({"name": name, "config": notifying}))["id"].take();
        let status =
            |body| requests::send(node.proxy, "POST", "/", &[("Content-Type", "application/json")], body).status;
        assert_eq!([status(r#"{"new": 1}"#), status(r#"{"old": 1}"#)], [400, 200]);
        assert!(node.read("/cluster/limits/shadow").to_string().contains(id.as_str().unwrap()));
    }
}
