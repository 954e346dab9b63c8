//! Each change needs requests of its own. One that has none, or may open access, waits and is named.

use std::io::{BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, free_address};
use crate::rollouts::{
    abort, answering, assert_error, fill, moving_orders, publish, send, show, start, try_out, until, with_status,
};
use crate::scenario::client::Client;

fn shop() -> (Node, Backend) {
    let backend = answering(Duration::ZERO, |_| with_status(200));
    let node = Node::started([("region", "fra"), ("trusted_ips", "127.0.0.0/8")]);
    publish(&node, &backend);
    (node, backend)
}

fn verdicts(shown: &Value) -> Vec<String> {
    let line = |it: &Value| format!("{}: {}", it["label"].as_str().unwrap(), it["verdict"].as_str().unwrap());
    shown["evidence"].as_array().unwrap().iter().map(line).collect()
}

#[test]
fn the_requests_of_one_change_are_no_evidence_for_another() {
    let (node, backend) = shop();
    let closed = free_address();
    node.admin_ok("POST", "/upstreams", &json!({"name": "pool", "tags": ["locality:nearest"]}));
    node.admin_ok("POST", "/upstreams/pool/targets", &json!({"target": backend.address, "tags": ["region:fra"]}));
    node.admin_ok("PATCH", "/services/shop", &json!({"host": "pool"}));
    let writes = [
        ("PATCH /services/shop", json!({"retries": 3})),
        moving_orders(closed),
        ("POST /services/orders/routes", json!({"name": "new", "paths": ["/new"]})),
        ("POST /upstreams/pool/targets", json!({"target": closed, "tags": ["region:syd"]})),
    ];
    try_out(&node, "next", &writes, &[]);
    assert_eq!(send(&node, &["/shop"], 200), [200; 200]);
    assert_eq!(send(&node, &["/orders"], 3), [502; 3]);

    let shown = until(&node, "next", "3 of 3 requests for services 'orders' got 5xx", || {});
    let target = format!("targets '{closed}': untried");
    assert_eq!(
        verdicts(&shown),
        ["services 'orders': doubtful", &target, "routes 'new': accepted", "services 'shop': passed"]
    );
    assert_eq!(verdicts(&abort(&node, "next")), verdicts(&shown));

    // Accepting covers a lack of requests, and no failures.
    try_out(&node, "accepted", &writes, &["routes/new", "targets", "services/orders"]);
    send(&node, &["/orders"], 3);
    send(&node, &["/shop"], 200);
    until(&node, "accepted", "3 of 3 requests for services 'orders' got 5xx", || {});
    abort(&node, "accepted");

    let dead = ("POST /upstreams/pool/targets", json!({"target": closed, "tags": ["region:fra"]}));
    try_out(&node, "dead", &[writes[0].clone(), dead], &["targets"]);
    let failing = format!("tries at targets '{closed}' have failed");
    until(&node, "dead", &failing, || assert_eq!(send(&node, &["/shop"], 10), [200; 10]));
    abort(&node, "dead");

    let second = Backend::responding_ok();
    let target = ("POST /upstreams/pool/targets", json!({"target": second.address, "tags": ["region:fra"]}));
    try_out(&node, "good", &[writes[2].clone(), target], &["routes/new"]);
    until(&node, "good", "committed", || drop(send(&node, &["/shop"], 10)));
    assert!(second.request_count() >= 50);
}

#[test]
fn a_cache_neither_tries_a_service_nor_spreads_its_responses() {
    let (node, _backend) = shop();
    let config = json!({"strategy": "memory", "content_type": ["text/plain", "text/plain; charset=UTF-8"]});
    node.admin_ok("POST", "/plugins", &json!({"name": "proxy-cache", "config": config}));
    send(&node, &["/orders"], 2);
    assert_eq!(node.get(node.proxy, "/orders").unwrap().header("x-cache-status"), Some("Hit"));

    try_out(&node, "timeout", &[("PATCH /services/orders", json!({"read_timeout": 1}))], &[]);
    assert_eq!(send(&node, &["/orders"], 60), [200; 60]);
    until(&node, "timeout", "0 of 50 have succeeded with the change of services 'orders' (a cache", || {});
    abort(&node, "timeout");

    send(&node, &["/orders"], 2);
    try_out(&node, "closed", &[moving_orders(free_address())], &[]);
    until(&node, "closed", "aborted", || drop(send(&node, &["/orders"], 10)));

    let other = answering(Duration::ZERO, |_| with_status(200).replace("ok", "v2"));
    fill(&node, "share", &[moving_orders(other.address)]);
    start(&node, "share", json!([{"percent": 10}]));
    let mut connection = Client::new(node.proxy, false);
    let mut gets_new = |client: u8, path: &str| {
        connection.call("GET", path, &[("X-Real-IP", &format!("192.0.2.{client}"))], "").text() == "v2"
    };
    let chosen = Vec::from_iter((0..200).filter(|client| gets_new(*client, &format!("/orders/{client}"))));
    assert!(gets_new(chosen[0], "/orders/shared"));
    assert_eq!(Vec::from_iter((0..200).filter(|client| gets_new(*client, "/orders/shared"))), chosen);
}

