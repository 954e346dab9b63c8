//! Streams between clients and servers of others: PostgreSQL, Redis, OpenSSL, dig with dnsmasq, and HAProxy.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use serde_json::{Value, json};

use crate::counterparts::programs::Programs;
use crate::harness::postgres::{Database, Server, psql_connects};
use crate::harness::process::{Node, free_address};
use crate::harness::streams::{LineClient, add_route, add_route_with, line_service};

fn tcp(address: SocketAddr) -> Value {
    json!({"url": format!("tcp://{address}")})
}

#[test]
fn psql_and_redis_cli_work_through_tcp_routes() {
    let mut programs = Programs::with(&["redis-server", "redis-cli"]);
    let [redis, to_redis, to_redis_by_tls, to_postgres] = std::array::from_fn(|_| free_address());
    let node = Node::started([("stream_listen", format!("{to_postgres}, {to_redis}, {to_redis_by_tls} ssl"))]);

    let database = Server::shared().database("postgres");
    add_route(&node, "postgres", "tcp", to_postgres, tcp(([127, 0, 0, 1], database.port).into()));
    let proxied = Database { port: to_postgres.port(), ..database };
    assert_eq!(proxied.sql("select repeat('ab', 2000000)"), "ab".repeat(2_000_000));
    assert!(psql_connects(&format!("{}?sslmode=require", proxied.url())));

    programs.serve(redis, &format!("redis-server --bind 127.0.0.1 --port {} --appendonly no", redis.port()));
    add_route(&node, "redis", "tcp", to_redis, tcp(redis));
    add_route(&node, "redis-tls", "tls", to_redis_by_tls, tcp(redis));
    let value = "0123456789".repeat(300_000);
    let [plain, tls] = [format!("-p {}", to_redis.port()), format!("-p {} --tls --insecure", to_redis_by_tls.port())];
    for (key, writer, reader) in [("a", &plain, &tls), ("b", &tls, &plain)] {
        assert_eq!(programs.run(&format!("redis-cli {writer} -x set {key}"), &value).unwrap(), "OK");
        assert!(programs.run(&format!("redis-cli {reader} get {key}"), "").unwrap() == value);
    }
}

#[test]
fn openssl_verifies_the_service_through_passthrough_and_the_gateway_otherwise() {
    let mut programs = Programs::with(&["openssl"]);
    let [server, listener] = std::array::from_fn(|_| free_address());
    let node = Node::started([("stream_listen", format!("{listener} ssl"))]);
    ["service", "gateway"].into_iter().for_each(|name| programs.create_certificate(name));
    // The server returns each line reversed, and closes the connection after `CLOSE`.
    programs.serve(server, &format!("openssl s_server -accept {server} -cert service.pem -key service.key -rev"));
    let [cert, key] = ["gateway.pem", "gateway.key"].map(|name| programs.read(name));
    node.admin_ok("POST", "/certificates", &json!({"cert": cert, "key": key, "snis": ["gateway.test"]}));
    add_route_with(&node, "passed", json!({"protocols": ["tls_passthrough"], "snis": ["service.test"]}), tcp(server));
    let ended = json!({"protocols": ["tls"], "snis": ["gateway.*"]});
    add_route_with(&node, "ended", ended.clone(), json!({"url": format!("tls://{server}")}));
    let talk = |name: &str, options: &str| {
        let verify = format!("-CAfile {name}.pem -verify_hostname {name}.test -verify_return_error");
        let client = format!("openssl s_client -connect {listener} -servername {name}.test {verify} -quiet {options}");
        programs.run(&client, "stream\nCLOSE\n")
    };
    // With many protocol names and short records, the first message takes several records.
    let fragmented = format!("-max_send_frag 512 -alpn {}", ["a-long-name-of-a-protocol"; 40].join(","));
    for name in ["service", "gateway"] {
        for options in ["", "-tls1_2", &fragmented] {
            assert_eq!(talk(name, options).as_deref(), Ok("maerts"), "{name} {options}");
        }
    }
    assert!(programs.run(&format!("openssl s_client -connect {listener} -servername other.test"), "").is_err());

    add_route_with(&node, "ended", ended, json!({"url": format!("tls://{server}"), "tls_verify": true, "retries": 0}));
    assert_ne!(talk("gateway", "").as_deref(), Ok("maerts"));
    node.wait_for_log("TLS handshake failed: invalid peer certificate");
}

