//! Finds the counters of a client: asks the plugin instances of each route where they would count its requests.
//!
//! The instances are those that the proxy uses, and each gets an exchange that no client has sent. So scopes, consumer
//! groups and identifiers have the same effect as for a real request.

use std::collections::{BTreeSet, HashSet};
use std::net::Ipv4Addr;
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
use tidegate_entity::syntax::condition::field::ConditionField;
use tidegate_entity::syntax::condition::source::ConditionBudget;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::{AnyPeriod, Counters};
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::condition_fields;
use crate::endpoints::usage::selection::{ConsumptionArguments, ConsumptionError, ConsumptionSelection};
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
}

/// The search for the counters of one client.
pub(super) struct MeterSearch {
    pub snapshot: Arc<Snapshot>,
    pub counters: Arc<Counters>,
    pub selection: ConsumptionSelection,
    pub users: TokenUsers,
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
    let mut search = MeterSearch { snapshot, counters, selection, users, now_ms: unix_ms() };
    let find = move || match search.selection.user.take() {
        Some(key) => search.meters_of_user(&key, &recent),
        None => search.meters(),
    };
    tokio::task::spawn_blocking(find).await.map_err(|error| reply::unexpected(&error))?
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
        let mut found =
            self.meters_of(|plan| plan.chain.applicable_to(*consumer, &self.snapshot.directory.groups).collect())?;
        if consumer.is_some() || !credentials.is_empty() {
            let claimable = self.meters_of(|plan| self.users.claimable(plan))?;
            self.add_claimed(&mut found, claimable);
        }
        found.order_by(|a, b| (&a.plugin_name, a.plugin_id).cmp(&(&b.plugin_name, b.plugin_id)));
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

    /// Returns the selected counters of some `instances` of each route.
    fn meters_of(&self, instances: impl Fn(&RoutePlan) -> Vec<&Instance>) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let ConsumptionSelection { credentials, route, service, plugin, period, unit, .. } = &self.selection;
        let mut request = RequestHead::default();
        request.headers = self.selection.headers.clone();
        let credentials = if credentials.is_empty() { vec![None] } else { credentials.iter().map(Some).collect() };
        // `finished`: the instances whose counters are the same for all routes.
        let mut found = Vec::new();
        let mut seen = HashSet::new();
        let mut finished = HashSet::new();
        for plan in self.snapshot.plans() {
            if route.is_some_and(|id| id != plan.route_id) || (service.is_some() && *service != service_of(plan)) {
                continue;
            }
            for instance in instances(plan) {
                if finished.contains(&instance.id)
                    || plugin.as_ref().is_some_and(|key| **key != *instance.name && *key != instance.id.to_string())
                    || self.is_exempt(instance, plan)
                {
                    continue;
                }
                finished.insert(instance.id);
                for meter in credentials.iter().flat_map(|id| self.ask(instance, plan, &request, id.copied())) {
                    if meter.limit_by.iter().any(|attribute| ["route", "service"].contains(attribute)) {
                        finished.remove(&instance.id);
                    }
                    if (self.selection.is_wide || self.selection.owns(&meter))
                        && (period.is_none() || *period == meter.period.map(AnyPeriod::unshifted))
                        && (unit.is_none() || *unit == meter.unit)
                        && seen.insert((instance.id, meter.subject, meter.period))
                    {
                        found.push(FoundMeter { plugin_id: instance.id, plugin_name: instance.name.clone(), meter });
                    }
                }
            }
            if found.len() > METERS_MAX {
                let text = format!("more than {METERS_MAX} counters match: add service, route or plugin");
                return Err(ConsumptionError::Invalid(text));
            }
        }
        Ok(found)
    }

    /// Whether the condition of an instance is false for all requests of the selected client on a route.
    fn is_exempt(&self, instance: &Instance, plan: &RoutePlan) -> bool {
        let OnRoute::Pending(condition) = plan.chain.on_route(instance) else { return false };
        let directory = &self.snapshot.directory;
        let consumer = self.selection.consumer.and_then(|id| directory.find_consumer(id));
        let mut known = condition_fields::of_route(plan);
        if let Some(consumer) = &consumer {
            known = condition_fields::with_consumer(known, consumer);
            if !self.users.claims_groups() {
                known = condition_fields::with_groups(known, consumer, directory);
            }
        }
        if let Some(ip) = self.selection.ip.filter(|ip| ip.prefix_length.is_none()) {
            known = known.with(ConditionField::SourceIp, ConditionValue::Address(ip.address.to_canonical()));
        }
        condition.runs_for(&known, &ConditionBudget::default()) == Ok(false)
    }

    pub(super) fn ask(
        &self,
        instance: &Instance,
        plan: &RoutePlan,
        request: &RequestHead,
        credential: Option<Uuid>,
    ) -> Vec<Meter> {
        let selection = &self.selection;
        let directory = &*self.snapshot.directory;
        let consumer = selection.consumer.and_then(|id| directory.find_consumer(id));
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
