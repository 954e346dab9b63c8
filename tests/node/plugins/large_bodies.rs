//! A node stays within its memory and serves each request, whichever plugin reads many large bodies at once.
//!
//! The plugins come from their examples, and a probe finds those that read bodies. So a new plugin needs no entry here.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Barrier, Condvar, Mutex};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use crate::chains::codings::gzip;
use crate::chains::plugins::{ABSENT, AUTHORITY};
use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::WAIT_MAX;
use crate::harness::{gauges, requests};
use crate::plugins::reference::examples::PluginExample;
use crate::scenario::client::read_last_response;
use crate::scenario::http2;

const MEMORY_MIB: usize = 96;
const IDLE_MB_MAX: f64 = 40.0;
/// Size in bytes of the bodies of one burst. Two copies of them do not fit.
const BURST_BYTES: usize = 48_000_000;
/// Lengths in bytes just below the usual limits of plugins. A burst has the first one that its plugin reads.
const LENGTHS: [usize; 2] = [4_000_000, 1_000_000];
/// Time without a new request after which the service answers. Until then, requests pile up as for a slow service.
const QUIET_TIME: Duration = Duration::from_millis(50);
const PROTO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/chains/shop.proto");

/// The only plugin of the node for a while.
pub(super) struct Case {
    pub plugin: String,
    pub config: Value,
}

#[test]
fn many_large_bodies_fit_into_the_memory_with_each_plugin() {
    let http2_address = free_address();
    check_each_reader(http2_address, |node, length| burst(node, http2_address, &chat(length), BURST_BYTES / length));
}

#[test]
fn compressed_bodies_wait_for_the_memory_that_their_text_takes_while_a_model_works() {
    const CLIENTS: usize = 12;
    let running = AtomicUsize::new(0);
    let most = Arc::new(AtomicUsize::new(0));
    let noted = Arc::clone(&most);
    let model = Backend::answering(move |request| {
        // It is the service too, which gets the short result.
        if request.body.len() > LENGTHS[1] / 2 {
            noted.fetch_max(running.fetch_add(1, Relaxed) + 1, Relaxed);
            thread::sleep(Duration::from_secs(1));
            running.fetch_sub(1, Relaxed);
        }
        short_answer()
    });
    let node = Node::new([("database", "embedded"), ("client_memory_max", "8m")]).into_ready();
    node.admin_ok("POST", "/services", &json!({"name": "app", "url": model.url()}));
    node.admin_ok("POST", "/services/app/routes", &json!({"paths": ["/"]}));
    let mut config = Value::Object(PluginExample::config_of("ai-request-transformer"));
    point_at(&model, &mut config);
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-request-transformer", "config": config}));

    let body = gzip(&chat(LENGTHS[1]));
    let proxy = node.proxy;
    let almost_sent = Barrier::new(CLIENTS);
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| assert_eq!(post_by_http1(proxy, &body, &almost_sent), Ok(200)));
        }
    });
    let most = most.load(Relaxed);
    assert!((1..=8).contains(&most), "{most} texts of 1 MB were at the model at once");
}

#[test]
fn a_body_of_many_values_fits_into_the_memory_with_each_plugin() {
    check_each_reader(free_address(), many_values);
}

