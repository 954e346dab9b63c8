//! The requests of a draining process meet the same limits as those of its successor, on three distant nodes.

use std::collections::BTreeMap;
use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{LONG_DRAIN, serving};
use crate::harness::backend::{Backend, read_head, response};
use crate::harness::clock::HOUR;
use crate::harness::fleet::Fleet;
use crate::harness::load::beside;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{START_LIMIT, settings_of};
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::harness::time_limits::scaled;

const QUESTION: &str = r#"{"messages":[{"role":"user","content":"Hi"}]}"#;
/// What the service reports for each call of a model.
const TOKENS: u64 = 10;

struct Regions {
    fleet: Fleet,
    /// The service's ends of the requests that contain `wait`, which it leaves to the test.
    arrivals: Receiver<TcpStream>,
    _database: Database,
}

impl Regions {
    /// `routes` returns the tags and the plugins of each route, for the URL of the service.
    fn start(routes: impl FnOnce(&str) -> Vec<(&'static str, Value)>) -> Self {
        let (arrived, arrivals) = channel();
        let service = Backend::with_handler(move |stream| {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            let Some(head) = read_head(&mut reader) else { return };
            let mut request = head.text.clone();
            let _ = reader.take(head.length).read_to_string(&mut request);
            if request.contains("wait") {
                let _ = arrived.send(stream);
                return;
            }
            if request.contains("slow") {
                thread::sleep(Duration::from_millis(300));
            }
            respond(stream);
        });

        let route = |(name, plugins): (&str, Value)| {
            let tags = if name.starts_with("priced") { vec!["cost:50"] } else { Vec::new() };
            json!({"name": name, "paths": [format!("/{name}")], "plugins": plugins, "tags": tags})
        };
        let consumer = |name: &str| json!({"username": name, "keyauth_credentials": [{"key": name}]});
        let routes = Vec::from_iter(routes(&service.url()).into_iter().map(route));
        let configuration = json!({
            "_format_version": "3.0",
            "services": [{"name": "shop", "url": service.url(), "routes": routes, "read_timeout": 600_000}],
            "plugins": [{"name": "key-auth"}],
            "consumers": [consumer("ann"), consumer("bob")],
        });

        let database = Server::shared().create_database();
        let mut fleet = Fleet::new(3, |_| settings_of(&database));
        for (a, b, one_way_ms) in [(0, 1, 45), (1, 2, 90), (0, 2, 125)] {
            fleet.relay.set(a, b, Link::delayed(one_way_ms));
            fleet.relay.set(b, a, Link::delayed(one_way_ms));
        }
        fleet.nodes[0].change_setting(LONG_DRAIN.0, LONG_DRAIN.1);
        fleet.clock.reserve(HOUR / 6, HOUR);
        fleet.nodes[0].import(&configuration.to_string());
        Self { fleet: fleet.started(), arrivals, _database: database }
    }

    fn await_permits(&self) {
        let is_settled =
            |node| self.fleet.metric(node, r#"tidegate_limits_strict_standing{standing="settled"}"#) == 1.0;
        self.fleet.until("the weights do not settle", |_| (0..3).all(is_settled));
    }

    fn reload(&mut self) {
        let node = &mut self.fleet.nodes[0];
        node.change_setting("real_ip_header", &format!("X-Client-{}", serving(node)));
        check(node, "reload", 0, "serves now", "");
    }

    /// Sends the first line of a request, so that the present process decides it whenever `complete` sends the rest.
    fn open(&self, node: usize, target: &str) -> TcpStream {
        let stream = requests::begin(self.fleet.nodes[node].proxy, format!("POST /{target} HTTP/1.1\r\n"));
        stream.set_read_timeout(Some(scaled(2 * START_LIMIT))).unwrap();
        stream
    }

    /// Sends a request to the first node, and returns both ends when the service has it.
    fn begin(&self, route: &str, client: &str) -> (TcpStream, TcpStream) {
        let mut stream = self.open(0, route);
        send_rest(&mut stream, client, &QUESTION.replace("Hi", "wait"));
        (stream, self.arrivals.recv_timeout(START_LIMIT).unwrap_or_else(|_| panic!("{route} is not forwarded")))
    }

    fn status(&self, node: usize, target: &str, client: &str) -> u16 {
        complete(self.open(node, target), client)
    }

    fn await_used(&self, route: &str, client: &str, used: u64) {
        let path = format!("/usage?consumer={client}&route={route}");
        let shown = || self.fleet.nodes[0].read(&path)["data"][0]["used"].clone();
        self.fleet.until(&format!("{route} does not show {used} for {client}"), |_| shown() == used);
    }
}

fn respond(mut stream: TcpStream) {
    let body = json!({
        "choices": [{"index": 0, "message": {"role": "assistant", "content": "Hi"}, "finish_reason": "stop"}],
        "usage": {"prompt_tokens": 4, "completion_tokens": TOKENS - 4, "total_tokens": TOKENS},
    });
    let fields = "Connection: close\r\nContent-Type: application/json\r\nCost: 1\r\nX-Kong-Limit: calls=1\r\n";
    let _ = stream.write_all(response("200 OK", fields, &body.to_string()).as_bytes());
}

fn send_rest(stream: &mut TcpStream, client: &str, body: &str) {
    let fields =
        format!("Host: shop\r\napikey: {client}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{fields}\r\n\r\n{body}").as_bytes()).unwrap();
}

fn read_status(stream: TcpStream) -> u16 {
    read_head(&mut BufReader::new(stream)).unwrap().text[9..12].parse().unwrap()
}

fn complete(mut stream: TcpStream, client: &str) -> u16 {
    send_rest(&mut stream, client, QUESTION);
    read_status(stream)
}

fn one(name: &str, config: Value) -> Value {
    json!([{"name": name, "config": config}])
}

fn quota(mode: &str, limit: u64) -> Value {
    // Instances with the same name of a limit would share its counter.
    let limits = json!([{"name": format!("{mode}-{limit}"), "period": "month", "limit": limit, "mode": mode}]);
    one("quota", json!({"limits": limits, "cost_header": "Cost", "strict_wait_ms": 10_000}))
}

fn budget(url: &str, limit: u64, is_strict: bool) -> Value {
    let model = json!({"provider": "openai", "name": "m", "options": {"upstream_url": url}});
    let auth = json!({"header_name": "Authorization", "header_value": "Bearer k"});
    let provider = json!({"name": "openai", "limit": [limit], "window_size": [86_400]});
    let mut budget = json!({"llm_providers": [provider], "strategy": "cluster", "window_type": "fixed"});
    if is_strict {
        budget["guarantee"] = "strict".into();
        budget["strict_wait_ms"] = 10_000.into();
    }
    json!([
        {"name": "ai-proxy", "config": {"route_type": "llm/v1/chat", "auth": auth, "model": model}},
        {"name": "ai-rate-limiting-advanced", "config": budget},
    ])
}

#[test]
fn running_requests_cost_their_price_and_not_their_reservation() {
    let mut regions =
        Regions::start(|url| vec![("priced", quota("strict", 100)), ("tokens", budget(url, 20_000, true))]);
    regions.await_permits();
    let routes = ["priced", "priced", "tokens", "tokens", "tokens", "tokens"];
    let running = routes.map(|route| regions.begin(route, "ann"));

    regions.reload();
    regions.reload();
    for (client, service) in running {
        respond(service);
        assert_eq!(read_status(client), 200);
    }

    regions.await_used("priced", "ann", 2);
    regions.await_used("tokens", "ann", 4 * TOKENS);
    assert_eq!(["priced", "tokens"].map(|route| regions.status(0, route, "ann")), [200; 2]);
}

#[test]
fn each_limit_plugin_admits_two_requests_in_both_processes_together() {
    let advanced = |guarantee: &str| {
        let window = json!({"limit": [2], "window_size": [86_400], "window_type": "fixed", "strategy": "cluster"});
        let mut config = window.as_object().unwrap().clone();
        config.extend([("guarantee".to_owned(), guarantee.into()), ("strict_wait_ms".to_owned(), 10_000.into())]);
        one("rate-limiting-advanced", config.into())
    };
    let mut routes = Vec::new();
    let mut regions = Regions::start(|url| {
        let all = vec![
            ("local", one("rate-limiting", json!({"day": 2, "policy": "local"}))),
            ("shared", one("rate-limiting", json!({"day": 2, "policy": "cluster"}))),
            ("permits", advanced("strict")),
            ("hard", quota("hard", 2)),
            ("strict", quota("strict", 2)),
            ("responses", one("response-ratelimiting", json!({"limits": {"calls": {"day": 2}}, "policy": "cluster"}))),
            ("tokens", budget(url, 2 * TOKENS, false)),
        ];
        routes = Vec::from_iter(all.iter().map(|(name, _)| *name));
        all
    });
    regions.await_permits();
    let late = Vec::from_iter(routes.iter().map(|route| [(); 3].map(|()| regions.open(0, route))));
    regions.reload();

    for (route, [of_ann, first_of_bob, second_of_bob]) in routes.into_iter().zip(late) {
        let unit = if route == "tokens" { TOKENS } else { 1 };
        assert_eq!([(); 2].map(|()| regions.status(0, route, "ann")), [200; 2], "{route}");
        regions.await_used(route, "ann", 2 * unit);
        assert_eq!(complete(of_ann, "ann"), 429, "{route}");

        assert_eq!([first_of_bob, second_of_bob].map(|stream| complete(stream, "bob")), [200; 2], "{route}");
        regions.await_used(route, "bob", 2 * unit);
        assert_eq!(regions.status(0, route, "bob"), 429, "{route}");
    }
}

#[test]
fn a_slot_of_the_successor_keeps_a_late_request_out_until_it_is_free() {
    let queued = json!({"limit": 1, "policy": "cluster", "queue_size": 1, "queue_timeout": 60_000});
    let mut regions = Regions::start(|_| {
        vec![
            ("slots", one("concurrency-limiting", json!({"limit": 1}))),
            ("queue", one("concurrency-limiting", queued)),
        ]
    });
    let [refused, mut waiting] = ["slots", "queue"].map(|route| regions.open(0, route));
    regions.reload();

    let _running = regions.begin("slots", "ann");
    assert_eq!(complete(refused, "ann"), 429);

    let (_client, service) = regions.begin("queue", "ann");
    send_rest(&mut waiting, "ann", QUESTION);
    let waits = |fleet: &Fleet| fleet.nodes[0].read("/usage?consumer=ann&route=queue")["data"][0]["waiting"] == 1;
    regions.fleet.until("the request is not in the queue of the successor", waits);
    respond(service);
    assert_eq!(read_status(waiting), 200);
}

#[test]
#[ignore = "suite endurance: throttles requests for three windows"]
fn throttled_requests_of_both_processes_get_the_limit_once_in_each_window() {
    let throttling = json!({"enabled": true, "interval": 5, "queue_limit": 100, "retry_times": 4});
    let limit = json!({
        "limit": [4], "window_size": [10], "window_type": "fixed", "strategy": "cluster", "disable_penalty": true,
        "throttling": throttling,
    });
    let mut regions = Regions::start(|_| vec![("throttled", one("rate-limiting-advanced", limit))]);
    let send = |regions: &Regions, count| {
        let send_one = |_| {
            let mut stream = regions.open(0, "throttled");
            send_rest(&mut stream, "ann", QUESTION);
            thread::spawn(move || read_head(&mut BufReader::new(stream)).map(|head| (head.text, SystemTime::now())))
        };
        Vec::from_iter((0..count).map(send_one))
    };

    // The tries of all requests then fall into the first seconds of a window, or just after its middle.
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    thread::sleep(Duration::from_millis(10_500 - since_epoch.as_millis() as u64 % 10_000));
    let mut clients = send(&regions, 12);
    regions.reload();
    clients.extend(send(&regions, 8));

    let mut admitted = BTreeMap::<u64, u64>::new();
    for (head, at) in clients.into_iter().map(|client| client.join().unwrap().unwrap()) {
        if head.starts_with("HTTP/1.1 200") {
            *admitted.entry(at.duration_since(UNIX_EPOCH).unwrap().as_secs() / 10).or_default() += 1;
        }
    }
    assert_eq!(Vec::from_iter(admitted.into_values()), [4; 3]);
}

#[test]
#[ignore = "suite endurance: five workers send for 20 s"]
fn workers_that_roam_at_their_concurrency_limit_are_never_refused() {
    let limit = one("concurrency-limiting", json!({"limit": 5, "policy": "cluster"}));
    let mut regions = Regions::start(|_| vec![("slots", limit)]);
    let proxies = Vec::from_iter(regions.fleet.nodes.iter().map(|node| node.proxy));
    let work = |first: usize, is_over: &AtomicBool| {
        let turns = (first..).take_while(|_| !is_over.load(Ordering::Relaxed));
        Vec::from_iter(turns.map(|turn| requests::get(proxies[turn % 3], "/slots?slow&apikey=ann", &[]).status))
    };
    let workers = |is_over: &AtomicBool| {
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..5).map(|first| scope.spawn(move || work(first, is_over))));
            Vec::from_iter(threads.into_iter().flat_map(|thread| thread.join().unwrap()))
        })
    };

    let (statuses, ()) = beside(workers, || {
        thread::sleep(Duration::from_secs(10));
        regions.reload();
        thread::sleep(Duration::from_secs(10));
    });
    let refused = statuses.iter().filter(|status| **status != 200).count();
    println!("{refused} of {} requests are refused", statuses.len());
    assert!(refused == 0 && statuses.len() > 20);
}
