//! What is served and what counts: bursts below a limit, later refusals, clients that hang up, shadows and tiers.

use std::io::BufReader;
use std::net::TcpStream;
use std::sync::mpsc;
use std::thread;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::requests;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::limits_cluster::{RequestCounts, limit_by_header, send_request, start_limited_fleet, sum};
use crate::scenario::client::Client;

#[test]
fn a_lone_burst_below_the_limit_is_served() {
    let backend = Backend::responding_ok();
    let fleet = start_limited_fleet(5, &backend, limit_by_header("second", 100));
    for (node, who) in [(0, "ann"), (3, "bob")] {
        let proxy = fleet.nodes[node].proxy;
        let send = move || {
            let mut counts = RequestCounts::default();
            send_request(&mut Client::new(proxy, false), who, &mut counts);
            counts
        };
        let clients: Vec<_> = (0..95).map(|_| thread::spawn(send)).collect();
        let counts = sum(&clients.into_iter().map(|client| client.join().unwrap()).collect::<Vec<_>>());
        assert_eq!(counts.admitted, 95, "{counts:?}");
    }
}

/// A node with the consumer `ann`.
struct Shop(Fleet);

impl Shop {
    /// Adds a service with these plugins, and a route of the same name.
    fn add(&self, name: &str, backend: &Backend, plugins: &[(&str, Value)]) {
        self.0.create("/services", json!({"name": name, "url": backend.url()}));
        for (plugin, config) in [("key-auth", json!({}))].iter().chain(plugins) {
            self.0.create(&format!("/services/{name}/plugins"), json!({"name": plugin, "config": config}));
        }
        self.0.create(&format!("/services/{name}/routes"), json!({"name": name, "paths": [format!("/{name}")]}));
    }

    fn status(&self, name: &str) -> u16 {
        let mut client = Client::new(self.0.nodes[0].proxy, false);
        client.call("GET", &format!("/{name}?apikey=ann"), &[], "").status
    }

    fn served(&self, name: &str, requests: usize) -> usize {
        (0..requests).filter(|_| self.status(name) == 200).count()
    }

    /// Returns a member of each counter that `ann` has at a service.
    fn usage(&self, name: &str, member: &str) -> Vec<u64> {
        let usage = self.0.admin(0, "GET", &format!("/consumers/ann/usage?service={name}"), Value::Null);
        usage.json().unwrap()["data"].as_array().unwrap().iter().map(|row| row[member].as_u64().unwrap()).collect()
    }

    /// Sends a request to a service that never responds, and returns the connection when the request has arrived there.
    fn open(&self, name: &str, arrivals: &mpsc::Receiver<TcpStream>) -> [TcpStream; 2] {
        let client =
            requests::begin(self.0.nodes[0].proxy, format!("GET /{name}?apikey=ann HTTP/1.1\r\nHost: shop\r\n\r\n"));
        [client, arrivals.recv_timeout(WAIT_MAX).unwrap()]
    }
}

fn per_day(limit: u64, members: Value) -> Value {
    let mut config = json!({"limit": [limit], "window_size": [86_400], "window_type": "fixed"});
    config.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    config
}

#[test]
fn limits_count_what_is_served() {
    let (shop, backend) = (Shop(Fleet::start(1, |_| Vec::new())), Backend::responding_ok());
    let (sender, arrivals) = mpsc::channel();
    let silent = Backend::with_handler(move |stream| {
        read_head(&mut BufReader::new(stream.try_clone().unwrap()));
        sender.send(stream).unwrap();
    });
    shop.0.clock.reserve(HOUR / 12, HOUR);
    shop.0.create("/consumers", json!({"username": "ann"}));
    shop.0.create("/consumers/ann/key-auth", json!({"key": "ann"}));
    what_a_later_plugin_refuses_does_not_count(&shop, &backend);
    a_strict_limit_gets_its_rights_back(&shop, &backend);
    what_finds_no_place_does_not_count(&shop, &silent, &arrivals);
    a_client_that_hangs_up_is_counted(&shop, &silent, &arrivals);
    a_penalty_stays_in_its_window(&shop, &backend);
    a_shadow_runs_beside_the_real_limit(&shop, &backend);
    tiers_with_one_namespace_share_the_count(&shop, &backend);
}