#[test]
fn a_body_whose_translation_would_not_fit_into_the_memory_is_refused() {
    let service = slow_service();
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    let mut config = Value::Object(PluginExample::config_of("ai-proxy"));
    point_at(&service, &mut config);
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": config}));

    let status = |count| {
        let messages = vec![r#"{"role":"user","content":"a"}"#; count].join(",");
        post_by_http1(node.proxy, format!(r#"{{"messages":[{messages}]}}"#).as_bytes(), &Barrier::new(1))
    };
    assert_eq!([5_000, 200_000].map(status), [Ok(200), Ok(413)]);
}

#[test]
fn numbers_with_many_digits_are_translated_only_if_they_fit_into_the_memory() {
    let service = slow_service();
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": translating_to_gemini(&service)}));

    let statuses = |count| {
        let numbers = format!(r#"{{"enum":[{}]}}"#, vec!["123456789012345678901"; count].join(","));
        let tool = format!(r#"{{"type":"function","function":{{"name":"f","parameters":{numbers}}}}}"#);
        let call = json!({"id": "1", "type": "function", "function": {"name": "f", "arguments": numbers}});
        let question = r#"{"role":"user","content":"a"}"#;
        let bodies = [
            format!(r#"{{"messages":[{question}],"tools":[{tool}]}}"#),
            format!(r#"{{"messages":[{question},{{"role":"assistant","tool_calls":[{call}]}}]}}"#),
        ];
        bodies.map(|body| post_by_http1(node.proxy, body.as_bytes(), &Barrier::new(1)).unwrap())
    };
    assert!(!statuses(1_000).contains(&400));
    assert_eq!(statuses(70_000), [400, 400]);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

#[test]
fn json_within_a_string_is_refused_only_where_its_tree_would_be_built() {
    let service = slow_service();
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": translating_to_gemini(&service)}));

    let status = |prompt: &str, arguments: &str, result: &str| {
        let call = json!({"id": "1", "type": "function", "function": {"name": "f", "arguments": arguments}});
        let messages = json!([
            {"role": "user", "content": prompt},
            {"role": "assistant", "tool_calls": [call]},
            {"role": "tool", "tool_call_id": "1", "content": result},
        ]);
        post_by_http1(node.proxy, json!({"messages": messages}).to_string().as_bytes(), &Barrier::new(1))
    };
    let long = format!(r#"{{"rows":[{}]}}"#, vec![r#"{"a":1}"#; 200_000].join(","));
    let served = status("a", "{}", "b");
    assert_ne!(served, Ok(400));
    assert_eq!([status(&long, "{}", &long), status("a", &long, "b")], [served, Ok(400)]);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

#[test]
fn lua_code_fails_alone_when_the_node_has_less_memory_than_its_limit() {
    let node = start(free_address(), MEMORY_MIB);
    let code = "local kept = {}
        for i = 1, tonumber(kong.request.get_query_arg('mb')) do kept[i] = ('x'):rep(2 ^ 20) .. i end
        kong.response.exit(200)";
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));

    assert_eq!([20, 105, 1].map(|mb| node.status_of(&format!("/?mb={mb}"))), [200, 500, 200]);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
    node.wait_for_log("MB for Lua code: add memory");
}

#[test]
fn long_results_and_responses_of_lua_code_fit_into_the_memory() {
    let node = start(free_address(), MEMORY_MIB);
    let long = "string.rep('\\1', 15e6)";
    let cases = [
        (format!("ngx.encode_base64(ngx.escape_uri({long}))"), 1),
        (format!("kong.response.exit(200, {{text = {long}}})"), 1),
        (format!("local text = {long} ngx.encode_args({{a = text, b = text}})"), 1),
        (
            "require('kong.tools.gzip').inflate_gzip(require('kong.tools.gzip').deflate_gzip(('x'):rep(2e7)))"
                .to_owned(),
            1,
        ),
        ("ngx.decode_args(('a&'):rep(5e6), 0)".to_owned(), 1),
        ("kong.response.exit(200, string.rep('x', 4e6))".to_owned(), 48),
    ];
    for (number, (code, count)) in cases.into_iter().enumerate() {
        let route = node.admin_ok("POST", "/routes", &json!({"paths": [format!("/{number}")]}));
        let plugin = json!({"name": "pre-function", "route": {"id": route["id"]}, "config": {"access": [code]}});
        node.admin_ok("POST", "/plugins", &plugin);

        // No client reads more than the first byte, so the responses stay in the node.
        let request = format!("GET /{number} HTTP/1.1\r\nHost: app\r\n\r\n");
        let mut clients = Vec::from_iter((0..count).map(|_| requests::begin(node.proxy, &request)));
        for client in &mut clients {
            let _ = client.read(&mut [0]);
        }
        assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{code}: {:?}", node.memory());
    }
}

/// Calls `check` for each plugin that reads bodies, with the length that it reads.
fn check_each_reader(http2_address: SocketAddr, check: impl Fn(&mut Node, usize) -> Result<(), String>) {
    let service = slow_service();
    let mut node = start_with_route(http2_address, &service, MEMORY_MIB);

    let mut readers = Vec::new();
    let mut faults = Vec::new();
    for Case { plugin, config } in cases(&node, &service) {
        let instance = node.admin_ok("POST", "/plugins", &json!({"name": plugin, "config": config}));
        node.admin_ok("PATCH", "/routes/tested", &json!({"service": null, "request_buffering": false}));
        if let Some(length) = LENGTHS.into_iter().find(|length| asks_for_body(node.proxy, *length)) {
            node.admin_ok("PATCH", "/routes/tested", &json!({"service": {"name": "app"}, "request_buffering": true}));
            faults.extend(check(&mut node, length).err().map(|fault| format!("{plugin}: {fault}")));
            readers.push(plugin);
        }
        node.admin_ok("DELETE", &format!("/plugins/{}", instance["id"].as_str().unwrap()), &Value::Null);
    }

    assert!(faults.is_empty(), "{faults:#?}");
    for known in ["ai-proxy", "key-auth", "oas-validation", "pre-function", "request-validator"] {
        assert!(readers.iter().any(|reader| reader == known), "the probe has missed {known}: {readers:?}");
    }
}

/// Starts a node whose route `tested` leads to the service, with the entities that the examples of plugins refer to.
pub(super) fn start_with_route(http2_address: SocketAddr, service: &Backend, memory_mib: usize) -> Node {
    let node = start(http2_address, memory_mib);
    node.admin_ok("POST", "/services", &json!({"name": "app", "url": service.url()}));
    let authority = json!({"id": AUTHORITY, "cert": include_str!("../../scenarios/pki/ca.pem")});
    node.admin_ok("POST", "/ca_certificates", &authority);
    node.admin_ok("POST", "/services/app/routes", &json!({"name": "tested", "paths": ["/"]}));
    node
}

fn start(http2_address: SocketAddr, memory_mib: usize) -> Node {
    let http1_address = free_address();
    let mut node = Node::new([
        ("database", "embedded"),
        ("nginx_worker_processes", "2"),
        ("lua_time_limit", "600s"),
        ("untrusted_lua_sandbox_requires", "kong.tools.gzip"),
        ("proxy_listen", &format!("{http1_address}, {http2_address} http2")),
        // No server answers, so the remaining host names of the examples lead nowhere.
        ("dns_resolver", &free_address().to_string()),
    ]);
    node.proxy = http1_address;
    node.limits = Some(format!("ulimit -m {}", memory_mib << 10));
    node.into_ready()
}

/// Returns the example of each plugin with all its flags about request bodies set.
pub(super) fn examples(node: &Node, service: &Backend) -> Vec<Case> {
    let mut cases = Vec::new();
    for plugin in PluginExample::all().into_keys().filter(|name| ABSENT.iter().all(|(absent, _)| absent != name)) {
        let mut config = Value::Object(PluginExample::config_of(&plugin));
        let schema = node.read(&format!("/plugins/schema/{plugin}"));
        for (name, field) in schema["fields"].as_array().unwrap().iter().flat_map(|it| it.as_object().unwrap()) {
            if name.contains("body") && !name.contains("response") && field["type"] == "boolean" {
                config[name] = true.into();
            }
        }
        point_at(service, &mut config);
        cases.push(Case { plugin, config });
    }
    cases
}

/// Returns the examples, and what no flag makes a plugin read.
fn cases(node: &Node, service: &Backend) -> Vec<Case> {
    let mut cases = examples(node, service);
    let content = json!({"application/json": {"schema": {"type": "object"}}});
    let document = json!({"openapi": "3.1.0", "paths": {"/": {"post": {"requestBody": {"content": content}}}}});
    let lua = "local body = kong.request.get_raw_body() kong.service.request.set_raw_body(body .. ' ')";
    let further = [
        ("pre-function", json!({"access": ["kong.request.get_body(nil, nil, 8e6)"]})),
        ("request-termination", json!({"echo": true, "status_code": 200})),
        ("oas-validation", json!({"api_spec": document.to_string()})),
        ("oas-validation", json!({"api_spec": document.to_string(), "notify_only_request_validation_failure": true})),
        ("pre-function", json!({"access": [lua]})),
    ];
    cases.extend(further.map(|(plugin, config)| Case { plugin: plugin.to_owned(), config }));
    cases
}

/// Edits an example config so that it uses the test's own servers, secrets and files.
fn point_at(service: &Backend, config: &mut Value) {
    match config {
        Value::Object(model) if model.contains_key("provider") => {
            model.insert("options".to_owned(), json!({"upstream_url": service.url()}));
        }
        Value::Object(members) => members.values_mut().for_each(|member| point_at(service, member)),
        Value::Array(items) => items.iter_mut().for_each(|item| point_at(service, item)),
        Value::String(text) if text.starts_with("http://") || text.starts_with("https://") => *text = service.url(),
        Value::String(text) if text.starts_with("{vault://") => *text = format!("X-Secret:{}", "0123456789".repeat(4)),
        Value::String(text) if text.ends_with(".proto") => *text = PROTO.to_owned(),
        _ => {}
    }
}

fn translating_to_gemini(provider: &Backend) -> Value {
    let model = json!({"provider": "gemini", "name": "m", "options": {"upstream_url": provider.url()}});
    let auth = json!({"header_name": "x-goog-api-key", "header_value": "key"});
    json!({"route_type": "llm/v1/chat", "model": model, "auth": auth})
}

/// Returns a service that is a language model too.
fn slow_service() -> Backend {
    let arrivals = Arc::new((Mutex::new(()), Condvar::new()));
    Backend::answering(move |request| {
        drop(request);
        let (lock, arrived) = &*arrivals;
        arrived.notify_all();
        while !arrived.wait_timeout(lock.lock().unwrap(), QUIET_TIME).unwrap().1.timed_out() {}
        short_answer()
    })
}

fn short_answer() -> String {
    let message = json!({"role": "assistant", "content": "{}"});
    let answer = json!({"choices": [{"index": 0, "message": message, "finish_reason": "stop"}]});
    response("200 OK", "Content-Type: application/json\r\n", &answer.to_string())
}

/// Whether a plugin reads a body of this length. The route must neither buffer requests nor have a service.
fn asks_for_body(proxy: SocketAddr, length: usize) -> bool {
    let mut status = [0; "HTTP/1.1 100".len()];
    requests::begin(proxy, head(length, "Expect: 100-continue\r\n")).read_exact(&mut status).unwrap();
    status.ends_with(b"100")
}

fn chat(length: usize) -> Vec<u8> {
    let messages = json!([{"role": "user", "content": "a few words ".repeat(length / 12 - 20)}]);
    json!({"email": "ann@example.com", "user": {"role": "admin"}, "messages": messages}).to_string().into_bytes()
}

/// Sends many bodies at once by both versions of HTTP. Each must get the status that it gets alone.
fn burst(node: &mut Node, http2_address: SocketAddr, body: &[u8], count: usize) -> Result<(), String> {
    let proxy = node.proxy;
    let alone = post_by_http1(proxy, body, &Barrier::new(1));
    gauges::reset_peak(node.pid());

    let almost_sent = Barrier::new(count);
    let post = |number: usize| match number % 3 {
        0 => post_by_http2(http2_address, body, &almost_sent),
        _ => post_by_http1(proxy, body, &almost_sent),
    };
    let statuses = thread::scope(|scope| {
        let clients = Vec::from_iter((0..count).map(|number| scope.spawn(move || post(number))));
        Vec::from_iter(clients.into_iter().map(|client| client.join().unwrap()))
    });

    let peak_mb = node.memory().data_peak_mb;
    let unserved = Vec::from_iter(statuses.iter().filter(|status| status.is_err() || **status != alone));
    if peak_mb > MEMORY_MIB as f64 || !unserved.is_empty() {
        return Err(format!("{count} bodies take {peak_mb:.0} MB; alone {alone:?}, but together {unserved:?}"));
    }
    Ok(())
}

/// Sends a body whose tree takes many times its length. A plugin may refuse it.
fn many_values(node: &mut Node, length: usize) -> Result<(), String> {
    let value = r#"{"a":[[]]}"#;
    let values = vec![value; length / (value.len() + 1) - 20].join(",");
    let body = format!(r#"{{"messages":[{{"role":"user","content":"a"}}],"values":[{values}]}}"#);
    node.wait_for("the memory of the previous case stays in use", WAIT_MAX, |node| node.memory().data_mb < IDLE_MB_MAX);
    gauges::reset_peak(node.pid());

    let status = post_by_http1(node.proxy, body.as_bytes(), &Barrier::new(1));
    let peak_mb = node.memory().data_peak_mb;
    if peak_mb > MEMORY_MIB as f64 || status.is_err() {
        return Err(format!("a body of many values takes {peak_mb:.0} MB, and gets {status:?}"));
    }
    Ok(())
}

fn post_by_http1(proxy: SocketAddr, body: &[u8], almost_sent: &Barrier) -> Result<u16, String> {
    let (start, end) = body.split_at(body.len() - 1);
    let coding = coding_of(body).map(|coding| format!("Content-Encoding: {coding}\r\n")).unwrap_or_default();
    let mut socket = requests::begin(proxy, head(body.len(), &format!("{coding}Connection: close\r\n")));
    let sent = socket.write_all(start);
    almost_sent.wait();

    let response =
        sent.and_then(|()| socket.write_all(end)).and_then(|()| read_last_response(socket, "POST", WAIT_MAX));
    response.map(|response| response.status).map_err(|error| error.to_string())
}

fn post_by_http2(proxy: SocketAddr, body: &[u8], others_almost_sent: &Barrier) -> Result<u16, String> {
    let connection = http2::Connection::open(proxy, WAIT_MAX).unwrap();
    others_almost_sent.wait();

    let mut headers = vec![("Content-Type".to_owned(), "application/json".to_owned())];
    headers.extend(coding_of(body).map(|coding| ("Content-Encoding".to_owned(), coding.to_owned())));
    let response = connection.request("POST", "/", &headers, body, WAIT_MAX);
    response.map(|response| response.status).map_err(|error| error.to_string())
}

fn coding_of(body: &[u8]) -> Option<&'static str> {
    body.starts_with(b"\x1f\x8b").then_some("gzip")
}

fn head(length: usize, fields: &str) -> String {
    format!(
        "POST / HTTP/1.1\r\nHost: app\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n{fields}\r\n"
    )
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: takes minutes with a debug build"]
    fn many_compressed_bodies_fit_into_the_memory_with_each_plugin() {
        let http2_address = free_address();
        check_each_reader(http2_address, |node, length| {
            burst(node, http2_address, &gzip(&chat(length)), BURST_BYTES / length)
        });
    }
}
