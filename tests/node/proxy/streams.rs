//! TCP and UDP streams: their ends, their limits, their plugins, and what operators see of them.
//! `tests/counterparts/streams.rs` has the tests with programs of others.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::process::{Node, free_address};
use crate::harness::signal::Signal;
use crate::harness::streams::{LineClient, add_route, add_route_with, datagram_service, line_service};
use crate::harness::time_limits::WAIT_MAX;

/// Starts a node that listens for TCP and UDP on the returned address.
fn started(limits: Option<&str>, settings: &[(&str, &str)]) -> (Node, SocketAddr) {
    let address = free_address();
    let listen = format!("{address} so_keepalive=30m::3, {address} udp");
    let mut node = Node::new([("stream_listen", listen.as_str())].into_iter().chain(settings.iter().copied()));
    node.limits = limits.map(str::to_owned);
    node.start_ready();
    (node, address)
}

fn tcp(address: SocketAddr) -> Value {
    json!({"url": format!("tcp://{address}")})
}

fn datagram_client(address: SocketAddr) -> UdpSocket {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(address).unwrap();
    socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
    socket
}

fn assert_echo(client: &UdpSocket, datagram: &[u8]) {
    let mut reply = vec![0; 65_536];
    client.send(datagram).unwrap();
    let length = client.recv(&mut reply).unwrap();
    assert!(reply[..length] == *datagram, "{length} of {} bytes", datagram.len());
}

fn wait_for_metric(node: &mut Node, line: &str) {
    node.wait_for(&format!("the metrics lack {line}"), WAIT_MAX, |node| node.metrics().lines().any(|it| it == line));
}

fn metric(node: &Node, sample: &str) -> u64 {
    node.metrics().lines().find_map(|line| line.strip_prefix(sample)?.trim().parse().ok()).unwrap()
}

