//! Plugin phases with HTTP/1.0, HTTP/1.1 and HTTP/2 clients, using the plugins of `plugin::test_plugins`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::testing::sink::{LogServer, TcpOnly};
use tidegate_plugins::testing::tools::{FakeTools, ToolScript};
use uuid::Uuid;

use crate::tests::backend::TestBackend;
use crate::tests::gateway::{Gateway, entity, plain_route, plain_service, until};
use crate::tests::http2;

const HELLO: &str = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello";
const CHUNKS: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n4\r\ndefg\r\n0\r\n\r\n";

fn plugin(id: u128, name: &str, scope: Value, config: Value) -> std::sync::Arc<Entity> {
    let doc = json!({
        "name": name, "route": null, "service": null, "consumer": null, "config": config, "enabled": true
    });
    entity(Kind::PLUGINS, id, doc, scope)
}

/// Returns a configuration with the route `/` with these plugins, and the route `/plain` without plugins.
fn entities(backend: &TestBackend, plugins: &[(&str, Value)]) -> Vec<std::sync::Arc<Entity>> {
    let mut all = vec![
        entity(Kind::SERVICES, 1, plain_service(backend.address), json!({})),
        entity(Kind::ROUTES, 2, plain_route(), json!({})),
        entity(Kind::ROUTES, 3, plain_route(), json!({"name": "plain", "paths": ["/plain"]})),
    ];
    for (number, (name, config)) in plugins.iter().enumerate() {
        let scope = match *name {
            "probe-rewrites" => json!({}),
            _ => json!({"route": {"id": Uuid::from_u128(2)}}),
        };
        all.push(plugin(10 + number as u128, name, scope, config.clone()));
    }
    all
}

fn gateway(backend: &TestBackend, plugins: &[&str]) -> Gateway {
    let plugins: Vec<_> = plugins.iter().map(|name| (*name, json!({}))).collect();
    Gateway::with_entities(entities(backend, &plugins), |options| options.listen[0].http2 = true)
}

/// Sends the same request with HTTP/1.1, HTTP/1.0 and HTTP/2, and returns the response bodies.
fn bodies(gateway: &Gateway, method: &str, target: &str) -> Vec<String> {
    let one = gateway.fetch(&format!("{method} {target} HTTP/1.1\r\nHost: a\r\n\r\n"));
    let old = gateway.fetch(&format!("{method} {target} HTTP/1.0\r\nHost: a\r\n\r\n"));
    let request = Request::builder().method(method).uri(format!("http://a{target}")).body(Bytes::new()).unwrap();
    let two = http2::send_all(gateway.address(), vec![request]).remove(0).1.unwrap();
    vec![one.text().to_owned(), old.text().to_owned(), String::from_utf8(two.to_vec()).unwrap()]
}

#[test]
fn response_bodies_are_filtered_in_pieces_or_as_a_whole() {
    let backend = TestBackend::responding(HELLO);
    assert_eq!(bodies(&gateway(&backend, &["probe-shouts"]), "GET", "/"), ["HELLO!"; 3]);
    assert_eq!(bodies(&gateway(&backend, &["probe-wraps"]), "GET", "/"), ["[5]hello"; 3]);
    // By priority, the body is first changed to upper case, then wrapped.
    assert_eq!(bodies(&gateway(&backend, &["probe-wraps", "probe-shouts"]), "GET", "/"), ["[6]HELLO!"; 3]);
    assert_eq!(bodies(&gateway(&backend, &["probe-shouts"]), "GET", "/plain"), ["hello"; 3]);
    let chunked = TestBackend::responding(CHUNKS);
    assert_eq!(bodies(&gateway(&chunked, &["probe-shouts", "probe-wraps"]), "GET", "/"), ["[8]ABCDEFG!"; 3]);
    let long = "x".repeat(300_000);
    let response =
        format!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n{:x}\r\n{long}\r\n0\r\n\r\n", long.len());
    let backend = TestBackend::responding(response);
    let all = bodies(&gateway(&backend, &["probe-shouts", "probe-wraps"]), "GET", "/");
    assert!(all.iter().all(|body| *body == long.to_uppercase() + "!"));
}

