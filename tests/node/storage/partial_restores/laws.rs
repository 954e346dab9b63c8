//! Random writes of two actors, and restores with random selections.
//!
//! 1. A key that is refused before a restore is refused after it.
//! 2. A replaced secret does not come back, and no route loses its login.
//! 3. A consumer that had a key at the restored point keeps all keys that work.
//! 4. Nothing changes that is not selected. With `customers=false`, no entity of a customer does.
//! 5. Each entity has its earlier state afterwards, or the answer names it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::scenario::client::Client;
use crate::storage::going_back::{go_back, newest, write};

const ROUNDS: usize = 20;
const QUERIES: [&str; 8] =
    ["", "", "customers=false", "customers=false", "tag=a", "kind=routes,services", "kind=consumers,acls", "actor=a"];

/// The entities by id, each with its collection as the member `kind`.
type Listing = BTreeMap<String, Value>;

struct Shop {
    node: Node,
    admin: Client,
    proxy: Client,
    backend: Backend,
    random: Random,
    keys: Vec<String>,
    writes: usize,
}

#[test]
fn random_restores_obey_the_laws() {
    Seeds::search(1..2).for_each(search);
}

fn search(seed: u64) {
    let mut shop = Shop::open(seed);
    let mut points = Vec::new();
    for round in 0..ROUNDS {
        points.push((newest(&shop.node), shop.listing()));
        (0..14).for_each(|_| shop.write());
        let (entry, earlier) = &points[round - shop.random.below(points.len().min(3))];
        let query = shop.random.pick(&QUERIES);
        let before = shop.listing();
        let refused = shop.refused();

        let (status, answer) = go_back(&shop.node, entry, &format!("restore?{query}"));
        let case = format!("seed {seed}, round {round}, '{query}': {answer}");
        assert_eq!(status, 200, "{case}");
        assert_eq!(refused.difference(&shop.refused()).next(), None, "law 1, {case}");
        if let Some((law, entity)) = broken_law([earlier, &before, &shop.listing()], query, &answer) {
            panic!("law {law}, {entity}, {case}");
        }
    }
}

fn broken_law(listings: [&Listing; 3], query: &str, answer: &Value) -> Option<(u8, Value)> {
    let [earlier, before, after] = listings;
    BTreeSet::from_iter(listings.into_iter().flat_map(Listing::keys)).into_iter().find_map(|id| {
        let [then, old, new] = listings.map(|listing| listing.get(id));
        let entity = old.or(new).or(then)?;
        let kind = entity["kind"].as_str()?;

        let has_login = || after.values().any(|it| it["name"] == "key-auth" && it["route"]["id"] == *id);
        let is_newer = |other: &Value, it: &Value| {
            other["route"] == it["route"] && other["config"]["secret"].as_str() > it["config"]["secret"].as_str()
        };
        let is_open = new.is_some_and(|it| {
            (kind == "routes" && !has_login())
                || (it["name"] == "session" && before.values().any(|other| is_newer(other, it)))
        });
        let had_key = earlier.values().any(|it| it["kind"] == "key-auths" && it["consumer"] == entity["consumer"]);
        let is_selected = match query.split_once('=') {
            Some(("customers", _)) => kind != "consumers" && entity["consumer"].is_null(),
            Some(("kind", kinds)) => kinds.contains(kind),
            Some(("tag", tag)) => old.iter().chain(&new).any(|it| it["tags"][0] == tag || it["tags"].is_null()),
            _ => true,
        };
        // A listing has no ids of memberships, and an entity that both actors have changed goes back in part.
        let names =
            |left: &Value| left["id"] == *id || (kind == "members" && left["kind"] == "consumer_group_consumers");
        let is_named = query.starts_with("actor") || answer["left_out"].as_array()?.iter().any(names);

        let laws = [
            (2, is_open),
            (3, kind == "key-auths" && had_key && old.is_some() && new.is_none()),
            (4, !is_selected && old != new),
            (5, new != then && !is_named),
        ];
        laws.into_iter().find_map(|(law, is_broken)| is_broken.then(|| (law, json!([then, old, new]))))
    })
}

impl Shop {
    fn open(seed: u64) -> Self {
        let node = Node::started([("database", "embedded")]);
        let [admin, proxy] = [node.admin, node.proxy].map(|address| Client::new(address, false));
        let backend = Backend::responding_ok();
        let mut shop = Self { node, admin, proxy, backend, random: Random(seed), keys: Vec::new(), writes: 0 };
        for (route, name, config) in [
            ("allow", "acl", json!({"allow": ["good"], "include_consumer_groups": true})),
            ("deny", "acl", json!({"deny": ["bad"], "include_consumer_groups": true})),
            ("closed", "ip-restriction", json!({"deny": ["0.0.0.0/0"]})),
        ] {
            let publication = shop.publication(route);
            write(&shop.node, "POST", "/batch", publication);
            write(&shop.node, "POST", &format!("/routes/{route}/plugins"), json!({"name": name, "config": config}));
        }
        for group in ["good", "bad", "cut"] {
            write(&shop.node, "PUT", &format!("/consumer_groups/{group}"), json!({}));
        }
        write(&shop.node, "POST", "/consumer_groups/cut/plugins", json!({"name": "request-termination"}));
        (0..40).for_each(|_| shop.write());
        shop
    }