#[test]
fn dig_resolves_through_a_route_for_udp_and_tcp() {
    let mut programs = Programs::with(&["dnsmasq", "dig"]);
    let [server, listener] = std::array::from_fn(|_| free_address());
    let port = listener.port();
    let node = Node::started([("stream_listen", format!("{listener} udp, 127.0.0.2:{port} udp, {listener}"))]);
    let alone = "--no-daemon --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --listen-address=127.0.0.1";
    programs.serve(server, &format!("dnsmasq {alone} --port={} --host-record=a.test,192.0.2.7", server.port()));
    let route = json!({"protocols": ["udp", "tcp"], "sources": [{"ip": "127.0.0.0/8"}],
        "destinations": [{"ip": "127.0.0.1", "port": port}, {"ip": "127.0.0.2", "port": port}]});
    add_route_with(&node, "dns", route, json!({"url": format!("udp://{server}")}));
    for options in ["@127.0.0.1", "@127.0.0.2", "@127.0.0.1 +tcp"] {
        let answer = programs.run(&format!("dig -r {options} -p {port} +short +tries=1 +time=60 a.test"), "");
        assert_eq!(answer.as_deref(), Ok("192.0.2.7"), "{options}");
    }
    let streams = node.read("/status")["streams"].take();
    assert_eq!((&streams["udp"]["total"], &streams["tcp"]["total"]), (&json!(2), &json!(1)));
}

#[test]
fn haproxy_sends_and_receives_both_versions_of_the_proxy_protocol() {
    let mut programs = Programs::with(&["haproxy", "openssl"]);
    let [sends_v1, sends_v2, untrusted, listener, reports, reports_by_tls] = std::array::from_fn(|_| free_address());
    programs.create_certificate("service");
    programs.write("both.pem", &(programs.read("service.pem") + &programs.read("service.key")));
    // In front of the gateway, HAProxy states an invented client. Behind it, HAProxy reports the stated addresses.
    let front = |address: SocketAddr, options: &str| {
        format!(
            "listen front{}\n bind {address}\n tcp-request connection set-src ipv4(192.0.2.9)\n \
             tcp-request connection set-src-port int(4711)\n server gateway {listener} {options}\n",
            address.port()
        )
    };
    let configuration = [
        "global\n maxconn 100\ndefaults\n timeout connect 60s\n timeout client 60s\n timeout server 60s\n".to_owned(),
        front(sends_v1, "send-proxy"),
        front(sends_v2, "send-proxy-v2"),
        front(untrusted, "send-proxy source 127.0.0.2"),
        format!("frontend behind\n mode http\n bind {reports} accept-proxy\n"),
        format!(" bind {reports_by_tls} accept-proxy ssl crt both.pem\n"),
        " http-request return content-type text/plain lf-string \"%ci:%cp to %fp\"\n".to_owned(),
    ];
    programs.write("haproxy.cfg", &configuration.concat());
    programs.serve(reports_by_tls, "haproxy -db -f haproxy.cfg");
    let node = Node::started([
        ("stream_listen", format!("{listener} proxy_protocol").as_str()),
        ("trusted_ips", "127.0.0.1"),
        ("nginx_sproxy_proxy_protocol", "on"),
    ]);
    let report = |front: SocketAddr| node.get(front, "/").map(|response| response.text()).unwrap_or_default();
    let route = json!({"protocols": ["tcp"], "sources": [{"ip": "192.0.2.9", "port": 4711}, {"ip": "127.0.0.2"}]});
    for (url, tag) in [
        (format!("tcp://{reports}"), "without"),
        (format!("tcp://{reports}"), "proxy-protocol:v2"),
        (format!("tls://{reports_by_tls}"), "proxy-protocol:v1"),
    ] {
        add_route_with(&node, "behind", route.clone(), json!({"url": url, "tags": [tag]}));
        for front in [sends_v1, sends_v2] {
            assert_eq!(report(front), format!("192.0.2.9:4711 to {}", front.port()), "{url} {tag}");
        }
    }
    assert!(report(untrusted).starts_with("127.0.0.2:"));

    let lines = json!({"url": format!("tcp://{}", line_service("a")), "tags": ["proxy-protocol:off"]});
    add_route_with(&node, "behind", route, lines);
    assert_eq!(LineClient::connect(sends_v2).ask("x"), "a x");
    node.admin_ok("POST", "/plugins", &json!({"name": "ip-restriction", "config": {"deny": ["192.0.2.0/24"]}}));
    assert_eq!(LineClient::connect(sends_v2).ask("x"), "");
    node.wait_for_log("192.0.2.9 [");
    TcpStream::connect(listener).unwrap().write_all(b"not the header of the PROXY protocol\r\n").unwrap();
    node.wait_for_log("] TCP 400 0 0 ");
}
