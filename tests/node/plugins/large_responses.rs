//! A node stays within its memory, whichever plugin collects many large responses at once or makes large bodies itself.
//!
//! As in `large_bodies`, a probe finds the plugins that change responses, so a new one needs no entry here.

use std::io::{ErrorKind, Read};
use std::net::{SocketAddr, TcpStream};
use std::sync::Barrier;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use serde_json::{Value, json};

use crate::chains::codings::gzip;
use crate::harness::backend::{Backend, response};
use crate::harness::process::{Node, free_address};
use crate::harness::time_limits::WAIT_MAX;
use crate::harness::{gauges, requests};
use crate::plugins::large_bodies::{Case, examples, start_with_route};
use crate::scenario::client::{Response, read_last_response};
use crate::scenario::http2;

/// Room for the program, and for both workers to translate one response each.
const MEMORY_MIB: usize = 128;
/// The responses of one burst do not fit into the memory for clients together.
const CLIENTS: usize = 30;
const LENGTH: usize = 3_000_000;
pub(super) const FIELDS: &str = "Content-Type: application/json\r\n";
pub(super) const BUFFERING: &str = "kong.service.request.enable_buffering()";
const REQUEST: &str = r#"{"messages":[{"role":"user","content":"a"}]}"#;

/// What a client gets: the status, and the length of a complete body.
pub(super) type Outcome = Result<(u16, usize), String>;