#[test]
fn a_filtered_body_has_no_length_and_the_connection_is_reused() {
    let backend = TestBackend::responding(HELLO);
    let gateway = gateway(&backend, &["probe-shouts"]);
    let mut client = gateway.connect();
    for _ in 0..3 {
        client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        let response = client.read_response("GET");
        assert_eq!((response.text(), response.header("content-length")), ("HELLO!", None));
    }
    // This request is rejected before routing, so the route's plugins do not filter the response.
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n");
    assert!(!client.read_response("GET").text().ends_with('!'), "rejected before routing");
}

#[test]
fn later_phases_read_the_original_request_head() {
    let backend = TestBackend::responding(HELLO);
    let gateway = gateway(&backend, &["probe-rewrites"]);
    let check = |response: &dyn Fn(&str) -> Option<String>| {
        assert_eq!(response("x-seen").as_deref(), Some("mine"));
        assert_eq!(response("x-noted").as_deref(), Some("noted"));
        let received = backend.last_request();
        assert_eq!((received.header("x-original"), received.header("x-rewritten")), (None, Some("1")));
    };
    for version in ["1.0", "1.1"] {
        let response = gateway.fetch(&format!("GET / HTTP/{version}\r\nHost: a\r\nX-Original: mine\r\n\r\n"));
        check(&|name| response.header(name).map(str::to_owned));
    }
    let request = Request::get("http://a/").header("x-original", "mine").body(Bytes::new()).unwrap();
    let (head, _) = http2::send_all(gateway.address(), vec![request]).remove(0);
    check(&|name| Some(head.headers.get(name)?.to_str().unwrap().to_owned()));
    // Without a route, only global plugins run, and not their `access` phase.
    let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\nX-Original: mine\r\nTransfer-Encoding: x\r\n\r\n");
    assert_eq!((response.status, response.header("x-seen")), (400, Some("mine")));
}

#[test]
fn plugins_see_all_fields_that_are_forwarded() {
    let many = |count: usize| (0..count).map(|number| format!("X-{number}: {number}\r\n")).collect::<String>();
    let backend =
        TestBackend::responding(format!("HTTP/1.1 200 OK\r\n{}X-Seen: theirs\r\nContent-Length: 0\r\n\r\n", many(200)));
    let gateway = gateway(&backend, &["probe-rewrites"]);
    for before in [90, 200] {
        let response = gateway.fetch(&format!("GET / HTTP/1.1\r\nHost: a\r\n{}X-Original: mine\r\n\r\n", many(before)));
        // The plugin sets `X-Seen` to the request's `X-Original`.
        assert_eq!((response.header("x-seen"), response.header("x-199")), (Some("mine"), Some("199")));
        assert_eq!(backend.last_request().header("x-89"), Some("89"));
    }
    assert_eq!(backend.last_request().header("x-199"), Some("199"));
}

#[test]
fn a_response_streamed_by_a_plugin_is_sent_and_may_be_incomplete() {
    let backend = TestBackend::responding(HELLO);
    let gateway = gateway(&backend, &["probe-streams"]);
    assert_eq!(bodies(&gateway, "GET", "/"), ["one,two,three"; 3]);
    assert_eq!(bodies(&gateway, "POST", "/"), ["one,two,three"; 3]);
    let mut client = gateway.connect();
    client.send(b"GET /?break HTTP/1.1\r\nHost: a\r\n\r\n");
    assert!(client.read_head().starts_with("HTTP/1.1 202 "));
    let rest = client.read_to_end();
    assert!(rest.starts_with(b"4\r\none,\r\n") && !rest.ends_with(b"0\r\n\r\n"), "{rest:?}");
    let request = Request::get("http://a/?break").body(Bytes::new()).unwrap();
    assert!(http2::send_all(gateway.address(), vec![request]).remove(0).1.is_none());
    assert_eq!(backend.requests().len(), 0);
}