#[test]
fn a_change_that_no_stage_can_try_is_named_at_the_start() {
    let (node, _backend) = shop();
    let key = rcgen::generate_simple_self_signed(["other.test".to_owned()]).unwrap();
    let certificate = json!({"cert": key.cert.pem(), "key": key.signing_key.serialize_pem(), "snis": ["shop.test"]});
    let writes = [("POST /certificates", certificate), ("PATCH /services/shop", json!({"retries": 3}))];

    let warning = try_out(&node, "held", &writes, &[]);
    assert!(warning.contains("no stage can try the change of snis 'shop.test'"), "{warning}");
    until(&node, "held", "no stage can try the change of certificates", || drop(send(&node, &["/shop"], 20)));
    abort(&node, "held");

    fill(&node, "typo", &writes);
    let refused = node.admin("POST", "/rollouts/typo/start", &json!({"stages": [{}], "accept": ["snis/shop"]}));
    assert_error(&refused.unwrap(), 400, "'snis/shop' names no change");

    try_out(&node, "accepted", &writes, &["certificates", "snis/shop.test"]);
    until(&node, "accepted", "committed", || drop(send(&node, &["/shop"], 20)));
}

#[test]
fn a_change_that_may_open_access_waits_although_all_clients_have_keys() {
    let (node, backend) = shop();
    node.admin_ok("POST", "/services/orders/plugins", &json!({"name": "key-auth", "instance_name": "login"}));
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
    node.admin_ok("POST", "/consumers/ann/key-auth", &json!({"key": "ann"}));
    let traffic = || drop(send(&node, &["/orders/1?apikey=ann"], 20));

    let deletion = ("DELETE /plugins/login", Value::Null);
    let for_all = json!({"name": "key-auth", "config": {"anonymous": "ann"}});
    for (name, write, how) in [
        ("deleted", deletion.clone(), "it ends a login"),
        ("disabled", ("PATCH /plugins/login", json!({"enabled": false})), "it ends a login"),
        ("anonymous", ("PATCH /plugins/login", for_all.clone()), "it changes config.anonymous"),
        ("elsewhere", ("PATCH /plugins/login", json!({"service": {"name": "shop"}})), "it changes service"),
        ("replaced", ("POST /routes/orders/plugins", for_all), "it replaces a plugin"),
        ("moved", ("PATCH /routes/orders", json!({"service": {"name": "shop"}})), "it takes requests away"),
        ("longer", ("POST /services/shop/routes", json!({"paths": ["/orders/1"]})), "it takes requests away"),
        ("key", ("POST /consumers/ann/key-auth", json!({})), "it writes a credential"),
    ] {
        let warning = try_out(&node, name, &[write], &["untried"]);
        assert!(warning.contains(&format!("may open access: {how}")), "{name}: {warning}");
        assert!(show(&node, name)["reason"].to_string().contains(how));
        abort(&node, name);
    }

    let renaming = [
        ("POST /services", json!({"name": "renamed", "url": backend.url()})),
        ("POST /services/renamed/plugins", json!({"name": "key-auth"})),
        ("PATCH /routes/orders", json!({"service": {"name": "renamed"}})),
        ("DELETE /services/orders", Value::Null),
    ];
    assert_eq!(try_out(&node, "renamed", &renaming, &[]), "");
    abort(&node, "renamed");

    assert_eq!(try_out(&node, "tag", &[("PATCH /key-auths/ann", json!({"tags": ["gold"]}))], &[]), "");
    until(&node, "tag", "committed", || {});

    let hiding = ("PATCH /plugins/login", json!({"config": {"hide_credentials": true}}));
    let meant = vec![deletion, ("PATCH /services/orders", json!({"retries": 2}))];
    for (name, writes, accept) in [("hiding", vec![hiding], &[][..]), ("meant", meant, &["plugins/login"])] {
        assert_eq!(try_out(&node, name, &writes, accept), "");
        until(&node, name, "committed", traffic);
    }
}

