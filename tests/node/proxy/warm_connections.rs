//! Connections that are opened in advance. A slow TLS handshake makes a server on the loopback interface a far one.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Barrier, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use hickory_resolver::proto::rr::RData;
use hickory_resolver::proto::rr::rdata::A;
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::http2_frames::{END_HEADERS, END_STREAM, GOAWAY, HEADERS, SETTINGS, field, frame};
use crate::harness::name_server::{NameServer, TTL_S};
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::rollouts::{fill, start};

type TlsStream = BufReader<StreamOwned<ServerConnection, TcpStream>>;

struct FarServer {
    backend: Backend,
    connections: Arc<Mutex<Vec<Seen>>>,
    /// Once this is set, the server answers no handshake, and counts the connections that wait for one.
    stalled: Arc<OnceLock<AtomicUsize>>,
}

/// A connection whose handshake is complete.
#[derive(Clone, Copy, Debug)]
struct Seen {
    opened_at: Instant,
    requests: usize,
    is_open: bool,
}

impl FarServer {
    /// `serve` gets each connection, and a function that counts a request and returns the number so far.
    fn start(serve: impl Fn(&mut TlsStream, &dyn Fn() -> usize) -> io::Result<()> + Send + Sync + 'static) -> Self {
        let generated = rcgen::generate_simple_self_signed(["far.test".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(generated.signing_key.serialize_der()).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let mut config = config.with_single_cert(vec![generated.cert.der().clone()], key).unwrap();
        config.alpn_protocols = vec![b"h2".to_vec()];
        let (config, connections) = (Arc::new(config), Arc::<Mutex<Vec<Seen>>>::default());
        let stalled = Arc::<OnceLock<AtomicUsize>>::default();
        let (seen, waiting) = (Arc::clone(&connections), Arc::clone(&stalled));
        let backend = Backend::with_handler(move |mut socket| {
            if let Some(count) = waiting.get() {
                count.fetch_add(1, SeqCst);
                let _ = io::copy(&mut socket, &mut io::sink());
                count.fetch_sub(1, SeqCst);
                return;
            }
            thread::sleep(Duration::from_millis(50));
            let mut session = ServerConnection::new(Arc::clone(&config)).unwrap();
            if session.complete_io(&mut socket).is_err() {
                return;
            }
            let mut all = seen.lock().unwrap();
            let number = all.len();
            all.push(Seen { opened_at: Instant::now(), requests: 0, is_open: true });
            drop(all);
            let count = || {
                let own = &mut seen.lock().unwrap()[number];
                own.requests += 1;
                own.requests
            };
            let _ = serve(&mut BufReader::new(StreamOwned::new(session, socket)), &count);
            seen.lock().unwrap()[number].is_open = false;
        });
        Self { backend, connections, stalled }
    }

    /// Starts a server for HTTP/1.1 that closes each connection after this number of responses. `name` is its `Server`
    /// header.
    fn closing_after(responses: usize, name: &str) -> Self {
        Self::http1(responses, format!("Server: {name}"), 2)
    }

    /// Starts a server for HTTP/1.1 that adds `header` to each response, and closes a connection after `responses` of
    /// them. It holds requests for `/together` until `at_once` have arrived, and answers `/refused` with 503.
    fn http1(responses: usize, header: String, at_once: usize) -> Self {
        let together = Barrier::new(at_once);
        Self::start(move |stream, count| {
            loop {
                let lines = stream.lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
                let head = lines.collect::<io::Result<Vec<_>>>()?;
                let Some(line) = head.first() else { return Ok(()) };
                if line.contains("/together") {
                    together.wait();
                }
                let is_last = count() == responses;
                let connection = if is_last { "close" } else { "keep-alive" };
                let fields = format!("{header}\r\nContent-Length: 0\r\nConnection: {connection}");
                let status = if line.contains("/refused") { "503 Service Unavailable" } else { "200 OK" };
                write!(stream.get_mut(), "HTTP/1.1 {status}\r\n{fields}\r\n\r\n")?;
                if is_last {
                    return Ok(());
                }
            }
        })
    }

    /// Starts a server for HTTP/2 that answers one request on each connection, and ends the connection after 1.5 s, or
    /// later while `delay` is locked.
    fn http2(delay: Arc<Mutex<()>>) -> Self {
        Self::start(move |stream, count| {
            stream.read_exact(&mut [0; 24])?;
            stream.get_mut().write_all(&[frame(SETTINGS, 0, 0, &[]), frame(SETTINGS, 1, 0, &[])].concat())?;
            skip_to_request(stream)?;
            count();
            stream.get_mut().write_all(&frame(HEADERS, END_HEADERS | END_STREAM, 1, &field(":status", "200")))?;
            thread::sleep(Duration::from_millis(1_500));
            drop(delay.lock());
            stream.get_mut().write_all(&frame(GOAWAY, 0, 0, &[0, 0, 0, 1, 0, 0, 0, 0]))?;
            io::copy(stream, &mut io::sink()).map(drop)
        })
    }

    fn url(&self) -> String {
        format!("https://{}", self.backend.address)
    }

    /// Returns the connections without a request, the oldest first.
    fn spares(&self) -> Vec<Seen> {
        self.connections.lock().unwrap().iter().copied().filter(|seen| seen.requests == 0).collect()
    }
}

/// Reads HTTP/2 frames up to the head of a request.
fn skip_to_request(stream: &mut TlsStream) -> io::Result<()> {
    let mut header = [0; 9];
    while header[3] != HEADERS {
        stream.read_exact(&mut header)?;
        stream.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([header[1], header[2]]))])?;
    }
    Ok(())
}