#[test]
fn plugin_state_survives_a_configuration_reload() {
    let backend = TestBackend::responding(HELLO);
    let build = |config: Value| entities(&backend, &[("probe-counts", config)]);
    let mut gateway = Gateway::with_entities(build(json!({})), |_| {});
    let count = |gateway: &Gateway| {
        let response = gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n");
        response.header("x-count").map(str::to_owned)
    };
    assert_eq!((count(&gateway).as_deref(), count(&gateway).as_deref()), (Some("1"), Some("2")));
    gateway.reload(build(json!({"changed": true})));
    assert_eq!(count(&gateway).as_deref(), Some("3"));
    gateway.reload(entities(&backend, &[]));
    assert_eq!(count(&gateway), None);
    gateway.reload(build(json!({})));
    assert_eq!(count(&gateway).as_deref(), Some("1"), "another instance begins anew");
}

/// The gateway has one worker, so a blocked thread would delay all requests. A thousand concurrent waits must take
/// about as long as one, and must not delay other requests.
#[test]
fn waiting_plugins_do_not_block_other_requests() {
    const WAITS: usize = 1_000;
    let backend = TestBackend::responding(HELLO);
    let waiting = |ms: u64| {
        let gateway = Gateway::with_entities(entities(&backend, &[("probe-waits", json!({"ms": ms}))]), |_| {});
        let begin = |_| {
            let mut client = gateway.connect();
            client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
            client
        };
        let clients = Vec::from_iter((0..WAITS).map(begin));
        (gateway, clients)
    };

    // These waits outlast the test.
    let (gateway, clients) = waiting(600_000);
    let mut plain = gateway.connect();
    plain.send(b"GET /plain HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_eq!(plain.read_response("GET").text(), "hello");
    assert!(until(|| gateway.traffic.writing.load(Relaxed) == WAITS as u64));
    drop((gateway, clients));

    let (_gateway, clients) = waiting(50);
    for mut client in clients {
        assert_eq!(client.read_response("GET").text(), "hello");
    }
    let resumed = backend.requests().iter().filter(|received| received.header("x-waited") == Some("twice")).count();
    assert_eq!(resumed, WAITS);
}

#[test]
fn a_disconnected_client_ends_the_wait() {
    let backend = TestBackend::responding(HELLO);
    let plugins = [("probe-waits", json!({"ms": 60_000}))];
    let gateway = Gateway::with_entities(entities(&backend, &plugins), |_| {});
    let mut client = gateway.connect();
    client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n");
    drop(client);
    assert!(until(|| gateway.log_lines().len() == 1));
    assert!(gateway.log_lines()[0].contains("\" 499 0 "));
    assert!(gateway.becomes_idle());
    assert_eq!(backend.requests().len(), 0);
}

/// Log documents of a test's exchanges, as a log server received them.
struct LoggedExchanges {
    port: u16,
    documents: Vec<Value>,
}

impl LoggedExchanges {
    /// Runs `ask`, which sends requests and returns their number, and waits for the log documents of all of them.
    fn of(backend: &TestBackend, plugins: &[(&str, Value)], ask: impl FnOnce(&mut Gateway) -> usize) -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let _entered = runtime.enter();
        let (server, fake) = (runtime.block_on(LogServer::start()), FakeTools::new(ToolScript::default()));
        let tools = Tools { outbound: Arc::new(TcpOnly), ..fake.tools() };
        let mut entities = entities(backend, plugins);
        let logs = plugin(30, "probe-logs", json!({}), json!({"port": server.address.port()}));
        entities.push(logs);
        entities.push(entity(
            Kind::CONSUMERS,
            4,
            json!({"username": "ann", "custom_id": null, "tags": null}),
            json!({}),
        ));
        let credential = json!({"key": "k", "ttl": null, "consumer": {"id": Uuid::from_u128(4)}, "created_at": 1});
        entities.push(entity(Kind::KEYAUTH_CREDENTIALS, 5, credential, json!({})));
        let mut gateway = Gateway::with_tools(entities, tools, |options| options.listen[0].http2 = true);
        let count = ask(&mut gateway);
        let lines = runtime.block_on(server.lines(count));
        runtime.block_on(fake.stop());
        let port = gateway.address().port();
        Self { port, documents: lines.iter().map(|line| serde_json::from_str(line).unwrap()).collect() }
    }

    /// Compares values of a document. The keys are JSON pointers.
    fn check(&self, at: usize, expected: &[(&str, Value)]) {
        let document = &self.documents[at];
        for (pointer, expected) in expected {
            assert_eq!(document.pointer(pointer).unwrap_or(&Value::Null), expected, "{pointer} of {document:#}");
        }
    }
}