#[test]
fn a_half_closed_stream_is_answered_and_operators_see_it() {
    let format = "own '$protocol $status $bytes_received $bytes_sent $route_name $upstream_addr $ssl_server_name'";
    let settings = [("proxy_stream_access_log", "/dev/stdout own"), ("nginx_stream_log_format", format)];
    let ((mut node, address), service) = (started(None, &settings), line_service("a"));
    assert_eq!(LineClient::connect(address).ask("x"), "");
    node.wait_for_log("stream is closed: no Route found with those values");
    node.wait_for_log("TCP 500 0 0 - - -\n");
    add_route(&node, "lines", "tcp", address, tcp(service));
    let all = json!({"status_code_metrics": true, "latency_metrics": true, "bandwidth_metrics": true});
    node.admin_ok("POST", "/plugins", &json!({"name": "prometheus", "protocols": ["tcp"], "config": all}));

    let mut client = LineClient::connect(address);
    assert_eq!(client.ask("one"), "a one");
    wait_for_metric(&mut node, r#"tidegate_stream_bytes_total{protocol="tcp",direction="egress"} 6"#);
    let status = node.read("/status");
    assert_eq!(status["streams"]["tcp"], json!({"open": 1, "total": 2, "received_bytes": 4, "sent_bytes": 6}));
    node.wait_for("the traffic lacks the open stream", WAIT_MAX, |node| {
        node.read("/cluster/traffic?route=lines")["data"][0]["requests"] == 1
    });
    // An open stream keeps its route.
    node.admin_ok("DELETE", "/routes/lines", &Value::Null);
    client.0.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!([client.line(), client.line()], ["a end", ""]);

    node.wait_for_log(&format!("TCP 200 4 12 lines {service} -\n"));
    let labels = r#"service="lines",route="lines""#;
    for line in [
        format!(r#"kong_stream_sessions_total{{{labels},code="200",source="service",workspace="default"}} 1"#),
        format!(r#"kong_session_duration_ms_count{{{labels},workspace="default"}} 1"#),
        format!(r#"kong_bandwidth_bytes{{{labels},direction="ingress",workspace="default",consumer=""}} 4"#),
        r#"tidegate_streams_open{protocol="tcp"} 0"#.to_owned(),
    ] {
        wait_for_metric(&mut node, &line);
    }
    assert!(!node.metrics().contains("kong_http_requests_total"));
    let listeners = &node.read("/")["configuration"]["stream_listeners"];
    assert_eq!((&listeners[0]["port"], &listeners[1]["udp"]), (&json!(address.port()), &json!(true)));
}

#[test]
fn plugins_that_restrict_access_close_streams_also_if_they_cannot_run() {
    let (node, address) = started(None, &[("router_flavor", "expressions")]);
    let expression = format!("net.dst.port == {} && net.src.ip in 127.0.0.0/8", address.port());
    add_route_with(&node, "lines", json!({"protocols": ["tcp"], "expression": expression}), tcp(line_service("a")));
    add_route(&node, "echo", "udp", address, json!({"url": format!("udp://{}", datagram_service())}));
    let function = |phase: &str, code: &str| json!({"name": "pre-function", "config": {phase: [code]}});
    let refusing = "if kong.client.get_ip() == '127.0.0.1' then return kong.response.exit(451) end";
    let unresolved = json!({"name": "session", "config": {"secret": "{vault://env/missing}"}});
    let unbuilt = json!({"name": "http-log", "config": {"http_endpoint": "{vault://env/missing}"}});
    for (mut plugin, status) in [
        (json!({"name": "ip-restriction", "config": {"allow": ["10.0.0.0/8"]}}), Some(403)),
        (function("access", refusing), Some(451)),
        (function("rewrite", "return kong.response.exit(402)"), Some(402)),
        (function("access", "error('broken')"), Some(500)),
        (unbuilt, Some(500)),
        // This plugin has no effect on streams.
        (unresolved, None),
    ] {
        plugin["protocols"] = json!(["tcp"]);
        let id = node.admin_ok("POST", "/plugins", &plugin)["id"].clone();
        assert_eq!(LineClient::connect(address).ask("x"), if status.is_some() { "" } else { "a x" }, "{plugin}");
        if let Some(status) = status {
            datagram_client(address).send(b"x").unwrap();
            node.wait_for_log(&format!("] TCP {status} 0 0 "));
            node.wait_for_log(&format!("] UDP {status} 0 0 "));
        }
        node.admin_ok("DELETE", &format!("/plugins/{}", id.as_str().unwrap()), &Value::Null);
    }

    let warning = |path: &str, entity: Value| {
        node.admin("POST", path, &entity).unwrap().header("warning").unwrap_or_default().to_owned()
    };
    assert!(warning("/routes/lines/plugins", json!({"name": "key-auth"})).contains("does not run for this route"));
    assert!(warning("/services/lines/plugins", json!({"name": "key-auth"})).contains("does not run for streams"));
    node.admin_ok("PUT", "/services/web", &json!({"url": "http://127.0.0.1:1"}));
    let limit = json!({"name": "connection-limiting", "config": {"minute": 1_000}});
    assert!(warning("/services/web/plugins", limit).contains("runs only for streams"));
    let route = json!({"protocols": ["tcp"], "expression": "net.src.port > 0", "priority": 9});
    assert!(warning("/services/web/routes", route).contains("the streams of this route are closed"));
    assert_eq!(LineClient::connect(address).ask("x"), "");
    node.wait_for_log("] TCP 503 0 0 ");
}

#[test]
fn streams_are_balanced_over_the_healthy_targets() {
    let (mut node, address) = started(None, &[("nginx_worker_processes", "1")]);
    let dead = free_address();
    let passive = json!({"passive": {"unhealthy": {"tcp_failures": 1}}});
    node.admin_ok("PUT", "/upstreams/pool", &json!({"healthchecks": passive}));
    for target in [line_service("a"), dead, line_service("b")] {
        node.admin_ok("POST", "/upstreams/pool/targets", &json!({"target": target}));
    }
    add_route(&node, "lines", "tcp", address, json!({"url": "tcp://pool:1"}));
    let open = |count: usize| {
        let mut clients = Vec::from_iter((0..count).map(|_| {
            let mut client = LineClient::connect(address);
            (client.ask("x"), client)
        }));
        clients.sort_by(|one, other| one.0.cmp(&other.0));
        assert!(clients.iter().all(|(answer, _)| !answer.is_empty()));
        let of_b = clients.split_off(clients.partition_point(|(answer, _)| answer == "a x"));
        (clients, of_b)
    };
    let wait_for_dead = |node: &mut Node, health: &str| {
        node.wait_for(&format!("the dead target is not {health}"), WAIT_MAX, |node| {
            let targets = node.read("/upstreams/pool/health")["data"].take();
            targets.as_array().unwrap().iter().any(|it| it["target"] == dead.to_string() && it["health"] == health)
        });
    };
    open(3);
    wait_for_dead(&mut node, "UNHEALTHY");
    for algorithm in ["latency", "sticky-sessions"] {
        let cookie = (algorithm == "sticky-sessions").then_some("c");
        node.admin_ok("PATCH", "/upstreams/pool", &json!({"algorithm": algorithm, "sticky_sessions_cookie": cookie}));
        open(2);
    }
    node.admin_ok("PATCH", "/upstreams/pool", &json!({"algorithm": "consistent-hashing", "hash_on": "ip"}));
    assert!(matches!(open(6), (a, b) if a.is_empty() || b.is_empty()));

    node.admin_ok("PATCH", "/upstreams/pool", &json!({"algorithm": "least-connections", "hash_on": "none"}));
    wait_for_metric(&mut node, r#"tidegate_streams_open{protocol="tcp"} 0"#);
    let (of_a, of_b) = open(6);
    assert_eq!((of_a.len(), of_b.len()), (3, 3));
    drop(of_a);
    wait_for_metric(&mut node, r#"tidegate_streams_open{protocol="tcp"} 3"#);
    assert_eq!(open(3).0.len(), 3);

    let checks = json!({"type": "tcp", "healthy": {"interval": 0.1, "successes": 1},
        "unhealthy": {"interval": 0.1, "tcp_failures": 1}});
    node.admin_ok("PATCH", "/upstreams/pool", &json!({"healthchecks": {"active": checks}}));
    let revived = std::net::TcpListener::bind(dead).unwrap();
    wait_for_dead(&mut node, "HEALTHY");
    drop(revived);
    wait_for_dead(&mut node, "UNHEALTHY");
}

#[test]
fn udp_sessions_keep_datagrams_whole_skip_dead_targets_and_are_bounded() {
    // With 256 files a node has 64 client connections, and half of them for UDP.
    let (mut node, address) = started(Some("ulimit -n 256"), &[("nginx_worker_processes", "1")]);
    node.admin_ok("PUT", "/upstreams/pool", &json!({}));
    for target in [free_address(), datagram_service()] {
        node.admin_ok("POST", "/upstreams/pool/targets", &json!({"target": target}));
    }
    add_route(&node, "echo", "udp", address, json!({"url": "udp://pool:1"}));
    let first_clients = [datagram_client(address), datagram_client(address)];
    for client in &first_clients {
        [1, 0, 65_507, 9].into_iter().for_each(|length| assert_echo(client, &vec![7; length]));
    }
    assert!(metric(&node, r#"tidegate_upstream_retries_total{result="sent"}"#) > 0);

    add_route(&node, "echo", "udp", address, json!({"url": format!("udp://{}", datagram_service())}));
    let (steady, others) = (datagram_client(address), Vec::from_iter((0..100).map(|_| datagram_client(address))));
    for other in &others {
        assert_echo(&steady, b"steady");
        assert_echo(other, b"once");
    }
    wait_for_metric(&mut node, r#"tidegate_streams_open{protocol="udp"} 32"#);
    assert_eq!(metric(&node, r#"tidegate_streams_total{protocol="udp"}"#), 103, "the steady client kept its session");
    assert_eq!(metric(&node, "tidegate_udp_sessions_evicted_total"), 71);
    // Idle sessions do not delay the stop until `drain_timeout`.
    assert_eq!(node.stop(WAIT_MAX), Some(0));
    assert!(!node.log().contains("shutdown time limit reached"));
}

#[test]
fn open_streams_cannot_lock_out_requests_and_unread_bytes_count_as_memory() {
    let settings = [("nginx_worker_processes", "1"), ("client_memory_max", "1m")];
    let ((mut node, address), web) = (started(Some("ulimit -n 256"), &settings), Backend::responding_ok());
    add_route_with(&node, "web", json!({"paths": ["/"]}), json!({"url": web.url()}));
    add_route(&node, "lines", "tcp", address, tcp(line_service("a")));
    let mut first = LineClient::connect(address);
    assert_eq!(first.ask("x"), "a x");
    let crowd = Vec::from_iter((0..150).map(|_| {
        let mut client = LineClient::connect(address);
        assert_eq!(client.ask("x"), "a x");
        client
    }));
    assert_eq!(node.status_of("/"), 200);
    assert_eq!(first.ask("y"), "a y", "a stream that was in use before is not closed for new ones");
    assert!(metric(&node, r#"tidegate_client_connections_closed_total{limit="connections"}"#) >= 150 - 64);
    drop(crowd);
    // Otherwise the next streams would close one another, and too few would be left to fill the memory.
    node.wait_for("the streams of the crowd stay open", WAIT_MAX, |node| {
        metric(node, r#"tidegate_streams_open{protocol="tcp"}"#) == 1
    });

    let endless = Backend::with_handler(|mut socket| while socket.write_all(&[0; 1 << 16]).is_ok() {});
    add_route(&node, "lines", "tcp", address, tcp(endless.address));
    // Each stream holds only the rest of its last read, which is short if the service has not run ahead by then. So the
    // clients read slowly, instead of not at all.
    let slow = Vec::from_iter((0..48).map(|_| TcpStream::connect(address).unwrap()));
    slow.iter().for_each(|client| client.set_nonblocking(true).unwrap());
    node.wait_for("no stream was closed for its memory", WAIT_MAX, |node| {
        for mut client in &slow {
            let _ = client.read(&mut [0; 1 << 17]);
        }
        metric(node, r#"tidegate_client_connections_closed_total{limit="memory"}"#) > 0
    });
    assert_eq!(first.ask("z"), "a z");
}

#[test]
fn idle_streams_end_and_a_drain_waits_for_open_ones() {
    let ((mut node, address), service) = (started(None, &[]), line_service("a"));
    let impatient = json!({"url": format!("tcp://{service}"), "read_timeout": 50, "write_timeout": 100});
    add_route(&node, "lines", "tcp", address, impatient);
    add_route(
        &node,
        "echo",
        "udp",
        address,
        json!({"url": format!("udp://{}", datagram_service()),
        "read_timeout": 100, "write_timeout": 50}),
    );
    assert_eq!(LineClient::connect(address).line(), "");
    datagram_client(address).send(b"x").unwrap();
    node.wait_for_log("] UDP 200 ");

    add_route(&node, "lines", "tcp", address, tcp(service));
    let mut client = LineClient::connect(address);
    assert_eq!(client.ask("before"), "a before");
    node.signal(Signal::TERM);
    node.wait_for("the port stays open", WAIT_MAX, |_| TcpStream::connect(address).is_err());
    assert_eq!(client.ask("during"), "a during");
    drop(client);
    assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
    assert!(!node.log().contains("shutdown time limit reached"));
}

#[test]
fn a_cluster_shares_the_limits_on_open_and_new_connections() {
    let addresses = [free_address(), free_address()];
    let fleet = Fleet::start(2, |node| vec![("stream_listen".to_owned(), addresses[node].to_string())]);
    let route = json!({"protocols": ["tcp"], "sources": [{"ip": "127.0.0.1"}]});
    add_route_with(&fleet.nodes[0], "lines", route, tcp(line_service("a")));
    let limit = |config: Value| {
        let plugin = json!({"name": "connection-limiting", "config": config});
        fleet.nodes[0].admin_ok("PUT", "/plugins/limit?wait=all&timeout_ms=60000", &plugin);
    };
    let connect = |node: usize| {
        let mut client = LineClient::connect(addresses[node]);
        (client.ask("x") == "a x").then_some(client)
    };
    limit(json!({"open": 2}));
    let held = [connect(0).unwrap(), connect(0).unwrap()];
    assert!(connect(0).is_none());
    fleet.until("the second node ignores the open connections of the first", |_| connect(1).is_none());
    drop(held);
    fleet.until("the places are not free again", |_| connect(1).is_some());

    limit(json!({"day": 3, "limit_by": "route"}));
    (0..3).for_each(|_| assert!(connect(0).is_some()));
    fleet.until("the count has not reached the second node", |fleet| {
        let counters = fleet.nodes[1].read("/cluster/limits");
        counters["data"].as_array().unwrap().iter().any(|counter| counter["remote"] == 3)
    });
    assert!(connect(1).is_none() && connect(0).is_none());
    fleet.nodes[1].wait_for_log("] TCP 429 ");
}
