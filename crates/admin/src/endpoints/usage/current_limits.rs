//! Finds the limit that applies to a counter now, and whose counter it is.
//!
//! A counter has the limit of its last request, and a name only on a node that has served it. So the plugins of the current
//! configuration are asked for the keys of all consumers, credentials, routes and services. Addresses and header values
//! cannot be listed: their counters belong to the limit with the same scope and period, or without a name to one with
//! the same period and number. A counter that belongs to no limit is left over from a removed one.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};

use serde_json::Value;
use tidegate_base::clock::unix_ms;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::chain::Instance;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use tidegate_limits::counter::strict::StrictCounters;
use tidegate_limits::counter::{AnyPeriod, Consistency, Counters};
use tidegate_plugins::bundled;
use tidegate_proto::call::messages::{CounterRow, RowName};
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::endpoints::usage::probe::{FoundMeter, MeterSearch};
use crate::endpoints::usage::reading::is_shadow;
use crate::endpoints::usage::selection::{ConsumptionSelection, credential_kinds, period};
use crate::endpoints::usage::senders::{GuestLogins, Sender};
use crate::endpoints::usage::token_users::TokenUsers;
use crate::handles::AdminHandles;

/// Maximum number of visits of plugin instances on behalf of consumers in one search; they take about 0.1 s.
const STEPS_MAX: usize = 200_000;
/// Maximum number of consumers for which a search asks all of them. With more, it would run out of steps anyway.
const CONSUMERS_MAX: usize = STEPS_MAX / 4;
/// Maximum number of limits that are compared for one counter.
const CANDIDATES_MAX: usize = 16;

/// What the configuration says about a counter.
#[derive(Clone)]
pub(crate) struct CurrentLimit {
    /// The key of the counter; for the twin of a strict counter, the key of that.
    pub key: u64,
    /// Without credits.
    pub limit: u64,
    /// `None` if no plugin declares the limit.
    pub policy: Option<Consistency>,
    pub is_shadow: bool,
    pub name: Option<RowName>,
}

/// A route and a service.
type LimitScope = [Option<Uuid>; 2];

#[derive(Clone, Copy)]
struct LimitOptions {
    is_shadow: bool,
    is_by_header: bool,
}

struct LimitSearch<'a> {
    handles: &'a AdminHandles,
    probe: MeterSearch,
    /// All routes, and whether each admits only requests with a credential.
    plans: Vec<(&'a RoutePlan, bool)>,
    /// The limits that were found for each wanted key.
    by_key: HashMap<u64, Vec<FoundMeter>>,
    /// Number of wanted keys without a limit.
    missing: usize,
    /// The limits whose clients cannot be listed.
    by_scope: HashMap<(AnyPeriod, LimitScope), Vec<FoundMeter>>,
    /// The limits by their period and number, and whether their clients can be listed.
    by_number: HashMap<(AnyPeriod, u64, bool), Vec<FoundMeter>>,
    facts: RefCell<HashMap<Uuid, LimitOptions>>,
    steps: usize,
}

/// Returns the limits of the counters by their keys. The counters of removed limits have no entry.
pub(crate) fn find(handles: &AdminHandles, rows: &[CounterRow]) -> HashMap<u64, CurrentLimit> {
    let (Some(snapshot), Some(counters)) =
        (handles.live.load().filter(|_| !rows.is_empty()), handles.cluster.counters().cloned())
    else {
        return rows.iter().map(|row| (row.key, CurrentLimit::reported(row))).collect();
    };
    let authenticates = |it: &Instance| bundled::definition(&it.name).is_some_and(|it| it.credentials.is_some());
    let by_key: HashMap<_, _> = rows.iter().map(|row| (row.key, Vec::new())).collect();
    let mut search = LimitSearch {
        handles,
        probe: MeterSearch {
            snapshot: snapshot.clone(),
            counters,
            selection: ConsumptionSelection::default(),
            users: handles.ledger.read(TokenUsers::of),
            guests: GuestLogins::default(),
            now_ms: unix_ms(),
        },
        plans: snapshot.plans().map(|plan| (plan, plan.chain.applicable(None).any(authenticates))).collect(),
        missing: by_key.len(),
        by_key,
        by_scope: HashMap::new(),
        by_number: HashMap::new(),
        facts: RefCell::default(),
        steps: 0,
    };
    search.ask(None, None, [None; 2]);
    search.steps = 0;
    let asked: HashSet<u64> = rows.iter().filter(|row| search.ask_named(row)).map(|row| row.key).collect();
    let is_open = |row: &CounterRow| search.found(row).is_empty() && search.of_scope(row).is_empty();
    let is_complete = !rows.iter().any(is_open) || search.ask_all();
    let limit = |row: &CounterRow| search.limit(row, is_complete || asked.contains(&row.key));
    rows.iter().filter_map(|row| Some((row.key, limit(row)?))).collect()
}