fn node(warm_connections: &str) -> Node {
    let settings = [("nginx_worker_processes", "1"), ("upstream_warm_connections", warm_connections)];
    Node::started([("database", "embedded")].into_iter().chain(settings))
}

fn add_service(node: &Node, name: &str, service: &Value) {
    node.admin_ok("PUT", &format!("/services/{name}"), service);
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"name": name, "paths": [format!("/{name}")]}));
}

fn get(node: &Node, path: &str) {
    assert_eq!(node.status_of(path), 200, "{path}");
}

fn get_together(node: &Node, name: &str, count: usize) {
    thread::scope(|scope| (0..count).for_each(|_| drop(scope.spawn(|| get(node, &format!("/{name}/together"))))));
}

/// Needs two connections at once, and then uses both up.
fn use_two_connections(node: &Node, name: &str) {
    (0..3).for_each(|_| get_together(node, name, 2));
}

fn metric(node: &Node, sample: &str) -> u64 {
    node.metric(sample).unwrap() as u64
}

#[test]
fn a_far_server_gets_spares_while_it_is_healthy_and_other_servers_get_none() {
    let (mut node, switched_off) = (node("on"), node("off"));
    let [far, tagged, synchronous, of_other_node] = [3, 3, 1, 3].map(|count| FarServer::closing_after(count, "a"));
    let threaded = FarServer::closing_after(3, "gunicorn/20.1.0");
    let checks = json!({"passive": {"unhealthy": {"tcp_failures": 1}}});
    node.admin_ok("POST", "/upstreams", &json!({"name": "far", "healthchecks": checks}));
    let target = far.backend.address.to_string();
    node.admin_ok("POST", "/upstreams/far/targets", &json!({"target": target}));
    add_service(&node, "far", &json!({"url": "https://far", "tags": ["warm-connections:2"]}));
    add_service(&node, "tagged", &json!({"url": tagged.url(), "tags": ["warm-connections:off"]}));
    add_service(&node, "synchronous", &json!({"url": synchronous.url()}));
    add_service(&node, "threaded", &json!({"url": threaded.url()}));
    add_service(&switched_off, "far", &json!({"url": of_other_node.url()}));
    use_two_connections(&switched_off, "far");
    for name in ["tagged", "synchronous", "threaded", "far"] {
        use_two_connections(&node, name);
    }

    // The first spares expire. One of them stays, and shows that their successors may be used for longer.
    node.wait_for("the spares are not renewed", WAIT_MAX, |_| {
        let spares = far.spares();
        let age_ms = |number: usize| spares[number].opened_at.elapsed().as_millis();
        spares.len() >= 4 && age_ms(0) > 5_000 && age_ms(spares.len() - 1) > 300
    });
    let waited = metric(&node, r#"tidegate_upstream_requests_total{connection="waited"}"#);
    get(&node, "/far");
    assert_eq!(metric(&node, r#"tidegate_upstream_requests_total{connection="waited"}"#), waited);
    node.wait_for("the requests are not counted", WAIT_MAX, |node| {
        metric(node, r#"tidegate_upstream_requests_total{connection="ready"}"#) == 25 - waited
    });
    assert!(metric(&node, "tidegate_upstream_spare_connections_total") >= 4);
    assert_eq!([&tagged, &synchronous, &threaded, &of_other_node].map(|server| server.spares().len()), [0; 4]);

    let response = node.admin("PUT", &format!("/upstreams/far/targets/{target}/unhealthy"), &json!({})).unwrap();
    assert_eq!(response.status, 204);
    node.wait_for("an unhealthy target keeps its spares", WAIT_MAX, |_| far.spares().iter().all(|seen| !seen.is_open));
}

#[test]
fn spares_end_with_a_change_of_their_service() {
    let mut node = node("on");
    let new_certificate = || {
        let pair = rcgen::generate_simple_self_signed(["client.test".to_owned()]).unwrap();
        json!({"cert": pair.cert.pem(), "key": pair.signing_key.serialize_pem()})
    };
    let id = node.admin_ok("POST", "/certificates", &new_certificate())["id"].take();
    let names = ["deleted", "tagged", "balanced", "certified", "steered", "tried", "unchanged"];
    let servers = names.map(|_| FarServer::closing_after(3, "a"));
    let target = servers[2].backend.address.to_string();
    node.admin_ok("PUT", "/upstreams/balanced", &json!({}));
    node.admin_ok("POST", "/upstreams/balanced/targets", &json!({"target": target}));
    let chosen = servers[4].backend.address.to_string();
    node.admin_ok("PUT", "/upstreams/chosen", &json!({}));
    node.admin_ok("POST", "/upstreams/chosen/targets", &json!({"target": chosen}));
    for (name, server) in names.iter().zip(&servers) {
        let service = match *name {
            "steered" | "tried" => json!({"url": "https://127.0.0.1:1"}),
            "balanced" => json!({"url": "https://balanced"}),
            "certified" => json!({"url": server.url(), "client_certificate": {"id": id}}),
            _ => json!({"url": server.url()}),
        };
        add_service(&node, name, &service);
    }
    let steering = json!({"name": "pre-function", "config": {"access": ["kong.service.set_upstream('chosen')"]}});
    node.admin_ok("POST", "/routes/steered/plugins", &steering);
    fill(&node, "trial", &[("PATCH /services/tried", json!({"url": servers[5].url()}))]);
    start(&node, "trial", json!([{"seconds": 600}]));
    names.iter().for_each(|name| use_two_connections(&node, name));
    let has_spare = |server: &FarServer| server.spares().iter().any(|seen| seen.is_open);
    node.wait_for("a server gets no spare", WAIT_MAX, |_| servers.iter().all(has_spare));

    for (method, path, body) in [
        ("DELETE", "/routes/deleted".to_owned(), Value::Null),
        ("DELETE", "/services/deleted".to_owned(), Value::Null),
        ("PATCH", "/services/tagged".to_owned(), json!({"tags": ["warm-connections:off"]})),
        ("DELETE", format!("/upstreams/balanced/targets/{target}"), Value::Null),
        ("DELETE", format!("/upstreams/chosen/targets/{chosen}"), Value::Null),
        ("POST", "/rollouts/trial/abort".to_owned(), json!({})),
        ("PATCH", format!("/certificates/{}", id.as_str().unwrap()), new_certificate()),
    ] {
        assert!(node.admin(method, &path, &body).unwrap().status < 300, "{path}");
    }
    node.wait_for("the spares do not follow the changes", WAIT_MAX, |_| {
        servers.each_ref().map(has_spare) == names.map(|name| name == "unchanged")
    });
}

#[test]
fn spares_whose_handshakes_hang_are_bounded_and_give_way() {
    // With 256 files, the node opens at most 64 connections to services, and spares only up to 32. 24 are idle.
    for (files, servers, at_once, bound) in [(2_048, 5, 32, 128), (256, 1, 24, 8)] {
        let mut node = Node::new([("database", "embedded"), ("nginx_worker_processes", "1")]);
        node.limits = Some(format!("ulimit -n {files}"));
        let mut node = node.into_ready();
        let servers =
            Vec::from_iter((0..servers).map(|_| FarServer::http1(9, "Keep-Alive: timeout=1".into(), at_once)));
        for (number, server) in servers.iter().enumerate() {
            let service = json!({"url": server.url(), "connect_timeout": 600_000, "tags": ["warm-connections:on"]});
            add_service(&node, &format!("s{number}"), &service);
            get_together(&node, &format!("s{number}"), at_once);
            server.stalled.set(AtomicUsize::new(0)).unwrap();
        }
        let waiting = || servers.iter().map(|server| server.stalled.get().unwrap().load(SeqCst)).sum::<usize>();
        node.wait_for("too few spares are opened", WAIT_MAX, |_| waiting() >= bound);
        // A node that ignored the bound would open further spares within this second.
        thread::sleep(Duration::from_secs(1));
        assert_eq!(waiting(), bound, "{files} files");

        let busy = FarServer::http1(1, "Server: a".into(), 62);
        add_service(&node, "busy", &json!({"url": busy.url(), "retries": 0}));
        get_together(&node, "busy", 62);
        for number in 0..servers.len() {
            node.admin_ok("PATCH", &format!("/services/s{number}"), &json!({"tags": ["warm-connections:off"]}));
        }
        node.wait_for("spares outlive the tag", WAIT_MAX, |_| waiting() == 0);
    }
}

#[test]
fn the_last_http2_connection_to_a_far_server_is_replaced_unless_its_service_has_changed() {
    let (mut node, delay) = (node("on"), Arc::default());
    let [changed, unchanged] = [(); 2].map(|()| FarServer::http2(Arc::clone(&delay)));
    let servers = [("changed", &changed), ("unchanged", &unchanged)];
    for (name, server) in servers {
        add_service(&node, name, &json!({"url": server.url(), "tags": ["http-version:2"]}));
    }
    for number in 0..2 {
        let until_changed = delay.lock();
        get(&node, "/changed");
        node.admin_ok("PATCH", "/services/changed?wait=all", &json!({"retries": number}));
        drop(until_changed);
        get(&node, "/unchanged");
        node.wait_for("a connection stays", WAIT_MAX, |_| {
            servers.iter().all(|(_, server)| !server.connections.lock().unwrap()[number].is_open)
        });
    }
    node.wait_for("no successor is opened", WAIT_MAX, |_| unchanged.spares().len() == 1);
    get(&node, "/unchanged");
    assert_eq!(unchanged.connections.lock().unwrap()[2].requests, 1);
    assert!(changed.spares().is_empty());
}

#[test]
fn all_workers_share_one_spare_until_the_server_refuses() {
    let mut node = Node::started([("database", "embedded"), ("nginx_worker_processes", "4")]);
    let server = FarServer::http1(9, "Keep-Alive: timeout=1".into(), 16);
    add_service(&node, "far", &json!({"url": server.url()}));
    // One request waits long for the others, so that the delays of a busy machine are usual ones.
    thread::scope(|scope| {
        scope.spawn(|| get(&node, "/far/together"));
        thread::sleep(Duration::from_secs(1));
        get_together(&node, "far", 15);
    });
    node.wait_for("the spare is not renewed", WAIT_MAX, |_| server.spares().len() >= 3);
    // The node has at most three, but the server may be late to see a close.
    let open_spares = || server.spares().iter().filter(|seen| seen.is_open).count();
    node.wait_for("there are too many spares", WAIT_MAX, |_| (1..=3).contains(&open_spares()));

    for _ in 0..8 {
        get(&node, "/far");
    }
    assert_eq!(node.status_of("/far/refused"), 503);
    node.wait_for("spares outlast a refusal", WAIT_MAX, |_| open_spares() == 0);
}

#[test]
fn spares_end_when_dns_drops_their_address() {
    let names = NameServer::start();
    names.add("far.test");
    let mut node = names.node();
    let delay = Arc::<Mutex<()>>::default();
    let [direct, balanced] = [(); 2].map(|()| FarServer::http1(9, "Keep-Alive: timeout=1".into(), 2));
    let [direct2, balanced2] = [(); 2].map(|()| FarServer::http2(Arc::clone(&delay)));
    let http1 = [("a", &direct), ("balanced-b", &balanced)];
    let http2 = [("c", &direct2), ("balanced-d", &balanced2)];
    for (servers, tag) in [(http1, "http-version:1.1"), (http2, "http-version:2")] {
        for (name, server) in servers {
            let mut host = format!("far.test:{}", server.backend.address.port());
            if name.starts_with("balanced") {
                node.admin_ok("PUT", &format!("/upstreams/{name}"), &json!({}));
                node.admin_ok("POST", &format!("/upstreams/{name}/targets"), &json!({"target": host}));
                host = name.to_owned();
            }
            add_service(&node, name, &json!({"url": format!("https://{host}"), "tags": [tag]}));
        }
    }
    let use_all = |node: &Node| {
        http1.iter().for_each(|(name, _)| get_together(node, name, 2));
        http2.iter().for_each(|(name, _)| get(node, &format!("/{name}")));
    };
    let is_closed = |server: &FarServer, number: usize| !server.connections.lock().unwrap()[number].is_open;
    let has_spare = |server: &FarServer| server.spares().iter().any(|seen| seen.is_open);
    use_all(&node);
    node.wait_for("a server gets no spare", WAIT_MAX, |_| http1.iter().all(|(_, server)| !server.spares().is_empty()));
    node.wait_for("a connection stays", WAIT_MAX, |_| http2.iter().all(|(_, server)| is_closed(server, 0)));

    let until_dropped = delay.lock();
    use_all(&node);
    names.set("far.test", vec![RData::A(A(Ipv4Addr::new(127, 0, 0, 2)))]);
    // No request follows, so the node must renew the name by itself.
    thread::sleep(Duration::from_secs(TTL_S.into()));
    node.wait_for("the target keeps its address", WAIT_MAX, |node| {
        node.read("/upstreams/balanced-d/health").to_string().contains("127.0.0.2")
    });
    drop(until_dropped);
    node.wait_for("spares go to the old address", WAIT_MAX, |_| http1.iter().all(|(_, server)| !has_spare(server)));
    node.wait_for("a connection stays", WAIT_MAX, |_| http2.iter().all(|(_, server)| is_closed(server, 1)));
    // A successor would be open within this time.
    thread::sleep(Duration::from_millis(300));
    assert_eq!(http2.map(|(_, server)| server.spares().len()), [0; 2]);
}

#[test]
fn checks_of_an_address_that_dns_has_dropped_only_connect() {
    // For each connection, whether it had a request.
    let checks = Arc::<Mutex<Vec<bool>>>::default();
    let seen = Arc::clone(&checks);
    let backend = Backend::with_handler(move |stream| {
        let mut reader = BufReader::new(stream);
        let has_request = read_head(&mut reader).is_some();
        seen.lock().unwrap().push(has_request);
        let _ = reader.get_mut().write_all(b"HTTP/1.1 200 OK\r\n\r\n");
    });
    let names = NameServer::start();
    names.add("far.test");
    let mut node = names.node();
    let healthchecks = json!({"active": {"healthy": {"interval": 1, "successes": 1}}});
    node.admin_ok("PUT", "/upstreams/far", &json!({"healthchecks": healthchecks, "tags": ["locality:nearest"]}));
    node.admin_ok("POST", "/upstreams/far/targets", &json!({"target": format!("far.test:{}", backend.address.port())}));
    node.wait_for("the target is not checked", WAIT_MAX, |_| checks.lock().unwrap().contains(&true));

    names.remove("far.test");
    node.wait_for("the old address gets requests", WAIT_MAX, |_| checks.lock().unwrap().ends_with(&[false; 2]));
}

#[test]
fn one_http2_request_leaves_before_the_settings_and_the_others_keep_to_their_limit() {
    // Sends its settings only after a request, and serves no other one on that connection.
    let server = FarServer::start(|stream, _| {
        stream.read_exact(&mut [0; 24])?;
        skip_to_request(stream)?;
        let frames = [
            frame(SETTINGS, 0, 0, &[0, 3, 0, 0, 0, 1]),
            frame(HEADERS, END_HEADERS | END_STREAM, 1, &field(":status", "200")),
            frame(GOAWAY, 0, 0, &[0, 0, 0, 1, 0, 0, 0, 0]),
        ];
        stream.get_mut().write_all(&frames.concat())?;
        io::copy(stream, &mut io::sink()).map(drop)
    });
    let node = node("off");
    add_service(&node, "far", &json!({"url": server.url(), "retries": 0, "tags": ["http-version:2"]}));
    get_together(&node, "far", 5);
}

#[test]
fn invalid_tags_cause_warnings() {
    let node = node("on");
    for (tag, warning) in [
        ("server-keepalive:5", "such as 5s or 500ms"),
        ("server-keepalive:0s", "above 0"),
        ("warm-connections:no", "must have the value on or off"),
        ("warm-connections:129", "from 1 to 128"),
        ("warm-connection:off", "did you mean 'warm-connections:off'"),
    ] {
        let response = node.admin("POST", "/services", &json!({"host": "a.test", "tags": [tag]})).unwrap();
        assert!(response.header("warning").unwrap().contains(warning), "{tag}");
    }
}