fn what_a_later_plugin_refuses_does_not_count(shop: &Shop, backend: &Backend) {
    let quota = ("rate-limiting", json!({"month": 20, "policy": "cluster"}));
    let code = "if kong.request.get_query_arg('apikey') then kong.response.exit(403) end";
    for (name, later, served, counted) in [
        ("protected", ("service-protection", per_day(5, json!({}))), 5, 5),
        ("closed", ("request-termination", json!({"status_code": 503})), 0, 0),
        ("judged", ("post-function", json!({"access": [code]})), 0, 0),
        ("mocked", ("request-termination", json!({"status_code": 200})), 20, 20),
        ("roomy", ("service-protection", per_day(500, json!({}))), 20, 20),
    ] {
        shop.add(name, backend, &[quota.clone(), ("rate-limiting-advanced", per_day(50, json!({}))), later]);
        assert_eq!((shop.served(name, 30), shop.usage(name, "counted")), (served, vec![counted; 2]), "{name}");
    }
}

fn a_strict_limit_gets_its_rights_back(shop: &Shop, backend: &Backend) {
    let quota = json!({"month": 20, "policy": "cluster", "guarantee": "strict", "strict_wait_ms": 10_000});
    let protection = per_day(5, json!({"error_code": 503}));
    shop.add("exact", backend, &[("rate-limiting", quota), ("service-protection", protection)]);
    shop.0.until("strict limits do not begin", |fleet| {
        fleet.admin(0, "POST", "/cluster/strict", Value::Null).status < 300
    });
    shop.0.until("the node has no rights", |_| shop.usage("exact", "remaining") == [20]);
    assert_eq!((shop.served("exact", 30), shop.status("exact")), (5, 503));
    assert_eq!(["counted", "remaining"].map(|member| shop.usage("exact", member)), [[5], [15]]);
}

fn what_finds_no_place_does_not_count(shop: &Shop, silent: &Backend, arrivals: &mpsc::Receiver<TcpStream>) {
    let places = json!({"limit": 1, "limit_by": "service", "queue_size": 1, "queue_timeout": 20});
    shop.add("slow", silent, &[("rate-limiting", json!({"month": 3})), ("concurrency-limiting", places)]);
    let _in_progress = shop.open("slow", arrivals);
    assert_eq!((shop.served("slow", 9), shop.usage("slow", "counted")), (0, vec![1]));
}

fn a_client_that_hangs_up_is_counted(shop: &Shop, silent: &Backend, arrivals: &mpsc::Receiver<TcpStream>) {
    shop.add("paid", silent, &[("rate-limiting-advanced", per_day(3, json!({"count_statuses": [200]})))]);
    let _at_service = [(); 3].map(|()| shop.open("paid", arrivals)).map(|[_, at_service]| at_service);
    shop.0.until("the requests are not counted", |_| shop.usage("paid", "counted") == [3]);
    assert_eq!(shop.status("paid"), 429);
}

fn a_penalty_stays_in_its_window(shop: &Shop, backend: &Backend) {
    let windows = json!({"limit": [5, 100], "window_size": [3_600, 86_400], "strategy": "cluster"});
    shop.add("sliding", backend, &[("rate-limiting-advanced", windows)]);
    assert_eq!(shop.served("sliding", 120), 5);
    // The first 64 refusals are free.
    assert_eq!(["counted", "penalty", "used"].map(|member| shop.usage("sliding", member)), [[5, 5], [51, 0], [56, 5]]);
}

fn a_shadow_runs_beside_the_real_limit(shop: &Shop, backend: &Backend) {
    shop.add("tried", backend, &[("rate-limiting-advanced", per_day(10, json!({"namespace": "tried"})))]);
    let config = per_day(4, json!({"shadow": true, "namespace": "tried"}));
    shop.0.create("/routes/tried/plugins", json!({"name": "rate-limiting-advanced", "config": config}));
    assert_eq!(shop.served("tried", 40), 10);
    let listed = shop.0.admin(0, "GET", "/cluster/limits/shadow", Value::Null).json().unwrap();
    assert_eq!(listed["data"][0]["requests"], 6);
}

fn tiers_with_one_namespace_share_the_count(shop: &Shop, backend: &Backend) {
    shop.add("tiers", backend, &[]);
    // The group whose name comes first applies.
    for (group, limit, served) in [("silver", 5, 5), ("gold", 12, 7)] {
        shop.0.create("/consumer_groups", json!({"name": group}));
        let tier = json!({"name": "rate-limiting-advanced", "config": per_day(limit, json!({"namespace": "plans"}))});
        shop.0.create(&format!("/consumer_groups/{group}/plugins"), tier);
        shop.0.create(&format!("/consumer_groups/{group}/consumers"), json!({"consumer": "ann"}));
        assert_eq!(shop.served("tiers", 15), served, "{group}");
    }
}