    /// Returns a batch that creates a service with a route and its login.
    fn publication(&mut self, name: &str) -> Value {
        let [tags, of_login] = [(); 2].map(|()| [self.random.pick(&["a", "b"])]);
        let route = json!({"name": name, "paths": [format!("/{name}")], "service": {"name": name}, "tags": tags});
        json!([
            {"method": "PUT", "path": format!("/services/{name}"), "body": {"url": self.backend.url(), "tags": tags}},
            {"method": "POST", "path": "/routes", "body": route},
            {"method": "POST", "path": format!("/routes/{name}/plugins"), "body": {"name": "key-auth", "tags": of_login}},
        ])
    }

    /// Makes a write, which may fail.
    fn write(&mut self) {
        self.writes += 1;
        let [actor, tag] = [(); 2].map(|()| self.random.pick(&["a", "b"]));
        let name = self.random.pick(&["ann", "bob", "eve"]);
        let route = self.random.pick(&["one", "two"]);
        let group = self.random.pick(&["good", "good", "bad", "cut"]);
        let own = self.random.pick(&["request-termination", "ip-restriction"]);
        let old_key = self.keys.iter().rev().nth(self.random.below(4)).map_or("none", |key| key);
        let secret = format!("secret-{:05}", self.writes);

        let (line, body) = match self.random.below(22) {
            0..=2 => (format!("PUT /consumers/{name}"), json!({"tags": [tag]})),
            3 if self.random.chance(0.3) => (format!("DELETE /consumers/{name}"), json!({})),
            3 | 4 => (format!("POST /consumers/{name}/key-auth"), json!({"key": secret})),
            5 => (format!("DELETE /key-auths/{old_key}"), json!({})),
            6 => (format!("PATCH /key-auths/{old_key}"), json!({"ttl": 86_400})),
            7 => (format!("PATCH /key-auths/{old_key}"), json!({"key": secret})),
            8 => (format!("POST /consumers/{name}/acls"), json!({"group": group})),
            9 | 10 => (format!("DELETE /consumers/{name}/acls/{group}"), json!({})),
            11 => (format!("POST /consumer_groups/{group}/consumers"), json!({"consumer": name})),
            12 | 13 => (format!("DELETE /consumer_groups/{group}/consumers/{name}"), json!({})),
            14 => {
                let config = if own == "ip-restriction" { json!({"allow": ["0.0.0.0/0"]}) } else { json!({}) };
                let plugin = json!({"name": own, "config": config, "enabled": self.random.chance(0.8), "tags": [tag]});
                (format!("PUT /consumers/{name}/plugins/{name}-{own}"), plugin)
            }
            15 => (format!("DELETE /plugins/{name}-{own}"), json!({})),
            16 | 17 => ("POST /batch".to_owned(), self.publication(route)),
            18 => (format!("DELETE /{}/{route}", self.random.pick(&["routes", "services", "plugins"])), json!({})),
            19 => (
                format!("PATCH /services/{route}"),
                json!({self.random.pick(&["retries", "read_timeout"]): self.writes}),
            ),
            _ => {
                let plugin = json!({"name": "session", "config": {"secret": secret}, "tags": [tag]});
                (format!("PUT /routes/{route}/plugins/{route}"), plugin)
            }
        };
        let headers = [("Content-Type", "application/json"), ("X-Consumer-Username", actor)];
        if send(&mut self.admin, &line, &headers, &body.to_string()).0 < 300 && body["key"].is_string() {
            self.keys.push(secret);
        }
    }

    /// Returns the requests with the newest keys that are refused.
    fn refused(&mut self) -> BTreeSet<String> {
        let keys = self.keys.iter().rev().take(8);
        let lines = keys.flat_map(|key| ["allow", "deny", "closed"].map(|route| format!("GET /{route}?apikey={key}")));
        lines.filter(|line| send(&mut self.proxy, line, &[], "").0 != 200).collect()
    }

    fn listing(&mut self) -> Listing {
        let mut list = |path: &str| {
            let (_, page) = send(&mut self.admin, &format!("GET /{path}"), &[], "");
            page["data"].as_array().unwrap().clone()
        };
        let mut listing = Listing::new();
        for kind in ["services", "routes", "plugins", "consumers", "acls", "key-auths"] {
            for mut entity in list(kind) {
                entity["kind"] = kind.into();
                entity["ttl"] = entity["ttl"].is_number().into();
                entity["last_used_at"].take();
                listing.insert(entity["id"].as_str().unwrap().to_owned(), entity);
            }
        }
        for group in ["good", "bad", "cut"] {
            for member in list(&format!("consumer_groups/{group}/consumers")) {
                listing
                    .insert(format!("{group} {}", member["id"]), json!({"kind": "members", "consumer": member["id"]}));
            }
        }
        listing
    }
}

fn send(client: &mut Client, line: &str, headers: &[(&str, &str)], body: &str) -> (u16, Value) {
    let (method, target) = line.split_once(' ').unwrap();
    let response = client.call(method, target, headers, body);
    (response.status, response.json().unwrap_or_default())
}
