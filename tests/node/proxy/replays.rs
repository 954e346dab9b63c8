//! Services that answer with `fly-replay`: the gateway follows it, or passes it on to the proxy of Fly.io.

use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::harness::fly_app::FlyApp;
use crate::harness::process::{Node, free_address};
use crate::scenario::client::Client;

const MIB: usize = 1024 * 1024;

/// Starts a node with the service `/shop`, which follows replays. Returns it with a client for each HTTP version.
fn following(app: &FlyApp) -> (Node, [Client; 2]) {
    let (mut node, http2) = (app.node(), free_address());
    node.change_setting("proxy_listen", &format!("{}, {http2} http2", node.proxy));
    node.change_setting("nginx_worker_processes", "1");
    let node = node.into_ready();
    app.add_service(&node, "shop", "shop.internal", &["locality:nearest", "fly-replay:follow"]);
    let clients = [Client::new(node.proxy, false), Client::http2(http2, node.proxy)];
    (node, clients)
}

/// Sends a write, and returns the region that has stored it, or else the status.
fn write(node: &Node, path: &str, headers: &[(&str, &str)], body: &[u8]) -> String {
    let response = Client::new(node.proxy, false).call("POST", path, headers, body);
    let region = response.json().and_then(|body| Some(body["region"].as_str()?.to_owned()));
    region.unwrap_or_else(|| response.status.to_string())
}

#[test]
fn no_write_fails_while_the_primary_restarts_for_six_seconds() {
    const WRITES: u8 = 28;
    let app = FlyApp::start();
    let mut node = app.node();
    // The TTL of Fly.io.
    node.change_setting("dns_valid_ttl", "5");
    let node = &node.into_ready();
    app.add_service(node, "shop", "shop.internal", &["locality:nearest", "fly-replay:follow"]);
    let write_row = |row: u8| write(node, "/shop", &[("x-fra", "instance=m-iad;timeout=10s")], &[row]);
    assert_eq!(write_row(0), "iad");

    let primary = &app.machines[1];
    primary.stop();
    app.publish(&["fra", "syd"]);
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Duration::from_secs(6));
            primary.set_silent(false);
            app.publish(&["fra", "iad", "syd"]);
        });
        let mut writes = Vec::new();
        for row in 1..=WRITES {
            writes.push(scope.spawn(move || write_row(row)));
            thread::sleep(Duration::from_millis(250));
        }
        let regions: Vec<_> = writes.into_iter().map(|write| write.join().unwrap()).collect();
        assert_eq!(regions, ["iad"; WRITES as usize]);
    });
    let mut rows = primary.bodies.lock().unwrap().concat();
    rows.sort_unstable();
    assert_eq!(rows, Vec::from_iter(0..=WRITES));
}

#[test]
fn a_replay_finds_machines_that_the_cached_or_partial_answer_of_dns_lacks() {
    let app = FlyApp::start();
    app.publish(&["fra"]);
    let mut node = app.node();
    node.change_setting("dns_valid_ttl", "600");
    let node = node.into_ready();
    app.add_service(&node, "shop", "shop.internal", &["fly-replay:follow"]);
    assert_eq!(write(&node, "/shop", &[], b""), "fra");

    app.names.set("m-iad.vm.shop.internal", vec![app.machines[1].ip.into()]);
    app.names.set("syd.shop.internal", vec![app.machines[2].ip.into()]);
    let replayed = ["instance=m-iad", "region=syd"].map(|replay| write(&node, "/shop", &[("x-fra", replay)], b""));
    assert_eq!(replayed, ["iad", "syd"]);

    let crash = [("x-fra", "instance=m-iad;timeout=10s"), ("x-crash", "iad")];
    assert_eq!(write(&node, "/shop", &crash, b"once"), "502");
    assert_eq!(app.machines[1].bodies.lock().unwrap().concat(), b"once", "a write that was sent is not repeated");
}

#[test]
fn the_host_decides_which_other_machines_replays_and_clients_reach() {
    let app = FlyApp::start();
    let node = app.node().into_ready();
    let asks = [
        ("x-none", "1"),
        ("x-fra", "instance=m-iad"),
        ("x-fra", "region=us;fallback=force_self"),
        ("fly-prefer-region", "iad"),
        ("fly-force-instance-id", "m-iad"),
    ];
    for (name, host, locality, expected) in [
        ("a", "top1.nearest.of.shop.internal", "none", ["fra", "iad", "iad", "iad", "iad"]),
        ("b", "fra.shop.internal", "none", ["fra", "iad", "iad", "fra", "502"]),
        ("c", "web.process.shop.internal", "locality:nearest", ["fra", "iad", "fra", "fra", "502"]),
        ("d", "top1.nearest.of.shop.internal", "locality:region", ["fra", "502", "fra", "fra", "502"]),
    ] {
        app.names.set(host, vec![app.machines[0].ip.into()]);
        app.add_service(&node, name, host, &[locality, "fly-replay:follow"]);
        assert_eq!(asks.map(|header| write(&node, &format!("/{name}"), &[header], b"")), expected, "{name}");
    }
}