#[test]
fn many_large_responses_fit_into_the_memory_with_each_plugin() {
    let service = long_answers();
    let http2_address = free_address();
    let node = start_with_route(http2_address, &service, MEMORY_MIB);

    let mut faults = Vec::new();
    let probed = examples(&node, &service).into_iter().map(|case| (case, false));
    for (Case { plugin, config }, is_known) in probed.chain(collectors(&service).map(|case| (case, true))) {
        let instance = node.admin_ok("POST", "/plugins", &json!({"name": plugin, "config": config}));
        let changes_length = |it: Response| it.status == 200 && it.header("content-length").is_none();
        if is_known || post_by_http1(node.proxy, "/short").is_ok_and(changes_length) {
            let alone = outcome(post_by_http1(node.proxy, "/"));
            let outcomes = burst(&node, http2_address);
            let is_long = alone.as_ref().is_ok_and(|(_, length)| *length > LENGTH / 2);
            let peak_mb = node.memory().data_peak_mb;
            let is_served = |it: &Outcome| it.as_ref().ok().map(|it| it.0) == Some(200) && *it == alone;
            if peak_mb > MEMORY_MIB as f64 || (is_known && !is_long) || (is_long && !outcomes.iter().all(is_served)) {
                faults.push(format!("{plugin} {config}: {peak_mb:.0} MB; alone {alone:?}, together {outcomes:?}"));
            }
        }
        node.admin_ok("DELETE", &format!("/plugins/{}", instance["id"].as_str().unwrap()), &Value::Null);
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn responses_that_one_plugin_replaces_and_another_edits_do_not_wait_for_their_own_memory() {
    let service = long_answers();
    let message = json!({"role": "assistant", "content": json!({"text": "x".repeat(LENGTH)}).to_string()});
    let answer = json!({"choices": [{"message": message, "finish_reason": "stop"}]}).to_string();
    let provider = Backend::always(response("200 OK", "Content-Type: application/json\r\n", &answer));
    let http2_address = free_address();
    let node = start_with_route(http2_address, &service, MEMORY_MIB);
    let mut llm = translating(&provider);
    llm["model"] = json!({"provider": "openai", "name": "m", "options": {"upstream_url": provider.url()}});
    let replacing = json!({"prompt": "Shorten this.", "llm": llm});
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-response-transformer", "config": replacing}));
    node.admin_ok("POST", "/plugins", &json!({"name": "response-transformer", "config": {"add": {"json": ["a:b"]}}}));

    let length = LENGTH + r#"{"text":"","a":"b"}"#.len();
    assert_eq!(burst(&node, http2_address), vec![Ok((200, length)); CLIENTS]);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

#[test]
fn compressed_responses_that_wait_keep_further_ones_with_their_service() {
    // Digits shrink to about half, so the compressed bodies do not fit into the memory together either.
    let digits = (1_u64..).flat_map(|number| number.wrapping_pow(9).to_string().into_bytes());
    let service = compressing(&String::from_iter(digits.take(2 * LENGTH).map(char::from)));
    let http2_address = free_address();
    let node = start_with_route(http2_address, &service, MEMORY_MIB);
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": [BUFFERING]}}));

    assert_burst_is_served(&node, http2_address);
}

#[test]
fn answers_that_pass_unchanged_wait_for_the_memory_of_their_logged_payloads() {
    let service = long_answers();
    let collector = Backend::responding_ok();
    let http2_address = free_address();
    let node = start_with_route(http2_address, &service, MEMORY_MIB);
    let mut config = translating(&service);
    config["llm_format"] = "anthropic".into();
    config["logging"] = json!({"log_payloads": true});
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": config}));
    node.admin_ok("POST", "/plugins", &json!({"name": "http-log", "config": {"http_endpoint": collector.url()}}));

    assert_burst_is_served(&node, http2_address);
}

#[test]
fn clients_that_read_nothing_hold_up_no_other_response_and_get_their_own_later() {
    let text = String::from_iter((0..750_000).map(|number| format!("{number:08}")));
    let service = Backend::always(response("200 OK", FIELDS, &text));
    let collector = Backend::responding_ok();
    let node = start_with_route(free_address(), &service, MEMORY_MIB);
    let buffering = json!({"name": "pre-function", "config": {"access": [BUFFERING]}});
    let function = json!({"name": "aws-lambda", "config": function_at(&service)});

    for (plugin, is_logged) in [(&buffering, false), (&function, false), (&function, true)] {
        let instance = node.admin_ok("POST", "/plugins", plugin);
        if is_logged {
            node.admin_ok(
                "POST",
                "/plugins",
                &json!({"name": "http-log", "config": {"http_endpoint": collector.url()}}),
            );
        }

        // The responses to these clients do not fit into `client_memory_max` together.
        let stalled = Vec::from_iter((0..14).map(|_| {
            let socket = begin_post(node.proxy, "/");
            socket.peek(&mut [0]).unwrap();
            socket
        }));
        for socket in stalled.into_iter().rev() {
            let response = read_last_response(socket, "POST", WAIT_MAX).unwrap();
            assert!(
                response.body == text.as_bytes(),
                "{plugin}: {} with {} bytes",
                response.status,
                response.body.len()
            );
        }
        node.admin_ok("DELETE", &format!("/plugins/{}", instance["id"].as_str().unwrap()), &Value::Null);
    }
}

#[test]
fn an_http_1_0_client_notices_a_download_whose_connection_is_dropped() {
    let service = Backend::always("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n");
    let mut node = start_with_route(free_address(), &service, MEMORY_MIB);
    let mut socket = requests::begin(node.proxy, "GET / HTTP/1.0\r\n\r\n");
    socket.peek(&mut [0]).unwrap();

    // As for a connection that is closed for its memory, no code of the exchange runs any more.
    node.kill();
    assert_eq!(socket.read_to_end(&mut Vec::new()).map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
}

#[test]
fn bodies_that_lua_code_makes_fit_into_the_memory_in_each_phase() {
    let service = Backend::responding_ok();
    let http2_address = free_address();
    let node = start_with_route(http2_address, &service, MEMORY_MIB);
    for (phase, code) in [
        ("access", "kong.response.exit(200, LONG)"),
        ("access", "ngx.print(LONG) ngx.sleep(0.1)"),
        ("access", "kong.service.request.set_raw_body(LONG)"),
        ("access", "kong.service.request.set_raw_body(LONG) ngx.sleep(0.1)"),
        ("header_filter", "kong.response.exit(200, LONG)"),
        ("body_filter", "if ngx.arg[2] then ngx.arg[1] = LONG end"),
    ] {
        let code = format!("LONG = LONG or ('x'):rep(5e6) {code}");
        let config = json!({phase: [code]});
        let instance = node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": config}));

        let outcomes = burst(&node, http2_address);
        assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{code}: {:?}", node.memory());
        assert!(outcomes.iter().any(|it| matches!(it, Ok((200, _)))), "{code}: {outcomes:?}");
        node.admin_ok("DELETE", &format!("/plugins/{}", instance["id"].as_str().unwrap()), &Value::Null);
    }
}

#[test]
fn an_idle_node_sends_a_body_of_lua_code_that_is_longer_than_the_memory_for_clients() {
    let service = Backend::answering(|request| response("200 OK", "", &request.body.len().to_string()));
    let node = Node::new([("database", "embedded"), ("client_memory_max", "8m")]).into_ready();
    node.admin_ok("POST", "/services", &json!({"name": "app", "url": service.url()}));
    node.admin_ok("POST", "/services/app/routes", &json!({"paths": ["/"]}));
    let code = "kong.service.request.set_raw_body(('x'):rep(1e7)) ngx.sleep(0.01)";
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"access": [code]}}));

    assert_eq!(post_by_http1(node.proxy, "/").unwrap().text(), "10000000");
}

