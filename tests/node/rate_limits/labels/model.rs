//! Random instances with labels, conditions and scopes, beside a model of the rule.
//!
//!     SEED=17 cargo test --test node labels::model

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tidegate_base::random::Random;
use tidegate_core::testing::search::Seeds;
use uuid::Uuid;

use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::client::Client;

const REQUESTS: usize = 24;
/// In the order of execution.
const PLUGINS: [&str; 7] = [
    "ip-restriction",
    "rate-limiting-advanced",
    "rate-limiting",
    "quota",
    "request-transformer",
    "response-transformer",
    "request-termination",
];
/// In the order of execution.
const LABELS: [&str; 3] = ["", ".a", ".b-2"];
const SWITCHES: [&str; 3] = ["p", "q", "r"];

/// Least specific first. Only the first of the two routes, and the first of the two consumers, have instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    Global,
    Service,
    Route,
    Group,
    Consumer,
    ConsumerOnRoute,
}

#[derive(Debug)]
struct Instance {
    id: Uuid,
    plugin: &'static str,
    label: &'static str,
    scope: Scope,
    /// The instance runs only if the header `X-On` has this letter.
    switch: Option<&'static str>,
    limit: u64,
}

#[derive(Debug)]
struct Call {
    consumer: usize,
    route: usize,
    switches: String,
}

/// What the client and the service see of a request. Instances are named by their ids.
#[derive(Debug, Default, PartialEq)]
struct Outcome {
    status: u16,
    /// A quota does not name itself.
    refuser: Option<String>,
    request_edits: Vec<String>,
    response_edits: Vec<String>,
}

/// A plugin, a label, the scope if it tells counters apart, and a consumer.
type CounterKey = (&'static str, &'static str, Option<Scope>, usize);

struct Model {
    seed: u64,
    instances: Vec<Instance>,
    counts: BTreeMap<CounterKey, u64>,
    /// For each consumer, the requests that the service has received under at least one quota.
    billed: [u64; 2],
}

#[test]
fn random_instances_run_and_count_as_the_rule_says() {
    let backend = Backend::answering(|request| {
        let lines = request.head.lines().filter_map(|line| line.strip_prefix("X-Ran: "));
        response(200, "", &Vec::from_iter(lines).join(","))
    });
    let mut node = Node::new([("database", "off")]);
    node.declare(&json!({"_format_version": "3.0", "routes": [{"paths": ["/"]}]}));
    node.start_ready();
    let mut client = Client::new(node.proxy, false);
    let mut statuses = BTreeMap::<u16, usize>::new();
    let mut seeds = Seeds::search(0..60);
    for seed in &mut seeds {
        let random = &mut Random(Random(seed).next_u64());
        let mut model = Model::generate(seed, random);
        node.admin_ok("POST", "/config?wait=all", &model.configuration(&backend));
        for _ in 0..REQUESTS {
            let switches = SWITCHES.into_iter().filter(|_| random.chance(0.4)).collect();
            let call = Call { consumer: random.below(2), route: random.below(2), switches };
            let outcome = call.send(&mut client, &model);
            assert_eq!(outcome, model.run(&call), "{call:?} under {:#?}", model.instances);
            *statuses.entry(outcome.status).or_default() += 1;
        }
        model.assert_counts(&mut node);
    }
    if seeds.is_representative() {
        assert!([200, 403, 429].iter().all(|status| statuses.get(status) > Some(&100)), "{statuses:?}");
    }
}

impl Model {
    fn generate(seed: u64, random: &mut Random) -> Self {
        use Scope::{Consumer, ConsumerOnRoute, Global, Group, Route, Service};
        let mut instances = Vec::new();
        for (plugin, label) in PLUGINS.into_iter().flat_map(|plugin| LABELS.map(|label| (plugin, label))) {
            let is_guard = ["ip-restriction", "request-termination"].contains(&plugin);
            for scope in [Global, Service, Route, Group, Consumer, ConsumerOnRoute] {
                if random.chance(if is_guard { 0.04 } else { 0.15 }) {
                    let id = Uuid::from_u64_pair(random.next_u64(), random.next_u64());
                    let switch = (is_guard || random.chance(0.5)).then(|| random.pick(&SWITCHES));
                    instances.push(Instance { id, plugin, label, scope, switch, limit: random.between(2, 12) });
                }
            }
        }
        Self { seed, instances, counts: BTreeMap::new(), billed: [0; 2] }
    }

