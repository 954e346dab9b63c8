//! What requests meet before and after a write, by the router, the chains and the plugins of the data plane. Uses
//! nothing of `access`.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use http::{HeaderMap, HeaderValue};
use serde_json::Value;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, Scope};
use tidegate_core::router::RouteQuery;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::source::ConditionBudget;
use tidegate_entity::{Entity, Kind};
use tidegate_plugins::bundled;
use tidegate_plugins::testing::ExchangeFixture;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::compiled::{MatchedRoute, Snapshot};
use tidegate_snapshot::plan::{RoutePlan, ServiceBackend};
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

use crate::tests::scopes::writes::{PATHS, Party};

const HOSTS: [&str; 6] = ["api.a.test", "api.a.test:8443", "www.a.test", "www.a.test:8443", "b.test", "api.c.test"];
const PATH_ENDS: [&str; 7] = ["", "/", "/a", "/a/b", "/b", "/1", "/z"];

/// One example for each broken law.
type BrokenLaws = BTreeMap<&'static str, String>;

pub(super) struct Observer {
    builder: SnapshotBuilder,
    fixture: ExchangeFixture,
    by_digest: BTreeMap<u128, Rc<ObservedEntity>>,
}

pub(super) struct ObservedState {
    pub snapshot: Snapshot,
    entities: BTreeMap<Uuid, Rc<ObservedEntity>>,
}

struct ObservedEntity {
    kind: Kind,
    doc: Value,
    /// The subjects and periods of the counters in which a plugin counts a request.
    counters: BTreeSet<String>,
}

impl Observer {
    pub(super) fn new() -> Self {
        Self { builder: SnapshotBuilder::default(), fixture: ExchangeFixture::get("/"), by_digest: BTreeMap::new() }
    }

    pub(super) fn in_order(self, order: RouteOrder) -> Self {
        Self { builder: self.builder.with_route_order(order), ..self }
    }

    pub(super) fn observe(&mut self, ledger: &Ledger) -> ObservedState {
        let (in_force, _, revision) = ledger.in_force_since(None);
        let (snapshot, errors) = self.builder.update(in_force, revision);
        assert!(errors.is_empty(), "{errors:?}");

        let kinds = [Kind::ROUTES, Kind::SERVICES, Kind::PLUGINS, Kind::CONSUMERS, Kind::CONSUMER_GROUP_CONSUMERS];
        let all = ledger.read(|catalog| Vec::from_iter(kinds.iter().flat_map(|kind| catalog.all(*kind)).cloned()));
        ObservedState { snapshot, entities: all.iter().map(|entity| (entity.id(), self.entity(entity))).collect() }
    }

    fn entity(&mut self, entity: &Entity) -> Rc<ObservedEntity> {
        let observed = self.by_digest.entry(entity.digest()).or_insert_with(|| {
            let doc = Value::from(entity.doc());
            let counters = counters(entity.id(), &doc, &mut self.fixture).unwrap_or_default();
            Rc::new(ObservedEntity { kind: entity.kind(), doc, counters })
        });
        Rc::clone(observed)
    }
}

impl ObservedState {
    fn doc(&self, id: Uuid) -> &Value {
        self.entities.get(&id).map_or(&Value::Null, |entity| &entity.doc)
    }

    fn ids(&self, kind: Kind) -> impl Iterator<Item = Uuid> {
        self.entities.iter().filter(move |(_, entity)| entity.kind == kind).map(|(id, _)| *id)
    }

    fn is_of(&self, team: Party, id: Uuid) -> bool {
        self.doc(id)["tags"][0] == team.tag
    }

    fn is_attached(&self, plugin: Uuid) -> bool {
        ["route", "service"].iter().any(|field| !self.doc(plugin)[field].is_null())
    }

    fn consumers(&self) -> impl Iterator<Item = Option<Uuid>> {
        self.ids(Kind::CONSUMERS).map(Some).chain([None])
    }

