//! Finds the counters of a client: asks the plugin instances of each route where they would count its requests.
//!
//! The instances are those that the proxy uses, and each gets an exchange that no client has sent. So scopes, consumer
//! groups, anonymous consumers and identifiers have the same effect as for a real request.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_admin_http::reply;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::order::Order;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::chain::conditions::OnRoute;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::details::WithoutConnection;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::stored::known_fields::KnownFields;
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::ConditionBudget;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::verdict::{LimitEffect, LimitPrice, LimitRule};
use tidegate_limits::counter::{AnyPeriod, Counters};
use tidegate_plugins::bundled;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::condition_fields;
use crate::endpoints::usage::selection::{ConsumptionArguments, ConsumptionError, ConsumptionSelection};
use crate::endpoints::usage::senders::{GuestLogins, Passage, Sender};
use crate::endpoints::usage::token_users::{TokenUsers, distance_from_last_limit, is_in_use, was_credited_under};
use crate::endpoints::usage::user_names;
use crate::handles::AdminHandles;

/// Maximum number of counters in one request.
const METERS_MAX: usize = 1_000;

/// A counter, and the plugin instance that uses it.
#[derive(Clone)]
pub(super) struct FoundMeter {
    pub plugin_id: Uuid,
    pub plugin_name: Box<str>,
    pub meter: Meter,
    pub sender: Sender,
    /// Whether requests above the limit pass as overage.
    pub is_soft: bool,
    /// The different rules by which the selected routes apply the limit, the cheapest first.
    pub rules: Vec<RouteRule>,
}

/// How some routes apply a limit to the requests of the selected client.
#[derive(Clone)]
pub(super) struct RouteRule {
    pub rule: LimitRule,
    /// The first of the routes, and their number.
    pub route: Uuid,
    pub routes: usize,
    /// Sorts the limits of a route in the order in which they run.
    pub turn: (Reverse<i32>, usize),
    /// Whether a condition that the arguments do not decide may skip the limit.
    pub is_conditional: bool,
    /// Whether the requests of the anonymous consumer count elsewhere.
    pub spares_guests: bool,
}

/// The counters that a search has found so far.
#[derive(Default)]
struct FoundMeters {
    list: Vec<FoundMeter>,
    /// The positions in `list`, by instance and counter.
    positions: HashMap<(Uuid, u64, Option<AnyPeriod>), usize>,
}

/// The search for the counters of one client.
pub(super) struct MeterSearch {
    pub snapshot: Arc<Snapshot>,
    pub counters: Arc<Counters>,
    pub selection: ConsumptionSelection,
    pub users: TokenUsers,
    pub guests: GuestLogins,
    pub now_ms: u64,
}

/// Returns the counters that the arguments select.
pub(super) async fn search(
    handles: &AdminHandles,
    arguments: &ConsumptionArguments,
) -> Result<Vec<FoundMeter>, ConsumptionError> {
    let selection = handles.ledger.read(|catalog| arguments.select(&Draft::new(catalog, unix_s())))?;
    search_selected(handles, selection).await
}

pub(super) async fn search_selected(
    handles: &AdminHandles,
    selection: ConsumptionSelection,
) -> Result<Vec<FoundMeter>, ConsumptionError> {
    let (Some(snapshot), Some(counters)) = (handles.live.load(), handles.cluster.counters().cloned()) else {
        return Err(ConsumptionError::without_configuration());
    };
    let recent = match &selection.user {
        Some(subject) => user_names::ids_of(handles, subject).await,
        None => BTreeSet::new(),
    };
    let users = handles.ledger.read(TokenUsers::of);
    let guests = handles.ledger.read(GuestLogins::of);
    let mut search = MeterSearch { snapshot, counters, selection, users, guests, now_ms: unix_ms() };
    let find = move || match search.selection.user.take() {
        Some(key) => search.meters_of_user(&key, &recent),
        None => search.meters(),
    };
    tokio::task::spawn_blocking(find).await.map_err(|error| reply::unexpected(&error))?
}

impl FoundMeter {
    pub(super) fn new(instance: &Instance, meter: Meter, sender: Sender) -> Self {
        let plugin_name = instance.name.clone();
        Self { plugin_id: instance.id, plugin_name, meter, sender, is_soft: false, rules: Vec::new() }
    }