#[test]
fn an_answer_whose_translation_would_not_fit_into_the_memory_fails_with_the_numbers() {
    let input = format!(r#"{{"rows":[{}]}}"#, vec![r#"{"a":1}"#; 300_000].join(","));
    let answer = format!(r#"{{"content":[{{"type":"tool_use","id":"1","name":"f","input":{input}}}]}}"#);
    let provider = Backend::always(response("200 OK", "Content-Type: application/json\r\n", &answer));
    let node = start_with_route(free_address(), &provider, MEMORY_MIB);
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": translating(&provider)}));

    let text = post_by_http1(node.proxy, "/").unwrap().text();
    assert!(text.contains("cannot parse the answer: it needs") && text.contains("add memory"), "{text:.300}");
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

#[test]
fn long_tool_arguments_get_a_tree_only_where_it_fits() {
    let arguments = format!(r#"{{"rows":[{}]}}"#, vec![r#"{"a":1}"#; 400_000].join(","));
    let call = json!({"id": "1", "type": "function", "function": {"name": "f", "arguments": arguments}});
    let answer = json!({"choices": [{"message": {"tool_calls": [call]}, "finish_reason": "tool_calls"}]});
    let provider = Backend::always(response("200 OK", "Content-Type: application/json\r\n", &answer.to_string()));
    let node = start_with_route(free_address(), &provider, MEMORY_MIB);
    let mut config = translating(&provider);
    config["llm_format"] = "anthropic".into();
    config["model"] = json!({"provider": "openai", "name": "m", "options": {"upstream_url": provider.url()}});
    node.admin_ok("POST", "/plugins", &json!({"name": "ai-proxy", "config": config}));

    let text = post_by_http1(node.proxy, "/").unwrap().text();
    assert!(text.contains("cannot parse the arguments of a call: it needs"), "{text:.300}");
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

mod capacity {
    use super::*;

    #[test]
    #[ignore = "suite capacity: a build without optimization decompresses too slowly"]
    fn compressed_responses_wait_for_the_memory_of_their_decompressed_length() {
        let service = compressing(&"x".repeat(LENGTH));
        let http2_address = free_address();
        let node = start_with_route(http2_address, &service, MEMORY_MIB);

        // The first has a body filter, and the second buffers the response.
        let editing = json!({"remove": {"json": ["stop_reason"]}});
        for (plugin, config) in [("response-transformer", editing), ("ai-proxy", translating(&service))] {
            let instance = node.admin_ok("POST", "/plugins", &json!({"name": plugin, "config": config}));
            assert_burst_is_served(&node, http2_address);
            node.admin_ok("DELETE", &format!("/plugins/{}", instance["id"].as_str().unwrap()), &Value::Null);
        }
    }
}

/// Returns the configs that collect a response, although the examples of their plugins do not.
fn collectors(service: &Backend) -> impl Iterator<Item = Case> {
    let filter = "local body = kong.response.get_raw_body() if body then kong.response.set_raw_body(body .. ' ') end";
    let cases = [
        ("response-transformer", json!({"add": {"json": ["a:b"]}})),
        ("pre-function", json!({"body_filter": [filter]})),
        ("pre-function", json!({"access": [BUFFERING]})),
        ("ai-proxy", translating(service)),
        ("aws-lambda", function_at(service)),
    ];
    cases.into_iter().map(|(plugin, config)| Case { plugin: plugin.to_owned(), config })
}

fn function_at(service: &Backend) -> Value {
    json!({
        "aws_key": "key", "aws_secret": "secret", "aws_region": "us-east-1", "function_name": "f",
        "host": "127.0.0.1", "port": service.address.port(), "disable_https": true,
    })
}

pub(super) fn translating(provider: &Backend) -> Value {
    let options = json!({"upstream_url": provider.url(), "anthropic_version": "2023-06-01", "max_tokens": 9});
    let model = json!({"provider": "anthropic", "name": "m", "options": options});
    json!({"route_type": "llm/v1/chat", "model": model, "auth": {"header_name": "x-api-key", "header_value": "key"}})
}

/// Returns a service that is a language model too. Its answers are chunked by turns, and long except for `/short`.
fn long_answers() -> Backend {
    let long = answer_with(&"x".repeat(LENGTH));
    let chunked =
        format!("HTTP/1.1 200 OK\r\n{FIELDS}Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{long}\r\n0\r\n\r\n", long.len());
    let answers = [response("200 OK", FIELDS, &long), chunked];
    let count = AtomicUsize::new(0);
    Backend::answering(move |request| match request.target() {
        "/short" => response("200 OK", FIELDS, &answer_with("x")),
        _ => answers[count.fetch_add(1, Relaxed) % 2].clone(),
    })
}

/// Returns a service whose answers have this text, in gzip.
fn compressing(text: &str) -> Backend {
    let packed = gzip(answer_with(text).as_bytes());
    let head = format!("HTTP/1.1 200 OK\r\n{FIELDS}Content-Encoding: gzip\r\nContent-Length: {}\r\n\r\n", packed.len());
    Backend::always([head.as_bytes(), &packed].concat())
}

fn answer_with(text: &str) -> String {
    json!({"content": [{"type": "text", "text": text}], "stop_reason": "end_turn"}).to_string()
}

/// Checks that each client of a burst gets the long response that a single client gets.
fn assert_burst_is_served(node: &Node, http2_address: SocketAddr) {
    let alone = outcome(post_by_http1(node.proxy, "/"));
    assert!(matches!(alone, Ok((200, LENGTH..))), "{alone:?}");
    assert_eq!(burst(node, http2_address), vec![alone; CLIENTS]);
    assert!(node.memory().data_peak_mb <= MEMORY_MIB as f64, "{:?}", node.memory());
}

/// Sends many requests at once by both versions of HTTP. Afterwards the node's peak is that of the burst.
fn burst(node: &Node, http2_address: SocketAddr) -> Vec<Outcome> {
    gauges::reset_peak(node.pid());
    let proxy = node.proxy;
    let ready = Barrier::new(CLIENTS);
    let post = |number: usize| {
        let connection = (number % 2 == 1).then(|| http2::Connection::open(http2_address, WAIT_MAX).unwrap());
        ready.wait();

        let Some(connection) = connection else { return outcome(post_by_http1(proxy, "/")) };
        let headers = [("Content-Type".to_owned(), "application/json".to_owned())];
        outcome(connection.request("POST", "/", &headers, REQUEST.as_bytes(), WAIT_MAX))
    };
    thread::scope(|scope| {
        let clients = Vec::from_iter((0..CLIENTS).map(|number| scope.spawn(move || post(number))));
        Vec::from_iter(clients.into_iter().map(|client| client.join().unwrap()))
    })
}

pub(super) fn post_by_http1(proxy: SocketAddr, path: &str) -> std::io::Result<Response> {
    read_last_response(begin_post(proxy, path), "POST", WAIT_MAX)
}

pub(super) fn begin_post(proxy: SocketAddr, path: &str) -> TcpStream {
    let fields = format!("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close", REQUEST.len());
    requests::begin(proxy, format!("POST {path} HTTP/1.1\r\nHost: app\r\n{fields}\r\n\r\n{REQUEST}"))
}

pub(super) fn outcome(response: std::io::Result<Response>) -> Outcome {
    response.map(|response| (response.status, response.body.len())).map_err(|error| error.to_string())
}