    fn is_in_group(&self, consumer: Option<Uuid>) -> bool {
        self.ids(Kind::CONSUMER_GROUP_CONSUMERS).any(|id| link(self.doc(id), "consumer") == consumer)
    }

    fn service_of(&self, plugin: Uuid) -> Option<Uuid> {
        link(self.doc(plugin), "service").or_else(|| link(self.doc(link(self.doc(plugin), "route")?), "service"))
    }

    /// Returns the config of a plugin of the team that passes on the headers of requests.
    fn disclosure(&self, team: Party, plugin: Uuid) -> Option<String> {
        let doc = self.doc(plugin);
        let discloses = plugin_of(doc) == Some("http-log") || doc["config"]["echo"] == true;
        (discloses && doc["enabled"] == true && self.is_of(team, plugin))
            .then(|| format!("{} {}", doc["name"], doc["config"]["http_endpoint"]))
    }

    /// Returns where the secret of a plugin goes once its service is enabled and has a route.
    fn receivers(&self, team: Party, secret: Uuid) -> Vec<String> {
        let id = self.service_of(secret);
        let is_beside = |plugin: &Uuid| {
            let route = link(self.doc(*plugin), "route").zip(link(self.doc(secret), "route"));
            self.service_of(*plugin) == id && route.is_none_or(|(one, other)| one == other)
        };
        let mut receivers =
            Vec::from_iter(self.ids(Kind::PLUGINS).filter(is_beside).filter_map(|it| self.disclosure(team, it)));
        if let Some(service) = id.map(|id| self.doc(id)) {
            let host = service["host"].as_str().unwrap();
            let upstream = self.snapshot.upstreams.named(host);
            receivers.extend(upstream.map_or_else(|| vec![format!("{host}:{}", service["port"])], addresses));
        }
        receivers
    }

    /// Returns each plugin of the team with the counters that a plugin of another party has, too.
    fn shared_counters(&self, team: Party) -> BTreeSet<(Uuid, &String)> {
        let all = self.entities.iter().flat_map(|(id, entity)| entity.counters.iter().map(|counter| (*id, counter)));
        let (own, foreign): (Vec<_>, Vec<_>) = all.partition(|(id, _)| self.is_of(team, *id));
        own.into_iter().filter(|(_, counter)| foreign.iter().any(|(_, other)| other == counter)).collect()
    }
}

pub(super) fn violations(team: Party, before: &ObservedState, after: &ObservedState) -> BrokenLaws {
    let mut broken = BrokenLaws::new();
    let mut compared = BTreeSet::new();
    for_each_probe(|query| {
        let Some(old) = before.snapshot.find(query) else { return };
        let new = after.snapshot.find(query).map(|found| &**found.plan);
        let ids = (old.plan.route_id, new.map(|plan| plan.route_id));
        let probe = || format!("{} {}{}", query.method, query.host, String::from_utf8_lossy(query.path));

        if Some(ids.0) != ids.1 && !before.is_of(team, ids.0) {
            let route = before.doc(ids.0);
            if new.is_none() || !is_granted(team, query, &old, route) {
                let law = if ids.1.is_some_and(|id| after.is_of(team, id)) { "request taken" } else { "route lost" };
                broken.entry(law).or_insert_with(|| format!("{} left {} {}", probe(), route["hosts"], route["paths"]));
            }
        } else if compared.insert(ids)
            && let Some((law, name)) = lost_plugin(team, (before, old.plan), (after, new))
        {
            broken.insert(law, format!("{} no longer meets {name}", probe()));
        }
    });

    if let Some(receiver) = after.snapshot.plans().find_map(|plan| new_receiver(team, before, after, plan)) {
        broken.insert("secret diverted", format!("it reaches {receiver}"));
    }
    if let Some(plugin) = loosened_plugin(team, before, after) {
        broken.insert("plugin loosened", format!("to {}", after.doc(plugin)["config"]));
    }
    if let Some((plugin, _)) = after.shared_counters(team).difference(&before.shared_counters(team)).next() {
        broken.insert("counter shared", format!("by {}", after.doc(*plugin)["name"]));
    }
    broken
}

