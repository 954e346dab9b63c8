//! Random writes from few names, hosts and paths, so that entities of different parties often meet.

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled::without_label;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

/// A team with its scope, or the operator. Each entity has the tag of one party.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Party {
    pub tag: &'static str,
    pub host: Option<&'static str>,
    pub path: Option<&'static str>,
}

pub(super) const OPERATOR: Party = Party { tag: "operator", host: None, path: None };
pub(super) const SHOP: Party = Party { tag: "shop", host: Some("api.a.test"), path: Some("/shop") };
pub(super) const SECOND_TEAMS: [Party; 4] = [
    Party { tag: "refunds", host: None, path: Some("/shop/refunds") },
    Party { tag: "anywhere", host: None, path: None },
    Party { tag: "site", host: Some("www.a.test"), path: None },
    Party { tag: "blog", host: Some("api.a.test"), path: Some("/blog") },
];

pub(super) const PATHS: [&str; 5] = ["/shop", "/shop/refunds", "/shop-admin", "/blog", "/docs"];
const HOSTS: [&str; 6] = ["api.a.test", "www.a.test", "*.a.test", "api.*", "api.a.test:8443", "b.test"];
const ALLOW_LISTS: [&[&str]; 3] = [&["127.0.0.1"], &["127.0.0.2"], &["127.0.0.1", "127.0.0.2"]];
/// Each depends only on the route, so that the chain of a route shows its value.
const CONDITIONS: [&str; 4] = ["route.name != 'up'", "route.name in ['up', 'pay']", "service.name != 'up'", "false"];
const BACKENDS: [&str; 6] = ["127.0.0.1", "127.0.0.2", "pool-1", "pool-2", "pool-3", "pool-4"];

pub(super) struct RandomWrites<'a> {
    pub random: Random,
    pub ledger: &'a Ledger,
}

impl Party {
    pub(super) fn owns(self, entity: &Entity) -> bool {
        entity.indexed_members().get("tags").is_some_and(|tags| tags[0] == self.tag)
    }
}