#[test]
fn a_client_steers_a_large_upload_to_the_primary() {
    let app = FlyApp::start();
    let (node, mut clients) = following(&app);
    let large = vec![b'x'; 2 * MIB];
    for (client, header) in clients.iter_mut().zip([("fly-prefer-region", "iad"), ("fly-force-instance-id", "m-iad")]) {
        let response = client.call("POST", "/shop", &[("x-fra", "region=iad"), header], &large);
        assert_eq!(response.status, 200, "{}", response.text());
        assert!(app.machines[1].bodies.lock().unwrap().pop().unwrap() == large);
    }

    let by_fly = ("fly-client-ip", "192.0.2.1");
    for (headers, expected) in [
        (&[("fly-prefer-region", "gru, apac,iad")][..], "syd"),
        (&[("fly-prefer-region", "gru")], "fra"),
        (&[("fly-prefer-region", "syd"), ("x-syd", "region=iad")], "iad"),
        (&[("fly-prefer-instance-id", "m-syd")], "syd"),
        (&[("fly-force-region", "gru")], "502"),
        (&[("fly-force-region", "gru"), by_fly], "fra"),
        (&[("fly-force-region", "iad"), by_fly], "iad"),
        (&[("fly-force-instance-id", "gateway"), by_fly], "fra"),
    ] {
        assert_eq!(write(&node, "/shop", headers, b""), expected, "{headers:?}");
    }
    let received = clients[0].call("GET", "/shop", &[("fly-prefer-instance-id", "gone")], b"").json().unwrap();
    assert_eq!(received["fly-preferred-instance-unavailable"], "gone");

    app.add_service(&node, "plain", "shop.internal", &["locality:nearest"]);
    let config = json!({"remove": {"headers": ["fly-prefer-region"]}});
    node.admin_ok("POST", "/routes/shop/plugins", &json!({"name": "request-transformer", "config": config}));
    assert_eq!(["/plain", "/shop"].map(|path| write(&node, path, &[("fly-prefer-region", "iad")], b"")), ["fra"; 2]);
}