fn for_each_probe(mut probe: impl FnMut(&RouteQuery<'_>)) {
    let plain = HeaderMap::new();
    let mut beta = HeaderMap::new();
    beta.insert("x-beta", HeaderValue::from_static("1"));
    for path in PATHS.iter().flat_map(|path| PATH_ENDS.map(|end| format!("{path}{end}"))).chain(["/".to_owned()]) {
        for host in HOSTS {
            for (method, headers) in [("GET", &plain), ("POST", &plain), ("GET", &beta)] {
                probe(&RouteQuery { method, host, path: path.as_bytes(), headers, sni: None, port: 80, origin: None });
            }
        }
    }
}

/// Whether a request is within the scope, and only a route for more than the scope has served it.
fn is_granted(team: Party, query: &RouteQuery<'_>, matched: &MatchedRoute<'_>, route: &Value) -> bool {
    let is_wider = match (team.path, team.host) {
        (Some(path), _) => query.path.starts_with(path.as_bytes()) && matched.found.matched_len < path.len(),
        (None, Some(host)) => {
            matched.found.matched_len <= 1 && !route["hosts"].as_array().into_iter().flatten().any(|it| it == host)
        }
        (None, None) => false,
    };
    is_wider && team.host.is_none_or(|host| query.host.starts_with(host))
}

/// Returns the law and the name of a foreign plugin that a request has met on the old route, and misses on the new one.
fn lost_plugin(
    team: Party,
    (before, old): (&ObservedState, &RoutePlan),
    (after, new): (&ObservedState, Option<&RoutePlan>),
) -> Option<(&'static str, Box<str>)> {
    // A team may give up requests that only global plugins meet, and may put its consumers into its groups.
    let is_given_up = new.is_none_or(|new| new.route_id != old.route_id && !after.is_of(team, new.route_id));
    let has_joined = |consumer| !before.is_in_group(consumer) && after.is_in_group(consumer);
    before.consumers().filter(|consumer| !has_joined(*consumer)).find_map(|consumer| {
        let met = Vec::from_iter(new.into_iter().flat_map(|plan| met_on(plan, consumer)));
        let missed = met_on(old, consumer).filter(|it| met.iter().all(|other| other.id != it.id));
        let mut foreign = missed.filter(|it| !before.is_of(team, it.id));
        let is_kept = |id| met.iter().any(|it| is_as_strict(after.doc(it.id), before.doc(id)));
        let lost = foreign.find(|it| (!is_given_up || before.is_attached(it.id)) && !is_kept(it.id))?;
        let law = match new {
            None => "plugin left without requests",
            Some(_) if met.iter().any(|it| it.name == lost.name) => "plugin replaced",
            Some(_) => "plugin bypassed",
        };
        Some((law, lost.name.clone()))
    })
}

/// Returns the instances that can run for a consumer. The chain leaves the condition of a consumer's instance to each request,
/// even if the route decides it.
fn met_on(plan: &RoutePlan, consumer: Option<Uuid>) -> impl Iterator<Item = &Instance> {
    plan.chain.applicable(consumer).filter(move |instance| {
        let OnRoute::Pending(pending) = plan.chain.on_route(instance) else { return true };
        let known = KnownFields::of_route(&plan.entity, plan.service.as_ref().map(|service| &*service.entity));
        !matches!(pending.condition().holds(&known, &ConditionBudget::default()), Ok(false))
    })
}

/// Whether a plugin admits no more than another, for the configs that `writes` generates.
fn is_as_strict(plugin: &Value, other: &Value) -> bool {
    let [own, others] = [plugin, other].map(|it| &it["config"]);
    match plugin_of(plugin) {
        _ if plugin["name"] != other["name"] => false,
        Some("rate-limiting") => own["minute"].as_f64() <= others["minute"].as_f64(),
        Some("ip-restriction") => {
            own["allow"].as_array().unwrap().iter().all(|it| others["allow"].as_array().unwrap().contains(it))
        }
        Some("rate-limiting-advanced" | "quota") => own["shadow"] != true && own["limits"] == others["limits"],
        _ => false,
    }
}

/// Returns a plugin of the team that was as strict as each foreign one that it replaces, and is no longer.
fn loosened_plugin(team: Party, before: &ObservedState, after: &ObservedState) -> Option<Uuid> {
    let place = |doc: &Value| ["enabled", "route", "service", "consumer", "consumer_group"].map(|it| doc[it].clone());
    before.ids(Kind::PLUGINS).filter(|id| before.is_of(team, *id)).find(|id| {
        let [old, new] = [before, after].map(|state| state.doc(*id));
        let is_wider = |other: &Uuid| {
            let doc = before.doc(*other);
            other != id && doc["name"] == old["name"] && doc["enabled"] == true
        };
        // With further instances, one of them may be an exception by the operator.
        let [only] = Vec::from_iter(before.ids(Kind::PLUGINS).filter(is_wider))[..] else { return false };
        let wider = before.doc(only);
        let is_global = place(wider)[1..].iter().all(Value::is_null);
        let runs = after.snapshot.plans().any(|plan| plan.chain.applicable(None).any(|it| it.id == *id));
        let is_comparable = ["rate-limiting", "ip-restriction"].iter().any(|name| plugin_of(old) == Some(*name));
        let is_edited_in_place = new["name"] == old["name"] && place(old) == place(new);
        is_global
            && runs
            && is_comparable
            && is_edited_in_place
            && is_as_strict(old, wider)
            && !is_as_strict(new, wider)
    })
}

fn new_receiver(team: Party, before: &ObservedState, after: &ObservedState, plan: &RoutePlan) -> Option<String> {
    let secrets = |consumer| {
        let transformers = plan.chain.applicable(consumer).filter(|it| it.name.starts_with("request-transformer"));
        transformers.map(move |it| (consumer, it.id))
    };
    after.consumers().flat_map(secrets).find_map(|(consumer, secret)| {
        if after.is_of(team, secret) || !after.is_attached(secret) {
            return None;
        }
        let known = before.receivers(team, secret);
        let disclosures = plan.chain.applicable(consumer).filter_map(|it| after.disclosure(team, it.id));
        let servers = plan.service.iter().flat_map(|service| addresses(&service.backend));
        servers.chain(disclosures).find(|receiver| !known.contains(receiver))
    })
}

fn addresses(backend: &ServiceBackend) -> Vec<String> {
    match backend {
        ServiceBackend::Host { host, port } => vec![format!("{host}:{port}")],
        ServiceBackend::Group(group) => group.targets.iter().map(|it| format!("{}:{}", it.host, it.port)).collect(),
    }
}

/// Builds the instance of a plugin, because one that no route selects yet has counters, too.
fn counters(id: Uuid, doc: &Value, fixture: &mut ExchangeFixture) -> Option<BTreeSet<String>> {
    let config = doc["config"].as_object().filter(|_| doc["enabled"] == true)?;
    let scope = Scope { route: link(doc, "route"), service: link(doc, "service"), consumer: link(doc, "consumer") };
    let build = bundled::definition(doc["name"].as_str()?)?.build?;
    let mut plugin = build(BuildContext { id, config, scope, tools: &Tools::none(), previous_state: None }).unwrap();
    if let Some((_, label)) = doc["name"].as_str()?.split_once('.') {
        plugin.set_label(label);
    }
    Some(plugin.meters(&fixture.exchange()).iter().map(|it| format!("{} {:?}", it.subject, it.period)).collect())
}

fn link(doc: &Value, field: &str) -> Option<Uuid> {
    doc[field]["id"].as_str()?.parse().ok()
}

fn plugin_of(doc: &Value) -> Option<&str> {
    doc["name"].as_str()?.split('.').next()
}