    fn add_rule(&mut self, added: RouteRule) {
        match self.rules.binary_search_by_key(&added.rule, |known| known.rule) {
            Err(at) => self.rules.insert(at, added),
            Ok(at) => {
                let known = &mut self.rules[at];
                known.routes += usize::from(known.route != added.route);
                known.is_conditional &= added.is_conditional;
                known.spares_guests &= added.spares_guests;
            }
        }
    }
}

impl FoundMeters {
    /// Returns the entry of a counter. One that `is_selected` gets an entry if it has none.
    fn entry(
        &mut self,
        instance: &Instance,
        meter: &Meter,
        sender: Sender,
        is_selected: bool,
    ) -> Option<&mut FoundMeter> {
        let key = (instance.id, meter.subject, meter.period);
        if is_selected && !self.positions.contains_key(&key) {
            self.positions.insert(key, self.list.len());
            self.list.push(FoundMeter::new(instance, meter.clone(), sender));
        }
        let found = self.list.get_mut(*self.positions.get(&key)?)?;
        if sender == Sender::Named {
            found.sender = sender;
        }
        Some(found)
    }
}

impl MeterSearch {
    /// Returns the counters of a user without a consumer. So that a misspelt name is an error, one of them must be in
    /// use, or the user must be among the `recent` ones with this subject.
    fn meters_of_user(&mut self, key: &str, recent: &BTreeSet<Uuid>) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let mut users = Vec::new();
        let mut idle = Vec::new();
        for id in &self.users.credentials(key) | recent {
            self.selection.credentials = vec![id];
            let meters = self.meters()?;
            if meters.iter().any(|found| found.meter.limit_by.contains(&"credential") && self.is_in_use(found)) {
                users.push(meters);
            } else if recent.contains(&id) {
                idle.push(meters);
            }
        }
        if users.is_empty() {
            users = idle;
        }
        if users.len() > 1 {
            let text = format!("consumer: several issuers have a user '{key}': use its id from the report of usage");
            return Err(ConsumptionError::Invalid(text));
        }
        users.pop().ok_or_else(|| ConsumptionError::unknown("consumer", key))
    }

    /// Returns the selected counters. The time that this takes grows with the number of routes.
    pub(super) fn meters(&self) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let ConsumptionSelection { consumer, credentials, .. } = &self.selection;
        let mut found = self.meters_of(|plan| self.guests.passages(&self.selection, plan, &self.snapshot.directory))?;
        if consumer.is_some() || !credentials.is_empty() {
            let claimable = self.meters_of(|plan| vec![Passage::named(&self.selection, self.users.claimable(plan))])?;
            self.add_claimed(&mut found, claimable);
        }
        found.order_by(|a, b| {
            (PluginName::split(&a.plugin_name), a.plugin_id).cmp(&(PluginName::split(&b.plugin_name), b.plugin_id))
        });
        Ok(found)
    }

    /// Adds the limits that the client's tokens have claimed, as far as the counters show that. A client that has used
    /// none and has no other limit of their plugin gets all.
    fn add_claimed(&self, found: &mut Vec<FoundMeter>, mut claimable: Vec<FoundMeter>) {
        // The counter of a whole group does not show who has used it.
        claimable.retain(|it| it.meter.limit_by != ["consumer-group"] || self.selection.plugin.is_some());
        claimable.retain(|it| found.iter().all(|listed| listed.plugin_id != it.plugin_id));

        let counter = |it: &FoundMeter| (it.meter.subject, it.meter.period);
        let distance = |it: &FoundMeter| self.distance(it);
        let nearest =
            |all: &[FoundMeter], it| all.iter().filter(|other| counter(other) == counter(it)).map(distance).min();
        let mut fitting = HashSet::new();
        let mut unfit = HashSet::new();
        for it in claimable.iter().filter(|it| self.is_in_use(it)) {
            if nearest(&claimable, it) < Some(distance(it)) {
                unfit.insert(it.plugin_id);
            } else if nearest(found, it).is_none_or(|listed| distance(it) < listed) {
                fitting.insert(it.plugin_id);
            }
        }
        // After a change of plan, each may fit some of the counters.
        if !fitting.is_subset(&unfit) {
            fitting.retain(|id| !unfit.contains(id));
        }

        let (claimed, mut others): (Vec<_>, Vec<_>) =
            claimable.into_iter().partition(|it| fitting.contains(&it.plugin_id));
        found.retain(|listed| claimed.iter().all(|it| counter(it) != counter(listed)));
        found.extend(claimed);
        others.retain(|it| found.iter().all(|known| known.plugin_name != it.plugin_name));
        found.extend(others);
    }

    /// Returns a rank that is least for the limit of the counter's last request. A small plan with its credits can
    /// equal a larger one without them; the plan of the credit then decides.
    fn distance(&self, found: &FoundMeter) -> (u64, bool) {
        let Some(distance) = distance_from_last_limit(&self.counters, &found.meter, self.now_ms) else {
            return (u64::MAX, true);
        };
        (distance, !was_credited_under(&self.counters, &found.meter, found.plugin_id, self.now_ms))
    }

    fn is_in_use(&self, found: &FoundMeter) -> bool {
        is_in_use(&self.counters, &found.meter, self.now_ms)
    }

    /// Returns the selected counters of some `passages` of each route.
    fn meters_of(
        &self,
        passages: impl Fn(&RoutePlan) -> Vec<Passage<'_>>,
    ) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let ConsumptionSelection { route, service, plugin, .. } = &self.selection;
        let mut request = RequestHead::default();
        request.headers = self.selection.headers.clone();
        let mut found = FoundMeters::default();
        // The counters of the instances that have the same ones on all routes.
        let mut finished = HashMap::<_, Rc<[Meter]>>::new();
        for plan in self.snapshot.plans() {
            if route.is_some_and(|id| id != plan.route_id) || (service.is_some() && *service != service_of(plan)) {
                continue;
            }
            for passage in passages(plan) {
                for (position, instance) in passage.instances.iter().enumerate() {
                    let key = (instance.id, passage.sender, passage.consumer, passage.credentials.first().copied());
                    if finished.get(&key).is_some_and(|meters| meters.is_empty())
                        || plugin.as_ref().is_some_and(|key| !is_meant(instance, key))
                        || self.is_exempt(instance, plan, &passage)
                    {
                        continue;
                    }

                    let ask = |id: &Option<Uuid>| self.ask(instance, plan, &request, (passage.consumer, *id));
                    let asked = || passage.credentials.iter().flat_map(ask).collect();
                    let meters = finished.get(&key).cloned().unwrap_or_else(asked);
                    if !meters.iter().flat_map(|meter| &meter.limit_by).any(|it| ["route", "service"].contains(it)) {
                        finished.insert(key, Rc::clone(&meters));
                    }
                    self.add_meters(&mut found, &meters, (instance, position), (plan, &passage));
                }
            }
            if found.list.len() > METERS_MAX {
                let text = format!("more than {METERS_MAX} counters match: add service, route or plugin");
                return Err(ConsumptionError::Invalid(text));
            }
        }
        Ok(found.list)
    }

    /// Lists those `meters` of an instance that are selected, and adds the rules by which a route applies them.
    fn add_meters(
        &self,
        found: &mut FoundMeters,
        meters: &[Meter],
        (instance, position): (&Instance, usize),
        (plan, passage): (&RoutePlan, &Passage<'_>),
    ) {
        let selection = &self.selection;
        let sender = passage.sender;
        let runs =
            if passage.is_taken && !meters.is_empty() { self.runs(instance, plan, passage) } else { Some(false) };
        let groups = &self.snapshot.directory.groups;
        let calls_models = || plan.chain.applicable_to(passage.consumer, groups).any(|it| it.plugin.calls_models());

        for meter in meters {
            // The credential of such a client is only a placeholder.
            if sender == Sender::KeyHolder && meter.limit_by.contains(&"credential") {
                continue;
            }
            let is_selected = (selection.is_wide || (sender != Sender::Unidentified && selection.owns(meter)))
                && (selection.period.is_none() || selection.period == meter.period.map(AnyPeriod::unshifted))
                && (selection.unit.is_none() || selection.unit == meter.unit);
            let Some(listed) = found.entry(instance, meter, sender, is_selected) else { continue };

            let rule = instance.plugin.limit_rule(meter, &plan.entity);
            listed.is_soft = rule.effect == LimitEffect::Overage;
            if runs != Some(false) && (rule.price != LimitPrice::OfCall || calls_models()) {
                listed.add_rule(RouteRule {
                    rule,
                    route: plan.route_id,
                    routes: 1,
                    turn: (Reverse(instance.priority), position),
                    is_conditional: runs.is_none(),
                    spares_guests: sender == Sender::KeyHolder,
                });
            }
        }
    }

    /// Whether the condition of an instance is false for all requests of the selected client on a route.
    fn is_exempt(&self, instance: &Instance, plan: &RoutePlan, passage: &Passage<'_>) -> bool {
        let OnRoute::Pending(condition) = plan.chain.on_route(instance) else { return false };
        condition.runs_for(&self.fields_of_client(plan, passage), &ConditionBudget::default()) == Ok(false)
    }

    /// Whether an instance runs for the requests that the arguments describe; `None` if it may run for some.
    fn runs(&self, instance: &Instance, plan: &RoutePlan, passage: &Passage<'_>) -> Option<bool> {
        let OnRoute::Pending(condition) = plan.chain.on_route(instance) else { return Some(true) };
        let ConsumptionSelection { path, is_path_assumed, headers, .. } = &self.selection;
        let mut known = self.fields_of_client(plan, passage);
        if let Some(path) = path.as_deref().filter(|_| !is_path_assumed) {
            known = known.with(ConditionField::Path, ConditionValue::Text(path.into()));
        }
        for name in headers.keys() {
            let key: Box<str> = name.as_str().replace('-', "_").into();
            let values = headers.get_all(name).iter().map(|value| ConditionValue::Text(value.as_bytes().into()));
            let values = ConditionValue::list_or_null(values);
            known = known.with(ConditionField::Header(key.clone()), values.clone());
            known = known.with(ConditionField::HeaderList(key), values);
        }

        let with_credential = |id: &Option<Uuid>| {
            let entity = id.and_then(|id| self.snapshot.directory.credential_entity(id));
            let mut known = known.clone();
            if entity.is_some() || passage.sender == Sender::Guest {
                known = known.with_entity(ConditionField::Credential, entity);
            }
            condition.runs_for(&known, &ConditionBudget::default()).ok()
        };
        let mut results = passage.credentials.iter().map(with_credential);
        let first = results.next()??;
        results.all(|other| other == Some(first)).then_some(first)
    }

    /// Returns the fields of conditions that all requests of the selected client on a route have in common.
    fn fields_of_client<'a>(&'a self, plan: &'a RoutePlan, passage: &Passage<'_>) -> KnownFields<'a> {
        let directory = &self.snapshot.directory;
        let mut known = condition_fields::of_route(plan);
        if let Some(consumer) = passage.consumer.and_then(|id| directory.find_consumer(id)) {
            known = condition_fields::with_consumer(known, &consumer);
            if !self.users.claims_groups() {
                known = condition_fields::with_groups(known, &consumer, directory);
            }
        }
        if passage.sender == Sender::Unidentified {
            known = known.without_login();
        }
        if let Some(ip) = self.selection.ip.filter(|ip| ip.prefix_length.is_none()) {
            known = known.with(ConditionField::SourceIp, ConditionValue::Address(ip.address.to_canonical()));
        }
        known
    }

    pub(super) fn ask(
        &self,
        instance: &Instance,
        plan: &RoutePlan,
        request: &RequestHead,
        (consumer, credential): (Option<Uuid>, Option<Uuid>),
    ) -> Vec<Meter> {
        let selection = &self.selection;
        let directory = &*self.snapshot.directory;
        let consumer = consumer.and_then(|id| directory.find_consumer(id));
        instance.plugin.meters(&Exchange {
            request,
            path: selection.path.as_deref().unwrap_or_default(),
            body: None,
            route_id: Some(plan.route_id),
            service_id: service_of(plan),
            client_ip: selection.ip.map_or(Ipv4Addr::UNSPECIFIED.into(), |ip| ip.address),
            now_s: self.now_ms / 1000,
            now_ms: self.now_ms,
            consumer: consumer.as_deref(),
            credential: credential.map(|id| CredentialRef { id }),
            request_edits: &mut Default::default(),
            response_headers: &mut Vec::new(),
            extensions: &mut Default::default(),
            trace: &mut Default::default(),
            log_members: &mut Default::default(),
            is_logged: false,
            directory,
            counters: &self.counters,
            details: &WithoutConnection,
        })
    }
}

fn service_of(plan: &RoutePlan) -> Option<Uuid> {
    plan.service.as_ref().map(|service| service.id)
}

/// Whether the argument `plugin` selects an instance. The name of a plugin also selects its instances with labels.
fn is_meant(instance: &Instance, key: &str) -> bool {
    *key == *instance.name || key == bundled::without_label(&instance.name) || key == instance.id.to_string()
}
