//! Skips the instances of a chain whose `condition` is false. Only a `LoginPlugin` learns that it is skipped.
//!
//! An instance is first selected by its scope. If it is then skipped, no wider instance takes its place, and it has no
//! later phase. A condition that the route and its service decide is settled when the chain is built. Any other one is
//! *pending*, and is evaluated just before the turn of its instance. So is each that reads a field for a single consumer.

pub(super) mod exchange_fields;

use std::collections::BTreeMap;
use std::sync::Arc;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use http::HeaderName;
use tidegate_entity::syntax::condition::PluginCondition;
use tidegate_entity::syntax::condition::source::{ConditionBudget, FieldSource, Undecided};
use uuid::Uuid;

use crate::http1::header_name::is_alias;
use crate::plugin::Exchange;
use crate::plugin::chain::conditions::exchange_fields::{ExchangeFields, SharedReader};

/// The condition of one instance, and what follows from the kind of its plugin.
pub struct InstanceCondition {
    condition: Arc<PluginCondition>,
    /// Whether a client gains by evading the plugin, which then runs if any reading of the request asks for it.
    is_protection: bool,
    /// The headers that a service trusts because of the plugin. They are removed from a request that skips it.
    identity_headers: Vec<String>,
    read_shared: SharedReader,
}

/// What a route makes of the condition of an instance.
#[derive(Clone, Copy)]
pub enum OnRoute<'c> {
    /// The instance has no condition, or one that is true for all requests of the route.
    Runs,
    Skipped(&'c InstanceCondition),
    Pending(&'c InstanceCondition),
}

/// The values of the conditions that a route decides, by their text. Routes share a chain only if these are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SettledConditions(pub(super) BTreeMap<Arc<str>, bool>);

/// The instances that run because their pending condition was true. In `Exchange::extensions` from the turn of the plugin
/// that stands in for the service, which must not share a response between requests that differ in them.
pub struct MetConditions(pub Vec<Uuid>);

/// Conditions by the id of their instance.
pub(super) type ConditionsById = HashMap<Uuid, Arc<InstanceCondition>, RandomState>;

/// The conditions of the instances in one chain.
pub(super) struct ChainConditions {
    /// Not the table of the whole configuration, of which each unchanged chain would keep another version alive.
    pub(super) own: ConditionsById,
    /// Those of the instances that are scoped to a consumer only. All chains share this table.
    pub(super) consumer_only: Arc<ConditionsById>,
    pub(super) settled: SettledConditions,
}

impl InstanceCondition {
    pub fn new(
        condition: Arc<PluginCondition>,
        is_protection: bool,
        identity_headers: Vec<String>,
        read_shared: SharedReader,
    ) -> Self {
        Self { condition, is_protection, identity_headers, read_shared }
    }

    pub fn condition(&self) -> &Arc<PluginCondition> {
        &self.condition
    }

    /// Whether the instance runs for a request with these fields.
    pub fn runs_for(&self, fields: &dyn FieldSource, budget: &ConditionBudget) -> Result<bool, Undecided> {
        if self.is_protection {
            self.condition.holds_in_any_reading(fields, budget)
        } else {
            self.condition.holds(fields, budget)
        }
    }

    /// As `runs_for`. `spent`: the cost of the exchange's conditions so far, which share one budget.
    pub(super) fn runs_in(&self, exchange: &Exchange<'_>, spent: &mut usize) -> Result<bool, Undecided> {
        let budget = ConditionBudget::after(*spent);
        let result = self.runs_for(&ExchangeFields { exchange, read_shared: self.read_shared }, &budget);
        *spent = budget.spent();
        result
    }

    /// Removes the identity headers that the client has sent. Values that other plugins have set remain.
    pub(super) fn remove_forged_headers(&self, exchange: &mut Exchange<'_>) {
        if self.identity_headers.is_empty() {
            return;
        }
        for line in exchange.request.fields().lines() {
            if self.identity_headers.iter().any(|name| is_alias(line.name, name))
                && let Ok(name) = HeaderName::from_bytes(line.name)
            {
                exchange.request_edits.headers.remove_received(&name);
            }
        }
    }
}

impl OnRoute<'_> {
    pub fn is_skipped(self) -> bool {
        matches!(self, Self::Skipped(_))
    }

    /// Whether the chain has work for each request: a condition to evaluate, or headers to remove.
    pub(super) fn needs_turn(self) -> bool {
        match self {
            Self::Runs => false,
            Self::Skipped(condition) => !condition.identity_headers.is_empty(),
            Self::Pending(_) => true,
        }
    }
}

impl ChainConditions {
    pub(super) fn heap_bytes(&self) -> usize {
        // The key under which routes find the chain has a second copy of `settled`, and a tree is about half full.
        let settled_bytes = 4 * self.settled.0.len() * size_of::<(Arc<str>, bool)>();
        size_of::<Self>() + self.own.allocation_size() + settled_bytes
    }

    /// Whether the route decides that an instance does not run.
    pub(super) fn skips(&self, instance: Uuid) -> bool {
        // A chain is built by asking this for each instance of each consumer, so the usual case needs no lookup.
        !self.settled.0.is_empty() && self.of(instance).is_skipped()
    }

    pub(super) fn of(&self, instance: Uuid) -> OnRoute<'_> {
        let Some(found) = self.own.get(&instance).or_else(|| self.consumer_only.get(&instance)) else {
            return OnRoute::Runs;
        };
        match self.settled.0.get(found.condition.text()) {
            Some(true) => OnRoute::Runs,
            Some(false) => OnRoute::Skipped(found),
            None => OnRoute::Pending(found),
        }
    }
}
