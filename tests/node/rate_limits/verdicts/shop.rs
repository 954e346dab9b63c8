//! One service with random limits, and a client whose requests are compared with the diagnosis before each of them.

use std::fmt::Write;
use std::net::{Shutdown, SocketAddr};
use std::thread::{self, JoinHandle};

use serde_json::{Value, json};
use tidegate_base::random::Random;

use crate::harness::fleet::{Fleet, node_name};
use crate::harness::process::Node;
use crate::harness::streams::{LineClient, line_service};
use crate::harness::time_limits::{PAUSE_MAX, WAIT_MAX, becomes_true, until};
use crate::rate_limits::verdicts::limits::{LimitKind, TABLE, Traffic};
use crate::rate_limits::verdicts::service::{CHAT, Service};
use crate::scenario::client::{Client, Response};

pub struct Site {
    pub fleet: Fleet,
    pub service: Service,
}

pub struct Shop {
    /// The name of the service, the consumer, its key and its group. The routes add `-0` and `-1`.
    name: String,
    random: Random,
    /// Whether the client has no key, and passes as the anonymous consumer.
    is_guest: bool,
    ip: String,
    /// The listener on each node, if the client sends streams.
    streams: Option<[SocketAddr; 3]>,
    /// The plugin and the instance name of each limit.
    limits: Vec<(&'static str, String)>,
    /// The configuration and the steps so far, for the message of a failure.
    story: String,
    running: Vec<Running>,
    pub checks: usize,
    /// The plugin of each refusal.
    pub refusing: Vec<&'static str>,
}

/// A request or a stream that has not ended.
enum Running {
    Request(String, JoinHandle<Response>),
    Stream(usize, LineClient),
}

impl Shop {
    /// Creates the entities. The seed selects the first limit in turn, so that few seeds have all plugins.
    pub fn open(site: &Site, seed: u64, streams: [SocketAddr; 3]) -> Self {
        let first = &TABLE[seed as usize % TABLE.len()];
        let mut random = Random(Random(seed).next_u64());
        let is_stream = first.traffic == Traffic::Streams;
        let mut shop = Self {
            name: format!("shop{seed}"),
            is_guest: !is_stream && random.chance(0.3),
            random,
            ip: if is_stream { "127.0.0.1".to_owned() } else { format!("192.0.2.{}", seed % 250 + 1) },
            streams: is_stream.then_some(streams),
            limits: Vec::new(),
            story: format!("SEED={seed}\n"),
            running: Vec::new(),
            checks: 0,
            refusing: Vec::new(),
        };
        let node = &site.fleet.nodes[0];
        if is_stream {
            shop.add_stream_route(node, streams);
            shop.add_limit(node, first, 0);
            return shop;
        }

        shop.add_routes(site);
        let others = TABLE.iter().filter(|kind| kind.name != first.name && kind.traffic != Traffic::Streams);
        let others = Vec::from_iter(shop.random.shuffled(others.collect()));
        let kinds = Vec::from_iter([first].into_iter().chain(others).take(1 + shop.random.below(3)));
        for kind in &kinds {
            let scope = shop.random.below(kind.scopes.len());
            shop.add_limit(node, kind, scope);
            // One of two instances takes the place of the other.
            if kind.scopes.len() > 1 && shop.random.chance(0.4) {
                shop.add_limit(node, kind, (scope + 2) % kind.scopes.len());
            }
        }
        if kinds.iter().any(|kind| kind.traffic == Traffic::ModelCalls) {
            let path = format!("/routes/{}-0/plugins", shop.name);
            shop.post(node, &path, json!({"name": "ai-proxy", "config": site.service.as_model()}));
        }
        shop
    }

    /// Takes random steps. `sides` has the groups of nodes that reach each other.
    pub fn trade(&mut self, site: &Site, sides: &[&[usize]], steps: usize) {
        _ = writeln!(self.story, "sides {sides:?}");
        for _ in 0..steps {
            let node = self.random.below(3);
            let route = usize::from(self.streams.is_none() && self.random.chance(0.3));
            let side = sides.iter().find(|side| side.contains(&node)).unwrap();
            let diagnosis = self.settled_diagnosis(site, (node, side), route);
            match self.random.below(10) {
                0 if sides.len() == 1 => self.give_credit(&site.fleet.nodes[node], route, &diagnosis),
                1 | 2 => self.begin(site, node, route),
                _ => self.compare(site, node, route, &diagnosis),
            }
        }
    }

    /// Ends the running requests and streams.
    pub fn rest(&mut self, site: &Site, sides: &[&[usize]]) {
        for running in self.running.drain(..) {
            match running {
                Running::Request(name, response) => {
                    site.service.finish(&name);
                    response.join().unwrap();
                }
                Running::Stream(node, stream) => close(&site.fleet.nodes[node], stream),
            }
        }
        // The next phase may cut the links, so the last reports have to arrive first.
        for side in sides {
            self.settled_diagnosis(site, (side[0], side), 0);
        }
    }