    /// Each seed has consumers of its own, because counts outlast a configuration.
    fn consumer(&self, number: usize) -> String {
        format!("consumer-{}-{number}", self.seed)
    }

    fn configuration(&self, backend: &Backend) -> Value {
        let consumers = [0, 1].map(|number| {
            let groups = if number == 0 { json!([{"name": "group"}]) } else { json!([]) };
            let name = self.consumer(number);
            json!({"username": name, "groups": groups, "keyauth_credentials": [{"key": name}]})
        });
        let routes = [0, 1].map(|number| json!({"name": format!("route-{number}"), "paths": [format!("/{number}")]}));
        let plugins = self.instances.iter().map(|instance| instance.entity(&self.consumer(0)));
        json!({
            "_format_version": "3.0",
            "services": [{"name": "api", "url": backend.url(), "routes": routes}],
            "consumer_groups": [{"name": "group"}],
            "consumers": consumers,
            "plugins": Value::from_iter(plugins.chain([json!({"name": "key-auth"})])),
        })
    }

    /// Returns the most specific instance of each name, in the order of execution.
    fn selected(&self, consumer: usize, route: usize) -> Vec<&Instance> {
        let applies = |instance: &&Instance| match instance.scope {
            Scope::Global | Scope::Service => true,
            Scope::Route => route == 0,
            Scope::Group | Scope::Consumer => consumer == 0,
            Scope::ConsumerOnRoute => consumer == 0 && route == 0,
        };
        let by_name = self.instances.chunk_by(|a, b| (a.plugin, a.label) == (b.plugin, b.label));
        by_name.filter_map(|instances| instances.iter().filter(applies).max_by_key(|it| it.scope)).collect()
    }

    fn run(&mut self, call: &Call) -> Outcome {
        let mut running = self.selected(call.consumer, call.route);
        running.retain(|instance| instance.switch.is_none_or(|switch| call.switches.contains(switch)));
        let ids = |plugin| running.iter().filter(|it| it.plugin == plugin).map(|it| it.id.to_string()).collect();
        let response_edits = ids("response-transformer");

        for instance in &running {
            let status = match instance.counter(call.consumer) {
                Some(key) if self.counts.get(&key) >= Some(&instance.limit) => 429,
                None if !instance.plugin.ends_with("transformer") => 403,
                _ => continue,
            };
            let refuser = (instance.plugin != "quota").then(|| instance.id.to_string());
            return Outcome { status, refuser, response_edits, ..Outcome::default() };
        }

        let outcome = Outcome { status: 200, refuser: None, request_edits: ids("request-transformer"), response_edits };
        let counters = Vec::from_iter(running.iter().filter_map(|instance| instance.counter(call.consumer)));
        self.billed[call.consumer] += u64::from(counters.iter().any(|(plugin, ..)| *plugin == "quota"));
        for key in counters {
            *self.counts.entry(key).or_default() += 1;
        }
        outcome
    }

    /// Compares the counters, the statements and the report with what the service has received.
    fn assert_counts(&self, node: &mut Node) {
        for (consumer, route) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let rows = node.read(&format!("/usage?consumer={}&route=route-{route}", self.consumer(consumer)));
            for instance in self.selected(consumer, route) {
                let Some(key) = instance.counter(consumer) else { continue };
                let is_own = |row: &&Value| row["plugin"]["id"] == instance.id.to_string();
                let used = rows["data"].as_array().unwrap().iter().find(is_own).map(|row| row["used"].clone());
                assert_eq!(used, Some(self.counts.get(&key).copied().unwrap_or(0).into()), "{instance:?} in {rows}");
            }
        }