#[test]
fn a_replayed_write_is_stored_once_and_passes_the_plugins_once() {
    let app = FlyApp::start();
    let (node, mut clients) = following(&app);
    node.admin_ok("POST", "/plugins", &json!({"name": "rate-limiting", "config": {"year": 100, "policy": "local"}}));
    let append = json!({"append": {"headers": ["x-seen:once"]}});
    node.admin_ok("POST", "/plugins", &json!({"name": "request-transformer", "config": append}));
    let mut sent = Vec::new();
    for client in &mut clients {
        for (replay, length) in [
            ("region=iad;state=write", 0),
            (r#"{"instance": "m-iad", "state": "write"}"#, 9),
            ("region=us;state=write", MIB),
        ] {
            sent.push((0..length).map(|at| (at % 251) as u8).collect::<Vec<_>>());
            let forged = [("fly-replay-src", "forged"), ("fly_replay_src", "forged"), ("fly-replay-failed", "forged")];
            let response =
                client.call("POST", "/shop", &[&forged[..], &[("x-fra", replay)]].concat(), &sent[sent.len() - 1]);
            let (received, text) = (response.json().unwrap(), response.text());
            assert_eq!([&received["region"], &received["x-seen"]], ["iad", "once"], "{text}");
            let source = received["fly-replay-src"].as_str().unwrap();
            assert!(source.starts_with("instance=m-fra;region=fra;t=1") && source.ends_with(";state=write"), "{text}");
            assert!(!text.contains("forged"), "{text}");
            assert_eq!(response.header("x-ratelimit-remaining-year"), Some(&*(100 - sent.len()).to_string()));
        }
    }
    assert!(*app.machines[1].bodies.lock().unwrap() == sent && app.machines[0].bodies.lock().unwrap().is_empty());
    assert_eq!(app.machines[0].connections.load(SeqCst), 1, "the connection to the replica is kept");
    let direct = clients[0].call("GET", "/shop", &[("fly-replay-src", "forged")], b"").text();
    assert!(direct.contains("\"fra\"") && !direct.contains("forged"), "{direct}");
}

#[test]
fn a_replay_that_cannot_be_followed_is_a_502_with_the_cause() {
    let app = FlyApp::start();
    let (node, mut clients) = following(&app);
    let large = vec![b'x'; MIB + 1];
    for (headers, body, cause) in [
        (&[("x-fra", "region=fra")][..], &b""[..], "it is a loop"),
        (&[("x-fra", "region=iad"), ("x-iad", "region=syd"), ("x-syd", "instance=m-fra")], b"", "it is a loop"),
        (&[("x-fra", "region=gru;timeout=100ms")], b"", "no target in the region gru"),
        (&[("x-fra", "app=billing")], b"", "the app 'billing'"),
        (&[("x-fra", "region=<b>")], b"", "its field region must be"),
        (&[("x-fra", "{")], b"", "no JSON object"),
        (&[("x-fra", "region=iad")], &large, "over 1 MiB"),
    ] {
        for client in &mut clients {
            let response = client.call("POST", "/shop", headers, body);
            assert!(response.status == 502 && response.text().contains(cause), "{headers:?}: {}", response.text());
            assert_eq!((response.header("fly-replay"), response.header("fly-replay-cache")), (None, None));
        }
        node.wait_for_log(cause);
    }
    assert!(app.machines.iter().all(|machine| machine.bodies.lock().unwrap().is_empty()));
    assert_eq!(clients[0].call("POST", "/shop", &[], &large).status, 200);
    app.add_service(&node, "single", &app.machines[0].ip.to_string(), &["fly-replay:follow"]);
    let response = clients[0].call("GET", "/single", &[("x-fra", "region=iad")], b"");
    assert!(response.status == 502 && response.text().contains("neither an upstream"), "{}", response.text());
}

#[test]
fn replays_use_the_tags_of_targets_and_pass_over_those_that_refuse() {
    let app = FlyApp::start();
    let (node, [mut client, _]) = following(&app);
    let checks = json!({"passive": {"unhealthy": {"timeouts": 9}}});
    node.admin_ok("POST", "/upstreams", &json!({"name": "db", "tags": ["locality:nearest"], "healthchecks": checks}));
    let [_, _, down] =
        [(app.address(0), "fra"), (app.address(1), "primary"), (free_address(), "down")].map(|(address, region)| {
            let target = json!({"target": address.to_string(), "tags": [format!("region:{region}")]});
            node.admin_ok("POST", "/upstreams/db/targets", &target)["id"].as_str().unwrap().to_owned()
        });
    app.add_service(&node, "db", "db", &["fly-replay:follow"]);
    for (replay, region, header, value) in [
        ("region=primary".to_owned(), "iad", "fly-replay-src", ";region=fra;"),
        ("region=\"down,primary\"".to_owned(), "iad", "fly-replay-src", ";region=fra;"),
        (format!("prefer_instance={down};elsewhere=true"), "iad", "fly-preferred-instance-unavailable", &down),
        (
            "region=down;fallback=force_self;timeout=500ms".to_owned(),
            "fra",
            "fly-replay-failed",
            "reason=retries_exhausted",
        ),
        ("region=gru;fallback=prefer_self".to_owned(), "fra", "fly-replay-failed", "reason=no_candidate"),
    ] {
        let received = client.call("POST", "/db", &[("x-fra", &replay)], b"row").json().unwrap();
        let has_header = received[header].as_str().is_some_and(|text| text.contains(value));
        assert!(received["region"] == region && has_header, "{replay}: {received}");
    }
    assert_eq!(client.call("POST", "/db", &[("x-fra", "region=down")], b"row").status, 502);
}

#[test]
fn passing_a_replay_on_and_its_caching_are_allowed_separately() {
    let app = FlyApp::start();
    let mut node = app.node().into_ready();
    let tags = ["fly-replay:pass", "fly-replay-cache:pass"];
    for (name, tags) in [("none", &tags[..0]), ("replay", &tags[..1]), ("both", &tags[..]), ("cache", &tags[1..])] {
        app.add_service(&node, name, "fra.shop.internal", tags);
    }
    let cache = json!({"strategy": "memory", "content_type": ["application/json", "application/vnd.fly.replay+json"]});
    node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "config": cache}));
    // Whether the replay reaches the client, and whether its caching does.
    let passed = |node: &Node, name: &str| {
        let (mut client, path) = (Client::new(node.proxy, false), format!("/{name}"));
        let header = client.call("GET", &path, &[("x-fra", "app=other")], b"");
        let body = client.call("GET", &path, &[("x-fra", r#"{"app": "other", "cache": {"ttl": 60}}"#)], b"");
        let of_header = (header.header("fly-replay") == Some("app=other"), header.header("fly-replay-cache").is_some());
        assert_eq!(of_header, (body.text().contains("other"), body.text().contains("ttl")), "{name}");
        assert_eq!([header.status, body.status], [if of_header.0 { 200 } else { 502 }; 2], "{name}");
        of_header
    };
    let names = ["none", "replay", "both", "cache"];
    assert_eq!(names.map(|name| passed(&node, name)), [(false, false), (true, false), (true, true), (false, false)]);
    node.restart_with("allow_fly_replay", "on");
    assert_eq!(names.map(|name| passed(&node, name)), [(true, false), (true, false), (true, true), (true, true)]);
    let replayed = Client::new(node.proxy, false).call("GET", "/replay", &[("fly-replay-src", "t=1")], b"");
    assert_eq!(replayed.json().unwrap()["fly-replay-src"], "t=1", "no replay was cached");
}