    fn post(&mut self, node: &Node, path: &str, entity: Value) {
        _ = writeln!(self.story, "{path} {entity}");
        node.admin_ok("POST", path, &entity);
    }

    fn add_stream_route(&mut self, node: &Node, streams: [SocketAddr; 3]) {
        let name = self.name.clone();
        self.post(node, "/services", json!({"name": name, "url": format!("tcp://{}", line_service("a"))}));
        let destinations = streams.map(|address| json!({"port": address.port()}));
        let route = json!({"name": format!("{name}-0"), "protocols": ["tcp"], "destinations": destinations});
        self.post(node, &format!("/services/{name}/routes"), route);
    }

    fn add_routes(&mut self, site: &Site) {
        let node = &site.fleet.nodes[0];
        let name = self.name.clone();
        self.post(node, "/services", json!({"name": name, "url": site.service.url()}));
        for (number, cost) in [1, self.random.pick(&[0, 2, 5])].into_iter().enumerate() {
            let route = format!("{name}-{number}");
            let route = json!({"name": route, "paths": [format!("/{route}")], "tags": [format!("cost:{cost}")]});
            self.post(node, &format!("/services/{name}/routes"), route);
        }
        self.post(node, "/consumers", json!({"username": name}));
        self.post(node, "/consumer_groups", json!({"name": name}));
        self.post(node, &format!("/consumers/{name}/consumer_groups"), json!({"group": name}));
        if !self.is_guest {
            self.post(node, &format!("/consumers/{name}/key-auth"), json!({"key": name}));
        }
        let login = json!({"name": "key-auth", "config": {"anonymous": self.is_guest.then_some(&name)}});
        self.post(node, &format!("/services/{name}/plugins"), login);
    }