        for consumer in [0, 1] {
            let rows = |node: &Node, path: &str| {
                let mut page = node.read(&format!("{path}?consumer={}", self.consumer(consumer)));
                std::mem::take(page["data"].as_array_mut().unwrap())
            };
            let expected = self.billed[consumer];
            node.wait_for(&format!("the report does not have {expected} units"), WAIT_MAX, |node| {
                rows(node, "/usage/report").iter().map(|row| row["units"].as_u64().unwrap()).sum::<u64>() == expected
            });

            let statements = rows(node, "/usage/statements");
            for (label, limit) in LABELS.into_iter().zip(["year", "a.year", "b-2.year"]) {
                let own = statements.iter().filter(|row| row["limit_name"] == limit);
                let stated: u64 = own.map(|row| row["used"].as_u64().unwrap()).sum();
                let counted = self.counts.get(&("quota", label, None, consumer)).copied().unwrap_or(0);
                assert_eq!(stated, counted, "{limit} in {statements:?}");
            }
        }
    }
}

impl Instance {
    fn entity(&self, consumer: &str) -> Value {
        let Self { id, limit, .. } = self;
        let config = match self.plugin {
            "ip-restriction" => json!({"deny": ["127.0.0.0/8"], "message": id}),
            "rate-limiting-advanced" => json!({
                "limit": [limit], "window_size": [365 * 86_400], "window_type": "fixed", "identifier": "consumer",
                "namespace": "same", "disable_penalty": true, "error_message": id,
            }),
            "rate-limiting" => json!({"year": limit, "limit_by": "consumer", "error_message": id}),
            "quota" => json!({"limits": [{"limit": limit, "period": "year"}]}),
            "request-termination" => json!({"status_code": 403, "message": id}),
            _ => json!({"append": {"headers": [format!("X-Ran:{id}")]}}),
        };
        let condition = self.switch.map(|switch| format!("http.headers.x_on.contains('{switch}')"));
        let name = format!("{}{}", self.plugin, self.label);
        let mut entity = json!({"id": id, "name": name, "config": config, "condition": condition});
        for (field, owner, scopes) in [
            ("service", "api", &[Scope::Service][..]),
            ("route", "route-0", &[Scope::Route, Scope::ConsumerOnRoute]),
            ("consumer_group", "group", &[Scope::Group]),
            ("consumer", consumer, &[Scope::Consumer, Scope::ConsumerOnRoute]),
        ] {
            if scopes.contains(&self.scope) {
                entity[field] = owner.into();
            }
        }
        entity
    }

    /// `None` unless the instance is a limit.
    fn counter(&self, consumer: usize) -> Option<CounterKey> {
        let scope = match (self.plugin, self.scope) {
            ("rate-limiting", Scope::Route | Scope::ConsumerOnRoute) => Some(Scope::Route),
            ("rate-limiting", Scope::Service) => Some(Scope::Service),
            ("rate-limiting" | "rate-limiting-advanced" | "quota", _) => None,
            _ => return None,
        };
        Some((self.plugin, self.label, scope, consumer))
    }
}

impl Call {
    fn send(&self, client: &mut Client, model: &Model) -> Outcome {
        let key = model.consumer(self.consumer);
        let switches = format!("-{}", self.switches);
        let response = client.call("GET", &format!("/{}", self.route), &[("apikey", &key), ("X-On", &switches)], "");
        let ids = |text: &str| Vec::from_iter(text.split([',', ' ']).filter(|id| !id.is_empty()).map(str::to_owned));
        let edits = response.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case("x-ran"));
        let message = response.json().and_then(|body| Uuid::try_parse(body["message"].as_str()?).ok());
        Outcome {
            status: response.status,
            refuser: message.map(|id| id.to_string()),
            request_edits: if response.status == 200 { ids(&response.text()) } else { Vec::new() },
            response_edits: edits.flat_map(|(_, value)| ids(value)).collect(),
        }
    }
}