impl CurrentLimit {
    pub(crate) fn reported(row: &CounterRow) -> Self {
        let policy = row.is_strict.then_some(Consistency::Strict);
        Self { key: row.key, limit: row.limit, policy, is_shadow: false, name: row.name.clone() }
    }
}

impl LimitSearch<'_> {
    /// Records where the routes in `scope` count the requests of a client.
    fn ask(&mut self, consumer: Option<Uuid>, credential: Option<Uuid>, [route, service]: LimitScope) {
        let request = RequestHead::default();
        let mut finished = HashSet::new();
        let mut found = Vec::new();
        let in_scope = |plan: &RoutePlan| {
            route.is_none_or(|id| id == plan.route_id)
                && (service.is_none() || service == plan.service.as_ref().map(|it| it.id))
        };
        for &(plan, has_credential) in self.plans.iter().filter(|(plan, _)| in_scope(plan)) {
            let credential = credential.or(has_credential.then(Uuid::nil));
            for instance in plan.chain.applicable_to(consumer, &self.probe.snapshot.directory.groups) {
                self.steps += 1;
                if !finished.insert((instance.id, has_credential)) {
                    continue;
                }
                for meter in self.probe.ask(instance, plan, &request, (consumer, credential)) {
                    if meter.limit_by.iter().any(|attribute| ["route", "service"].contains(attribute)) {
                        finished.remove(&(instance.id, has_credential));
                    }
                    found.push(FoundMeter::new(instance, meter, Sender::Named));
                }
            }
        }
        self.steps += 1;
        found.iter().for_each(|found| self.record(found));
    }

    fn record(&mut self, found: &FoundMeter) {
        let Some(period) = found.meter.period else { return };
        let add = |list: &mut Vec<FoundMeter>| {
            let is_known = list.iter().any(|it| (it.plugin_id, &it.meter.unit) == (found.plugin_id, &found.meter.unit));
            if !is_known && list.len() < CANDIDATES_MAX {
                list.push(found.clone());
            }
        };
        let key = Counters::key(found.meter.subject, period);
        for key in [key, StrictCounters::twin_of(key)] {
            if let Some(list) = self.by_key.get_mut(&key) {
                self.missing -= usize::from(list.is_empty());
                add(list);
            }
        }
        // A request without the header or the path of a limit counts by its address.
        let is_listed = !found.meter.limit_by.contains(&"ip");
        let period = period.unshifted();
        add(self.by_number.entry((period, found.meter.limit, is_listed)).or_default());
        if !is_listed {
            let scope = self.scope(found.plugin_id);
            add(self.by_scope.entry((period, scope)).or_default());
        }
    }

    /// Asks for the consumer or the credential that the name of a counter mentions. Returns whether there is one.
    fn ask_named(&mut self, row: &CounterRow) -> bool {
        let Some(name) = row.name.as_ref().filter(|_| self.steps < STEPS_MAX) else { return false };
        // The name may end with a unit, and that of several attributes is `KIND=VALUE, KIND=VALUE`.
        let bare = name.identifier.rsplit_once(" (").map_or(&*name.identifier, |(bare, _)| bare);
        let parts = bare.split(", ").map(|part| part.split_once('=').map_or(part, |(_, value)| value));
        let directory = &self.probe.snapshot.directory;
        let ledger = &self.handles.ledger;
        let values = || [&*name.identifier, bare].into_iter().chain(parts.clone());
        let consumer = values()
            .find_map(|it| Some(directory.find_by_id_or_username(it).or_else(|| directory.find_by_custom_id(it))?.id));
        let credential = values()
            .filter_map(|it| it.parse().ok())
            .find_map(|id| ledger.read(|catalog| credential_kinds().find_map(|kind| catalog.get(kind, id).cloned())));
        let consumer = consumer.or_else(|| owner(credential.as_deref()?));
        if consumer.is_some() {
            self.ask(consumer, credential.map(|it| it.id()), [name.route, name.service]);
        }
        if self.found(row).is_empty() {
            self.ask_claimed(consumer, bare.parse().ok());
        }
        consumer.is_some()
    }

    /// Records the limits of a client whose plan comes from its tokens.
    fn ask_claimed(&mut self, consumer: Option<Uuid>, credential: Option<Uuid>) {
        if self.probe.users.claims_groups() && consumer.or(credential).is_some() {
            self.steps += self.plans.len();
            self.probe.selection.consumer = consumer;
            self.probe.selection.credentials = Vec::from_iter(credential);
            for found in self.probe.meters().unwrap_or_default() {
                self.record(&found);
            }
        }
    }

    /// Asks for all consumers and credentials, until all counters are found. Returns `false` if that takes too long.
    fn ask_all(&mut self) -> bool {
        if self.handles.ledger.read(|catalog| catalog.count(Kind::CONSUMERS)) > CONSUMERS_MAX {
            return false;
        }
        for kind in std::iter::once(Kind::CONSUMERS).chain(credential_kinds()) {
            let entities = self.handles.ledger.read(|it| Vec::from_iter(it.all(kind).take(STEPS_MAX + 1).cloned()));
            for entity in entities {
                if self.missing == 0 || self.steps >= STEPS_MAX {
                    return self.missing == 0;
                }
                match kind == Kind::CONSUMERS {
                    true => self.ask(Some(entity.id()), None, [None; 2]),
                    false => self.ask(owner(&entity), Some(entity.id()), [None; 2]),
                }
            }
        }
        true
    }

    fn found(&self, row: &CounterRow) -> &[FoundMeter] {
        self.by_key.get(&row.key).map_or(&[], Vec::as_slice)
    }

    /// Returns the limits that may have given a counter its name, if such clients cannot be listed.
    fn of_scope(&self, row: &CounterRow) -> Vec<&FoundMeter> {
        let name = row.name.as_ref().filter(|name| name.limit_by != "consumer" && name.limit_by != "lua");
        let Some((name, period)) = name.zip(period(&row.period).ok()) else { return Vec::new() };
        let fits = |found: &&FoundMeter| {
            let unit = found.meter.unit.as_ref();
            let is_by_header = self.facts(found.plugin_id).is_by_header;
            unit.is_none_or(|unit| name.identifier.ends_with(&format!("({unit})")))
                && (name.limit_by != "header" || is_by_header || unit.is_some())
        };
        self.by_scope.get(&(period, [name.route, name.service])).into_iter().flatten().filter(fits).collect()
    }

    /// `was_asked`: whether the key would have been found if it belonged to a client that can be listed.
    fn limit(&self, row: &CounterRow, was_asked: bool) -> Option<CurrentLimit> {
        let of_last_request = [row.limit, (row.limit + self.strict_count(row)).saturating_sub(row.credit)];
        let mut candidates = Vec::from_iter(self.found(row));
        let is_found = !self.found(row).is_empty();
        if !is_found {
            candidates = self.of_scope(row);
            if candidates.iter().any(|found| of_last_request.contains(&found.meter.limit)) {
                candidates.retain(|found| of_last_request.contains(&found.meter.limit));
            }
        }
        if candidates.is_empty() && self.may_be_undeclared(row) {
            return Some(CurrentLimit::reported(row));
        }
        if candidates.is_empty() {
            let period = period(&row.period).ok()?;
            let kinds = [(false, row.name.is_none()), (true, !was_asked)].into_iter().filter(|(_, applies)| *applies);
            let keys = kinds.flat_map(|(is_listed, _)| of_last_request.map(|limit| (period, limit, is_listed)));
            candidates.extend(keys.filter_map(|key| self.by_number.get(&key)).flatten());
        }
        // Of several limits on one counter, the one that refuses first is shown.
        let ranked = candidates.into_iter().map(|found| (self.facts(found.plugin_id).is_shadow, found));
        let (is_shadow, FoundMeter { plugin_id, meter, .. }) =
            ranked.min_by_key(|(it, found)| (*it, found.meter.limit))?;
        let limit = meter.limit;
        let policy = Some(meter.consistency);
        let mut current = CurrentLimit { limit, policy, is_shadow, ..CurrentLimit::reported(row) };
        if is_found {
            let limit_by = if let [only] = meter.limit_by[..] { only } else { "compound" };
            let limit_by = row.name.as_ref().map_or(limit_by, |name| &name.limit_by).to_owned();
            let unit = meter.unit.as_ref().map(|unit| format!(" ({unit})")).unwrap_or_default();
            let [route, service] = self.scope(*plugin_id);
            let identifier = format!("{}{unit}", meter.identifier);
            current.name = Some(RowName { limit_by, identifier, route, service });
            current.key = Counters::key(meter.subject, meter.period?);
        }
        Some(current)
    }

    /// Returns the requests that were admitted while the limit was strict. The counter has a limit that is lower by them.
    fn strict_count(&self, row: &CounterRow) -> u64 {
        period(&row.period).map_or(0, |period| {
            let twin = Counters::subject_of(StrictCounters::twin_of(row.key), period);
            self.probe.counters.window_counts(twin, Consistency::Cluster, period, self.probe.now_ms).current
        })
    }

    /// Whether a counter may be one of Lua code, or a budget for a model that no policy lists. No plugin declares these.
    fn may_be_undeclared(&self, row: &CounterRow) -> bool {
        let snapshot = &self.probe.snapshot;
        let runs = |name: &str| self.probe.snapshot.plugin_names.contains(name);
        match &row.name {
            Some(name) => {
                name.limit_by == "lua" || (name.identifier.ends_with(')') && runs("ai-rate-limiting-advanced"))
            }
            None => {
                snapshot.custom_instances.is_some()
                    || snapshot.plugin_names.iter().any(|name| bundled::facts(name).has_functions())
            }
        }
    }

    fn facts(&self, plugin: Uuid) -> LimitOptions {
        *self.facts.borrow_mut().entry(plugin).or_insert_with(|| {
            let entity = self.handles.ledger.read(|catalog| catalog.get(Kind::PLUGINS, plugin).cloned());
            let doc = entity.map_or(Value::Null, |entity| entity.doc().into());
            LimitOptions { is_shadow: is_shadow(&doc), is_by_header: counted_header(&doc).is_some() }
        })
    }

    fn scope(&self, plugin: Uuid) -> LimitScope {
        let members = self.handles.ledger.read(|it| it.get(Kind::PLUGINS, plugin).map(|it| it.indexed_members()));
        ["route", "service"].map(|field| foreign_id(members.as_ref()?.get(field)?))
    }
}

fn owner(credential: &Entity) -> Option<Uuid> {
    foreign_id(credential.indexed_members().get("consumer")?)
}

/// Returns the name of the header by which the document of a plugin entity counts requests.
pub(crate) fn counted_header(plugin: &Value) -> Option<&str> {
    let config = &plugin["config"];
    let compound = config["compound_identifier"].as_array().into_iter().flatten();
    let is_by_header = compound.chain([&config["limit_by"], &config["identifier"]]).any(|it| it == "header");
    config["header_name"].as_str().filter(|_| is_by_header)
}
