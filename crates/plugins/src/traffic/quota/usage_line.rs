//! Begins the record of a request in the usage: its customer, its route, and the terms of its plan.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use foldhash::fast::FixedState;
use serde_json::Value;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::{ClaimedGroups, GroupList};
use tidegate_counters::counter::decision::SharedLimits;
use tidegate_counters::usage::context::{LimitPeriod, LimitTerms, UsageContext};
use tidegate_counters::usage::entry::UsageKey;
use tidegate_counters::usage::{MeteredRequest, MeteredStart};
use tidegate_entity::Entity;
use tidegate_plugin_kit::identity::CREDENTIAL_IDENTIFIER;
use uuid::Uuid;

use crate::traffic::quota::plan::QuotaPlan;

/// What an instance of `quota` allows the customer of a request.
pub(super) struct PlanTerms<'a> {
    plan: &'a QuotaPlan,
    /// The limits that an earlier instance counts.
    shared: SharedLimits,
    group_name: Option<&'a str>,
    is_listed: bool,
}

/// Whether a request has a consumer, or else a credential such as a token of an identity provider.
pub(super) fn has_customer(exchange: &Exchange<'_>) -> bool {
    exchange.consumer.is_some() || exchange.credential.is_some()
}

pub(super) fn begin(exchange: &Exchange<'_>, terms: Option<&PlanTerms<'_>>, now_ms: u64) -> MeteredRequest {
    let credential = exchange.credential.map(|credential| credential.id).unwrap_or_default();
    let (consumer, username, custom_id) = match exchange.consumer {
        Some(consumer) => (consumer.id, consumer.username.as_deref(), consumer.custom_id()),
        None => {
            let name = credential_name(exchange);
            (credential, name, name)
        }
    };
    let key = UsageKey { consumer, credential, service: exchange.service_id.unwrap_or_default() };

    // A changed entity is a new allocation, so its pointer reveals a new name without hashing that name.
    let route = exchange.details.route();
    let service = exchange.details.service();
    let address = |entity: Option<&Arc<Entity>>| entity.map_or(0, |entity| Arc::as_ptr(entity).addr());
    let ids = exchange.route_id.unwrap_or_default().as_u128() ^ key.service.as_u128().rotate_left(1);
    let of_terms = terms.map_or(0, |terms| terms.variant(exchange, now_ms));
    let variant = FixedState::default().hash_one((ids, address(route), address(service), of_terms));

    let start = MeteredStart { key, username, custom_id, variant, units: 0, now_ms };
    exchange.counters.meter().start(start, || {
        let limits = terms.map(|terms| terms.list(exchange, now_ms)).unwrap_or_default();
        (service.and_then(name_of), UsageContext::new(exchange.route_id, route.and_then(name_of), limits))
    })
}

impl<'a> PlanTerms<'a> {
    /// `None` if the request is in no statement of this instance.
    #[inline]
    pub(super) fn of(exchange: &'a Exchange<'_>, plan: &'a QuotaPlan, shared: SharedLimits) -> Option<Self> {
        if !plan.has_statements || !has_customer(exchange) {
            return None;
        }
        let consumer = exchange.consumer.map(|consumer| consumer.id);
        let Some(group) = plan.group else {
            let is_entity = |id| exchange.details.external_consumers().is_none_or(|all| all.find(id).is_none());
            return Some(Self { plan, shared, group_name: None, is_listed: consumer.is_some_and(is_entity) });
        };
        let as_member = consumer.and_then(|id| group_name(exchange.directory.groups.all_groups.get(&id)?, group));
        let as_claimed = || group_name(exchange.extensions.find::<ClaimedGroups>()?.names(), group);
        Some(Self { plan, shared, group_name: as_member.or_else(as_claimed), is_listed: as_member.is_some() })
    }

    /// Returns a hash of what `list` returns within one quarter of an hour.
    pub(super) fn variant(&self, exchange: &Exchange<'_>, now_ms: u64) -> u64 {
        let mut hasher = FixedState::default().build_hasher();
        (self.plan.fingerprint, self.shared, self.is_listed, self.group_name).hash(&mut hasher);
        for limit in self.plan.limits.iter().filter(|limit| limit.is_shifted) {
            let consumer = exchange.consumer.map(|consumer| &consumer.entity);
            let running = self.plan.calendar.running(
                limit.template.period,
                (consumer, exchange.counters.anchors()),
                now_ms / 1_000,
            );
            (running.window.period, running.start_s).hash(&mut hasher);
        }
        hasher.finish()
    }

    /// `now_ms` is cluster time.
    pub(super) fn list(&self, exchange: &Exchange<'_>, now_ms: u64) -> Vec<LimitTerms> {
        let mut list = Vec::new();
        let consumer = exchange.consumer.map(|consumer| &consumer.entity);
        for (at, limit) in self.plan.limits.iter().enumerate() {
            if LimitPeriod::has_statements(limit.template.period) && !self.shared.contains(at) {
                let period = self.plan.period_of(limit, exchange.counters, consumer, now_ms / 1_000);
                let terms = LimitTerms::new(period, self.group_name, limit.template.limit);
                list.push(if self.is_listed { terms } else { terms.unlisted() });
            }
        }
        list
    }
}

fn group_name(groups: &GroupList, group: Uuid) -> Option<&str> {
    groups.consumer_groups().iter().find(|(_, id)| *id == group).map(|(name, _)| &**name)
}

/// Returns the name that the authentication has given the credential. The headers of the client are not read.
fn credential_name<'e>(exchange: &'e Exchange<'_>) -> Option<&'e str> {
    exchange.credential?;
    let (_, value) = exchange.request_edits.headers.lines().find(|(name, _)| **name == CREDENTIAL_IDENTIFIER)?;
    str::from_utf8(value.as_bytes()).ok()
}

fn name_of(entity: &Arc<Entity>) -> Option<String> {
    entity.indexed_members().get("name").and_then(Value::as_str).map(str::to_owned)
}