#[test]
fn a_narrower_allow_list_opens_nothing_and_a_wider_one_may() {
    let (node, _backend) = shop();
    let plugin = json!({"name": "ip-restriction", "instance_name": "office", "config": {"allow": ["127.0.0.0/16"]}});
    node.admin_ok("POST", "/services/orders/plugins", &plugin);
    let allowing = |network: &str| [("PATCH /plugins/office", json!({"config": {"allow": [network]}}))];

    let warning = try_out(&node, "wider", &allowing("127.0.0.0/8"), &[]);
    assert!(warning.contains("may open access: it changes config.allow"), "{warning}");
    abort(&node, "wider");
    assert_eq!(try_out(&node, "narrower", &allowing("127.0.0.0/24"), &[]), "");
}

#[test]
fn a_change_of_code_that_may_be_a_login_waits_although_only_valid_clients_call() {
    let (node, _backend) = shop();
    let check = "if not kong.request.get_query_arg('key') then return kong.response.exit(401) end";
    let plugin = json!({"name": "pre-function", "instance_name": "check", "config": {"access": [check]}});
    node.admin_ok("POST", "/services/orders/plugins", &plugin);
    let traffic = || drop(send(&node, &["/orders/1?key=1"], 20));

    let harmless = json!({"name": "pre-function", "config": {"access": ["local _ = 1"]}});
    for (name, write, how) in [
        ("deleted", ("DELETE /plugins/check", Value::Null), "it ends a login"),
        ("edited", ("PATCH /plugins/check", harmless.clone()), "it changes config.access"),
        ("replaced", ("POST /routes/orders/plugins", harmless), "it replaces a plugin"),
        ("longer", ("POST /services/shop/routes", json!({"paths": ["/orders/1"]})), "it takes requests away"),
    ] {
        try_out(&node, name, &[write], &["untried"]);
        until(&node, name, &format!("may open access: {how}"), traffic);
        abort(&node, name);
    }

    try_out(&node, "log", &[("PATCH /plugins/check", json!({"config": {"log": ["local _ = 1"]}}))], &[]);
    until(&node, "log", "committed", traffic);
}

#[test]
fn additions_that_no_client_meets_need_no_requests() {
    let (node, backend) = shop();
    let additions = [
        ("POST /consumers", json!({"username": "ann"})),
        ("POST /consumers/ann/key-auth", json!({})),
        ("POST /services/shop/routes", json!({"paths": ["/more"], "strip_path": false})),
        ("POST /upstreams", json!({"name": "pool"})),
        ("POST /upstreams/pool/targets", json!({"target": backend.address})),
        ("POST /services", json!({"name": "new", "host": "pool"})),
        ("POST /services/new/routes", json!({"name": "new", "paths": ["/new"], "strip_path": false})),
        ("POST /routes/new/plugins", json!({"name": "key-auth", "config": {"anonymous": "guest"}})),
    ];
    assert_eq!(try_out(&node, "additions", &additions, &[]), "");
    until(&node, "additions", "committed", || {});

    let route = |path: &str| json!({"name": "next", "paths": [path], "strip_path": false});
    let twin = ("POST /services", json!({"name": "twin", "host": "pool"}));
    for (name, writes, verdict) in [
        ("taking", vec![("POST /services/shop/routes", route("/shop/1"))], "routes 'next': untried"),
        ("evading", vec![("POST /services/new/routes", route("/back"))], "routes 'next': untried"),
        ("twin", vec![twin, ("POST /services/twin/routes", route("/back"))], "routes 'next': untried"),
        ("stripping", vec![("POST /services/new/routes", json!({"paths": ["/back"]}))], ": opening"),
        ("guest", vec![("POST /consumers", json!({"username": "guest"}))], ": opening"),
    ] {
        try_out(&node, name, &writes, &[]);
        let verdicts = verdicts(&abort(&node, name));
        assert!(verdicts.iter().any(|line| line.ends_with(verdict)), "{name}: {verdicts:?}");
    }
}

#[test]
fn websockets_count_when_they_open() {
    let (node, _backend) = shop();
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n";
    let sockets = answering(Duration::ZERO, move |_| format!("HTTP/1.1 101 Switching Protocols\r\n{upgrade}"));
    fill(&node, "next", &[moving_orders(sockets.address)]);
    start(&node, "next", json!([{}]));

    let open = |_| {
        let mut client = BufReader::new(TcpStream::connect(node.proxy).unwrap());
        client.get_mut().write_all(format!("GET /orders HTTP/1.1\r\nHost: shop\r\n{upgrade}").as_bytes()).unwrap();
        assert!(read_head(&mut client).unwrap().text.starts_with("HTTP/1.1 101"));
        client
    };
    let _clients = Vec::from_iter((0..60).map(open));
    assert_eq!(show(&node, "next")["evidence"][0]["tried"], 60);
}