    fn add_limit(&mut self, node: &Node, kind: &LimitKind, scope: usize) {
        let instance = format!("{}-{}-{}", kind.name, self.name, self.limits.len());
        let config = (kind.config)(&mut self.random, &instance);
        let mut plugin = json!({"name": kind.name, "instance_name": instance, "config": config});
        for field in kind.scopes[scope] {
            let key = if *field == "route" { format!("{}-0", self.name) } else { self.name.clone() };
            let entity = node.read(&format!("/{field}s/{key}"));
            plugin[field] = json!({"id": entity.get("consumer_group").unwrap_or(&entity)["id"]});
        }
        if self.streams.is_none() && self.random.chance(0.2) {
            let of_route = format!("route.name == \"{}-0\"", self.name);
            let conditions = [r#"http.headers.x_tenant == "acme""#, r#"http.headers.x_tenant != "acme""#, &of_route];
            plugin["condition"] = self.random.pick(&conditions).into();
        }
        self.post(node, "/plugins", plugin);
        self.limits.push((kind.name, instance));
    }

    /// Returns the arguments that describe the client's requests on a route.
    fn arguments(&self, route: usize) -> String {
        let Self { name, ip, .. } = self;
        let consumer =
            if self.is_guest || self.streams.is_some() { String::new() } else { format!("&consumer={name}") };
        format!("route={name}-{route}&ip={ip}&header=X-Tenant:acme{consumer}")
    }

    /// Returns the diagnosis of a node, once the reports between the nodes of its side have arrived.
    fn settled_diagnosis(&self, site: &Site, (node, side): (usize, &[usize]), route: usize) -> Value {
        let target = format!("/usage/diagnosis?{}", self.arguments(route));
        let figures = |diagnosis: &Value| json!([diagnosis["data"], diagnosis["shared"]]);
        let mut diagnosis = Value::Null;
        let is_settled = becomes_true(WAIT_MAX, PAUSE_MAX, || {
            let before = std::mem::replace(&mut diagnosis, site.fleet.nodes[node].read(&target));
            let has_all = rows(&diagnosis).next().is_none() || list(&diagnosis["missing"]).len() == 3 - side.len();
            let has_ended = !self.running.is_empty() || !rows(&diagnosis).any(is_in_flight);
            has_all
                && has_ended
                && figures(&before) == figures(&diagnosis)
                && rows(&diagnosis).all(|row| has_arrived(row, side))
        });
        assert!(is_settled, "the nodes of {side:?} do not agree\n{}{diagnosis:#}", self.story);
        diagnosis
    }

    fn compare(&mut self, site: &Site, node: usize, route: usize, diagnosis: &Value) {
        let refusing = self.send(site, node, route);
        _ = writeln!(self.story, "node-{node}, route {route}: refused by {refusing:?}");
        self.checks += 1;
        self.refusing.extend(refusing.as_ref().map(|(plugin, _)| *plugin));

        let is_here = |reason: &&str| {
            let head = reason.split(": ").next().unwrap();
            (!head.contains(" on node-") || head.contains(&node_name(node)))
                && !reason.contains("not apply to anonymous")
        };
        let reason = list(&diagnosis["reasons"]).iter().filter_map(Value::as_str).find(is_here);
        let is_right = match (&refusing, reason) {
            (None, None) => true,
            (Some((_, name)), Some(reason)) if reason.starts_with(&format!("The limit {name}")) => true,
            // Only a call shows how much its prompt needs.
            (Some((_, name)), _) => {
                rows(diagnosis).any(|row| row["plugin"]["instance_name"] == **name && is_unpriced(row))
            }
            (None, Some(_)) => false,
        };
        assert!(is_right, "{}{diagnosis:#}", self.story);
    }

    /// Returns the plugin that refuses a request, and the beginning of its instance's name.
    fn send(&self, site: &Site, node: usize, route: usize) -> Option<(&'static str, String)> {
        if let Some(streams) = self.streams {
            let mut stream = LineClient::connect(streams[node]);
            let is_refused = stream.ask("x") != "a x";
            close(&site.fleet.nodes[node], stream);
            return is_refused.then(|| self.limits[0].clone());
        }

        let response = self.request(&site.fleet.nodes[node], route, None)();
        if response.status == 200 {
            return None;
        }
        let text = response.text();
        assert_eq!(response.status, 429, "{}{text}", self.story);
        // Two plugins have no option for their message.
        let plugin = if text.is_empty() || text.contains("video") { "response-ratelimiting" } else { "quota" };
        let named = self.limits.iter().find(|(_, instance)| text.contains(instance)).cloned();
        Some(named.unwrap_or((plugin, format!("{plugin}-"))))
    }

    /// Returns the function that sends a request, and returns when its exchange has ended.
    fn request(&self, node: &Node, route: usize, slow: Option<&str>) -> impl FnOnce() -> Response + use<> {
        let mut client = Client::new(node.proxy, false);
        let target = format!("/{}-{route}", self.name);
        let mut headers = vec![("Content-Type", "application/json"), ("X-Tenant", "acme"), ("X-Real-IP", &self.ip)];
        headers.extend((!self.is_guest).then_some(("apikey", self.name.as_str())));
        headers.extend(slow.map(|name| ("X-Slow", name)));
        let headers = Vec::from_iter(headers.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        move || {
            let response = client.request("POST", &target, &headers, CHAT.as_bytes(), 5 * WAIT_MAX);
            // The node's only worker finishes an exchange before it begins the next one.
            client.call("GET", "/", &[], "");
            response.unwrap_or_else(|error| panic!("{target}: {}", error.text))
        }
    }

    /// Begins a request or a stream that keeps running, unless it is refused.
    fn begin(&mut self, site: &Site, node: usize, route: usize) {
        _ = writeln!(self.story, "node-{node}, route {route}: a slow request");
        if let Some(streams) = self.streams {
            let mut stream = LineClient::connect(streams[node]);
            if stream.ask("x") == "a x" {
                self.running.push(Running::Stream(node, stream));
            }
            return;
        }
        let name = format!("{}-{}", self.name, self.story.len());
        let response = thread::spawn(self.request(&site.fleet.nodes[node], route, Some(&name)));
        until("the request is not decided", || site.service.is_running(&name) || response.is_finished());
        if site.service.is_running(&name) {
            self.running.push(Running::Request(name, response));
        }
    }

    fn give_credit(&mut self, node: &Node, route: usize, diagnosis: &Value) {
        let Some(row) = list(&diagnosis["data"]).iter().find(|row| !row["period"].is_null()) else { return };
        let mut credit =
            json!({"amount": self.random.between(1, 3), "plugin": row["plugin"]["id"], "period": row["period"]});
        if !row["unit"].is_null() {
            credit["unit"] = row["unit"].clone();
        }
        _ = writeln!(self.story, "credit {credit}");
        node.admin_ok("POST", &format!("/usage/credit?{}&wait=all&timeout_ms=50000", self.arguments(route)), &credit);
    }
}

/// Whether the nodes of a side have each other's reports about a counter: all or none of them lack the room, and no
/// permit is on its way.
fn has_arrived(row: &Value, side: &[usize]) -> bool {
    let is_enforced = row["shadow"] == false && row["soft"] == false;
    let Some(cost) = row["cost"].as_u64().filter(|_| is_enforced && row["policy"] != "local") else { return true };
    let refusing = if row["free"].as_u64().unwrap() < cost { side.len() } else { 0 };
    list(&row["refused_on"]).len() == refusing && (side.len() < 3 || row["absent"] == 0)
}

fn is_in_flight(row: &Value) -> bool {
    row["held"] != 0 || (row["period"].is_null() && row["counted"] != 0)
}

fn is_unpriced(row: &Value) -> bool {
    row["plugin"]["name"] == "ai-rate-limiting-advanced" && row["cost"].is_null()
}

/// Ends a stream, and returns when the node has freed its slot.
fn close(node: &Node, mut stream: LineClient) {
    _ = stream.0.get_ref().shutdown(Shutdown::Write);
    while !stream.line().is_empty() {}
    node.status_of("/");
}

fn rows(diagnosis: &Value) -> impl Iterator<Item = &Value> {
    list(&diagnosis["data"]).iter().chain(list(&diagnosis["shared"]))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}