impl RandomWrites<'_> {
    /// Returns a batch with the first entities of a party.
    pub(super) fn foundation(&mut self, party: Party) -> Value {
        let pool = format!("pool-{}", party.tag);
        let mut batch = vec![
            self.creation(party, "/consumers", json!({"username": party.tag})),
            self.creation(party, "/consumer_groups", json!({"name": party.tag})),
            membership(party, true),
            self.creation(party, "/upstreams", json!({"name": pool})),
        ];
        for host in [&pool, BACKENDS[0]] {
            let service = self.creation(party, "/services", json!({"host": host}));
            let mut route = self.route(party);
            route["service"] = json!({"id": service["body"]["id"]});
            batch.extend([service, self.creation(party, "/routes", route)]);
        }
        batch.into()
    }

    /// Returns the line and the body of a request.
    pub(super) fn next(&mut self, party: Party) -> (String, Value) {
        let count = self.random.pick(&[1, 1, 1, 1, 1, 1, 2, 3]);
        let mut batch = Vec::from_iter(std::iter::repeat_with(|| self.write(party)).flatten().take(count));
        if let [only] = &mut batch[..] {
            let line = format!("{} {}", only["method"].as_str().unwrap(), only["path"].as_str().unwrap());
            return (line, only["body"].take());
        }
        ("POST /batch".to_owned(), batch.into())
    }

    /// `None` if the entity to change does not exist.
    fn write(&mut self, party: Party) -> Option<Value> {
        let is_guard = party == OPERATOR && self.random.chance(0.5);
        let (kind, doc) = match if is_guard { 0 } else { self.random.below(20) } {
            0..6 => (Kind::PLUGINS, self.plugin(party)),
            6..12 => (Kind::ROUTES, self.route(party)),
            12..14 => {
                let mut route = self.route(party);
                route["name"] = self.random.pick(&["up", "pay", "other"]).into();
                (Kind::ROUTES, route)
            }
            14..17 => (Kind::SERVICES, self.service()),
            17 => (Kind::UPSTREAMS, json!({"name": self.random.pick(&BACKENDS[2..])})),
            18 => return self.target(party),
            _ => return Some(membership(party, self.random.chance(0.5))),
        };
        let collection = format!("/{kind}");
        if self.random.chance(if is_guard { 0.8 } else { 0.35 }) {
            return Some(self.creation(party, &collection, doc));
        }

        let id = self.existing(kind, Some(party))?;
        let path = format!("{collection}/{id}");
        let mut members = doc.as_object().unwrap().clone();
        Some(match self.random.below(4) {
            0 => json!({"method": "DELETE", "path": path}),
            1 => {
                members.insert("tags".to_owned(), json!([party.tag]));
                json!({"method": "PUT", "path": path, "body": members})
            }
            _ => {
                // A config is valid only if the plugin has the same name.
                let is_same_plugin = self.ledger.read(|catalog| {
                    catalog.get(kind, id).is_some_and(|it| it.text_member("name").as_deref() == doc["name"].as_str())
                });
                if kind == Kind::PLUGINS && is_same_plugin {
                    return Some(json!({"method": "PATCH", "path": path, "body": {"config": doc["config"]}}));
                }
                if kind == Kind::PLUGINS && self.random.chance(0.3) {
                    let name =
                        self.ledger.read(|catalog| Some(catalog.get(kind, id)?.text_member("name")?.into_owned()))?;
                    let name = format!("{}{}", without_label(&name), self.random.pick(&["", ".a", ".b"]));
                    return Some(json!({"method": "PATCH", "path": path, "body": {"name": name}}));
                }
                members.retain(|name, _| kind != Kind::PLUGINS || !["name", "config"].contains(&name.as_str()));
                let (name, value) = members.iter().nth(self.random.below(members.len()))?;
                json!({"method": "PATCH", "path": path, "body": {name: value}})
            }
        })
    }

    fn creation(&mut self, party: Party, path: &str, mut doc: Value) -> Value {
        let bytes = Uuid::from_u64_pair(self.random.next_u64(), self.random.next_u64()).into_bytes();
        doc["id"] = json!(uuid::Builder::from_random_bytes(bytes).into_uuid());
        doc["tags"] = json!([party.tag]);
        json!({"method": "POST", "path": path, "body": doc})
    }

    fn service(&mut self) -> Value {
        let random = &mut self.random;
        let name = random.chance(0.15).then_some("up");
        json!({"name": name, "host": random.pick(&BACKENDS), "port": random.pick(&[80, 81]), "enabled": random.chance(0.7)})
    }

    fn target(&mut self, party: Party) -> Option<Value> {
        let path = format!("/upstreams/{}/targets", self.existing(Kind::UPSTREAMS, Some(party))?);
        let target = json!({"target": format!("127.0.0.1:{}", self.random.between(80, 99))});
        Some(self.creation(party, &path, target))
    }

    fn route(&mut self, party: Party) -> Value {
        let hosts = match party.host {
            Some(host) => vec![format!("{host}{}", self.random.pick(&["", "", "", ":8443"]))],
            None => (0..self.random.below(3)).map(|_| self.random.pick(&HOSTS).to_owned()).collect(),
        };
        let paths = Vec::from_iter((0..self.random.pick(&[1, 1, 2])).map(|_| self.path(party)));
        let owner = (party != OPERATOR || self.random.chance(0.8)).then_some(party);
        json!({
            "hosts": hosts,
            "paths": paths,
            "methods": self.random.chance(0.2).then(|| [self.random.pick(&["GET", "POST"])]),
            "headers": self.random.chance(0.1).then(|| json!({"x-beta": ["1"]})),
            "regex_priority": self.random.below(2),
            "preserve_host": self.random.chance(0.1),
            "service": self.reference(Kind::SERVICES, owner),
        })
    }

    fn path(&mut self, party: Party) -> String {
        let base = party.path.unwrap_or(self.random.pick(&PATHS));
        match self.random.below(10) {
            0 if party.path.is_none() => self
                .random
                .pick(&["/", "/", "~/$", "~/[a-z]+/a", "~/(blog|docs)/a", "~/(?i)SHOP/b", "~/docs|/a/b"])
                .to_owned(),
            0..3 => format!("~{base}{}", self.random.pick(&["$", "/?$", "(/|$)", "/\\d+", "/(a|b)", "/a$"])),
            _ => format!("{base}{}", self.random.pick(&["", "", "/", "/a", "/a/b", "/b", "/1"])),
        }
    }

    fn plugin(&mut self, party: Party) -> Value {
        let (name, config) = self.config(party);
        let owner = (party != OPERATOR).then_some(party);
        let fields: &[&str] = match self.random.below(8) {
            0 if party == OPERATOR => &[],
            0..4 => &["service"],
            4..7 => &["route"],
            _ => &["route", "service"],
        };
        let audience =
            if name == "key-auth" { "" } else { self.random.pick(&["", "", "", "", "consumer", "consumer_group"]) };

        let label = if name == "key-auth" { "" } else { self.random.pick(&["", "", "", "", ".a", ".b"]) };
        let mut plugin =
            json!({"name": format!("{name}{label}"), "config": config, "enabled": self.random.chance(0.9)});
        plugin["condition"] = self.random.chance(0.25).then(|| self.random.pick(&CONDITIONS)).into();
        for field in ["route", "service", "consumer", "consumer_group"] {
            let kind = Kind::named(&format!("{field}s")).unwrap();
            let is_set = fields.contains(&field) || field == audience;
            plugin[field] = if is_set { self.reference(kind, owner) } else { Value::Null };
        }
        plugin
    }

    fn config(&mut self, party: Party) -> (&'static str, Value) {
        let random = &mut self.random;
        let counter = random.pick(&[None, Some("shared"), Some(party.tag)]);
        match random.below(12) {
            0 => ("key-auth", json!({})),
            1 | 2 => ("ip-restriction", json!({"allow": random.pick(&ALLOW_LISTS)})),
            3 | 4 => ("request-transformer", json!({"add": {"headers": ["Authorization:secret"]}})),
            5 => ("http-log", json!({"http_endpoint": format!("http://127.0.0.1:9/{}", random.below(9))})),
            6 => ("request-termination", json!({"echo": random.chance(0.5)})),
            7 | 8 => ("rate-limiting", json!({"minute": random.pick(&[2, 5, 5, 20]), "limit_by": "ip"})),
            9 => {
                let shadow = random.chance(0.2);
                (
                    "rate-limiting-advanced",
                    json!({"limit": [5], "window_size": [60], "namespace": counter, "shadow": shadow}),
                )
            }
            _ => {
                let limit = json!({"name": counter, "limit": 5, "period": random.pick(&["day", "month"])});
                ("quota", json!({"limits": [limit], "stack": random.chance(0.3), "shadow": random.chance(0.2)}))
            }
        }
    }

    fn reference(&mut self, kind: Kind, owner: Option<Party>) -> Value {
        self.existing(kind, owner).map_or(Value::Null, |id| json!({"id": id}))
    }

    fn existing(&mut self, kind: Kind, owner: Option<Party>) -> Option<Uuid> {
        let ids: Vec<Uuid> = self.ledger.read(|catalog| {
            catalog.all(kind).filter(|it| owner.is_none_or(|party| party.owns(it))).map(|it| it.id()).collect()
        });
        (!ids.is_empty()).then(|| self.random.pick(&ids))
    }
}

fn membership(party: Party, joins: bool) -> Value {
    let path = format!("/consumer_groups/{}/consumers", party.tag);
    match joins {
        true => json!({"method": "POST", "path": path, "body": {"consumer": party.tag}}),
        false => json!({"method": "DELETE", "path": format!("{path}/{}", party.tag)}),
    }
}
