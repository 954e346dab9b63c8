//! Finds the counters of a client: asks the plugin instances of each route where they would count its requests.
//!
//! The instances are those that the proxy uses, and each gets an exchange that no client has sent. So scopes, consumer
//! groups and identifiers have the same effect as for a real request.

use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::order::Order;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::directory::CredentialRef;
use tidegate_core::plugin::exchange::details::WithoutConnection;
use tidegate_entity::catalog::draft::Draft;
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::{AnyPeriod, Counters};
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::endpoints::usage::selection::{ConsumptionArguments, ConsumptionError, ConsumptionSelection};
use crate::handles::AdminHandles;
use crate::message::reply;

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
    pub now_ms: u64,
}

/// Returns the counters that the arguments select.
pub(super) async fn search(
    handles: &AdminHandles,
    arguments: &ConsumptionArguments,
) -> Result<Vec<FoundMeter>, ConsumptionError> {
    let selection = handles.ledger.read(|catalog| arguments.select(&Draft::new(catalog, unix_s())))?;
    let (Some(snapshot), Some(counters)) = (handles.live.load(), handles.cluster.counters().cloned()) else {
        return Err(ConsumptionError::without_configuration());
    };
    let search = MeterSearch { snapshot, counters, selection, now_ms: unix_ms() };
    tokio::task::spawn_blocking(move || search.meters()).await.map_err(|error| reply::unexpected(&error))?
}

impl MeterSearch {
    /// Returns the selected counters. The time that this takes grows with the number of routes.
    pub(super) fn meters(&self) -> Result<Vec<FoundMeter>, ConsumptionError> {
        let ConsumptionSelection { consumer, credentials, route, service, plugin, period, unit, .. } = &self.selection;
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
            for instance in plan.chain.applicable(*consumer) {
                if !finished.insert(instance.id)
                    || plugin.as_ref().is_some_and(|key| **key != *instance.name && *key != instance.id.to_string())
                {
                    continue;
                }
                for meter in credentials.iter().flat_map(|id| self.ask(instance, plan, &request, id.copied())) {
                    if meter.limit_by.iter().any(|attribute| ["route", "service"].contains(attribute)) {
                        finished.remove(&instance.id);
                    }
                    if self.selection.owns(&meter.limit_by)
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
        found.order_by(|a, b| (&a.plugin_name, a.plugin_id).cmp(&(&b.plugin_name, b.plugin_id)));
        Ok(found)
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
        instance.plugin.meters(&Exchange {
            request,
            path: selection.path.as_deref().unwrap_or_default(),
            body: None,
            route_id: Some(plan.route_id),
            service_id: service_of(plan),
            client_ip: selection.ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
            now_s: self.now_ms / 1000,
            now_ms: self.now_ms,
            consumer: selection.consumer.and_then(|id| directory.consumers.get(&id)).map(Arc::as_ref),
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