#[test]
fn exchanges_are_logged_to_a_server() {
    let backend = TestBackend::responding(HELLO);
    let key_auth = json!({
        "key_names": ["apikey"], "hide_credentials": false, "anonymous": null, "key_in_header": true,
        "key_in_query": true, "key_in_body": false, "run_on_preflight": true, "realm": null
    });
    let post = "POST /b?x=1&y HTTP/1.1\r\nHost: API.test:81\r\nApikey: k\r\nTransfer-Encoding: chunked\r\n\r\n\
        3\r\nabc\r\n0\r\n\r\n";
    let exchanges = LoggedExchanges::of(&backend, &[("key-auth", key_auth)], |gateway| {
        assert_eq!(gateway.fetch(post).text(), "hello");
        assert_eq!(gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n").status, 401);
        assert_eq!(gateway.fetch("GET /?a b HTTP/1.1\r\nHost: a\r\n\r\n").status, 400);
        let request = Request::get("http://a/plain").body(Bytes::new()).unwrap();
        assert_eq!(http2::send_all(gateway.address(), vec![request]).remove(0).1.unwrap(), "hello");
        4
    });
    let uuid = |number| json!(Uuid::from_u128(number));
    exchanges.check(
        0,
        &[
            ("/request/method", json!("POST")),
            ("/request/uri", json!("/b?x=1&y")),
            ("/request/url", json!(format!("http://api.test:{}/b?x=1&y", exchanges.port))),
            ("/request/querystring", json!({"x": "1", "y": true})),
            (
                "/request/headers",
                json!({"apikey": "REDACTED", "host": "API.test:81", "transfer-encoding": "chunked",
            "x-consumer-id": uuid(4), "x-consumer-username": "ann", "x-credential-identifier": uuid(5)}),
            ),
            ("/response/status", json!(200)),
            ("/response/headers/content-length", json!("5")),
            ("/response/headers/via", json!(concat!("1.1 tidegate/", env!("CARGO_PKG_VERSION")))),
            ("/upstream_uri", json!("/b?x=1&y")),
            ("/upstream_status", json!("200")),
            ("/source", json!("upstream")),
            ("/tries/0/ip", json!(backend.address.ip().to_string())),
            ("/tries/0/port", json!(backend.address.port())),
            ("/tries/0/state", Value::Null),
            ("/route/id", uuid(2)),
            ("/service/id", uuid(1)),
            ("/consumer/username", json!("ann")),
            ("/authenticated_entity/id", uuid(5)),
            ("/correlation_id", json!("of probe-logs")),
            ("/client_ip", json!("127.0.0.1")),
        ],
    );
    let unauthorized = [
        ("/response/status", json!(401)),
        ("/source", json!("kong")),
        ("/latencies/proxy", json!(-1)),
        ("/tries", json!([])),
        ("/upstream_uri", json!("/")),
        ("/upstream_status", json!("")),
        ("/route/id", uuid(2)),
        ("/consumer", Value::Null),
    ];
    exchanges.check(1, &unauthorized);
    let refused = [("/response/status", json!(400)), ("/route", Value::Null), ("/tries", Value::Null)];
    exchanges.check(2, &refused);
    exchanges.check(3, &[("/request/uri", json!("/plain")), ("/route/id", uuid(3)), ("/consumer", Value::Null)]);
}

#[test]
fn each_try_is_logged() {
    let backend = TestBackend::responding("");
    let exchanges = LoggedExchanges::of(&backend, &[], |gateway| {
        assert_eq!(gateway.fetch("GET / HTTP/1.1\r\nHost: a\r\n\r\n").status, 502);
        1
    });
    let failed = json!("failed");
    exchanges.check(
        0,
        &[
            ("/response/status", json!(502)),
            ("/upstream_status", json!("502, 502, 502")),
            ("/source", json!("kong")),
            ("/tries/0/state", failed.clone()),
            ("/tries/2/state", failed),
            ("/tries/2/code", json!(502)),
            ("/tries/3", Value::Null),
        ],
    );
}

/// Starts a proxy with `concurrency-limiting`, a queue of two, and the plugin `next`.
fn with_places(backend: &TestBackend, limit: u32, next: (&str, Value)) -> Gateway {
    let config = json!({
        "limit": limit, "limit_by": "ip", "policy": "local", "queue_size": 2, "queue_timeout": 600_000,
        "hide_client_headers": false, "error_code": 429, "error_message": "full"
    });
    Gateway::with_entities(entities(backend, &[("concurrency-limiting", config), next]), |_| {})
}

fn has_places(gateway: &Gateway, held: u64, waiting: u64) -> bool {
    until(|| {
        let stats = gateway.counters.in_progress().stats();
        (stats.held, stats.waiting, stats.refused) == (held, waiting, 0)
    })
}

#[test]
fn a_panic_in_any_phase_frees_the_place_of_its_exchange_and_no_other() {
    let backend = TestBackend::responding(HELLO);
    let gateway = with_places(&backend, 2, ("probe-panics", json!({})));
    let mut uploading = gateway.connect();
    uploading.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n");
    assert!(has_places(&gateway, 1, 0));
    for phase in ["access", "header_filter", "log"] {
        let mut client = gateway.connect();
        client.send(format!("GET /?{phase} HTTP/1.1\r\nHost: a\r\n\r\n").as_bytes());
        client.read_to_end();
        assert!(has_places(&gateway, 1, 0), "{phase}");
    }
    uploading.send(b"x");
    assert_eq!(uploading.read_response("POST").status, 200);
    assert!(has_places(&gateway, 0, 0));
}

#[test]
fn a_queued_upload_leaves_with_its_client_or_is_forwarded_whole() {
    let backend = TestBackend::responding(HELLO);
    let gateway = with_places(&backend, 1, ("probe-counts", json!({})));
    for length in [10_000, 300_000] {
        let body = "x".repeat(length);
        let plain = format!("Content-Length: {length}\r\n\r\n{body}");
        let chunks = "a\r\nxxxxxxxxxx\r\n".repeat(length / 10);
        for rest in [plain, format!("Transfer-Encoding: chunked\r\n\r\n{chunks}0\r\n\r\n")] {
            let [mut holder, mut impatient, mut patient] = [(); 3].map(|()| gateway.connect());
            holder.send(b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\n");
            assert!(has_places(&gateway, 1, 0));
            for client in [&mut impatient, &mut patient] {
                client.send(format!("POST / HTTP/1.1\r\nHost: a\r\n{rest}").as_bytes());
            }
            assert!(has_places(&gateway, 1, 2));
            drop(impatient);
            assert!(has_places(&gateway, 1, 1), "{length}");
            drop(holder);
            assert_eq!(patient.read_response("POST").status, 200);
            assert!(backend.last_request().body == body.as_bytes() && has_places(&gateway, 0, 0));
        }
    }
}

#[test]
fn requests_that_still_wait_at_the_end_of_a_shutdown_are_refused() {
    let backend = TestBackend::responding(HELLO);
    let mut gateway = with_places(&backend, 1, ("probe-waits", json!({"ms": 600_000})));
    let mut clients = [(); 3].map(|()| gateway.connect());
    clients.iter_mut().for_each(|client| client.send(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"));
    assert!(has_places(&gateway, 1, 2));
    gateway.drain(Duration::from_millis(10));
    for response in clients.map(|mut client| client.read_response("GET")) {
        let headers = ["retry-after", "connection"].map(|name| response.header(name));
        assert_eq!((response.status, headers), (503, [Some("1"), Some("close")]));
    }
}
