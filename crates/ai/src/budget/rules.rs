//! The config of `ai-rate-limiting-advanced` in the form that calls need, and the counters of a call.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use http::StatusCode;
use smallvec::SmallVec;
use tidegate_core::plugin::{Exchange, Scope};
use tidegate_counters::counter::budget::Budget;
use tidegate_counters::counter::consumption::Meter;
use tidegate_counters::counter::strict::CounterFamily;
use tidegate_counters::counter::{Consistency, CounterName};
use tidegate_plugin_kit::limiting::selector::CounterSelector;
use uuid::Uuid;

use crate::budget::policy::{CallNames, Partition, Policy, PolicyLimit, Property};

pub(crate) struct BudgetRules {
    /// The id of the plugin entity.
    pub id: Uuid,
    pub scope: Scope,
    /// Selects the counters of `llm_providers` and of policies without conditions. Has the namespace of all.
    pub identifier: CounterSelector,
    pub policies: Vec<Policy>,
    pub consistency: Consistency,
    /// Longest wait for rights.
    pub strict_wait: Duration,
    /// The limit of an answer under a strict budget, if the request has none. Other budgets count it for
    /// an answer that they cannot measure.
    pub default_max_tokens: u64,
    pub has_client_headers: bool,
    pub jitter_max_s: u64,
    pub error_code: StatusCode,
    pub error_message: String,
    pub hides_providers: bool,
    /// The running mean of the tokens in an answer; 0 before the first.
    pub mean_output: AtomicU64,
}

/// One limit of a policy that matches a call to a language model.
pub(crate) struct AppliedLimit<'r> {
    pub rules: &'r BudgetRules,
    pub policy: &'r Policy,
    pub limit: &'r PolicyLimit,
    pub budget: Budget,
    /// The names that the policy has matched.
    pub names: CallNames<'r>,
}

impl BudgetRules {
    pub(crate) fn family(&self, limit: &PolicyLimit) -> CounterFamily {
        CounterFamily::of(self.identifier.namespace, limit.id)
    }

    /// Returns the limits of all policies that match a call, or else of those without conditions.
    pub(crate) fn applied<'r>(
        &'r self,
        exchange: &Exchange<'_>,
        names: CallNames<'r>,
    ) -> SmallVec<[AppliedLimit<'r>; 2]> {
        let mut applied = SmallVec::new();
        for is_fallback in [false, true] {
            for policy in self.policies.iter().filter(|policy| policy.conditions.is_empty() == is_fallback) {
                if let Some(partition) = policy.partition(exchange, names) {
                    applied.extend(self.budgets(policy, &partition, exchange, names));
                }
            }
            if !applied.is_empty() {
                break;
            }
        }
        applied
    }

    /// Adds the limits of the policies that list a further model of a call.
    pub(crate) fn apply_further<'r>(
        &'r self,
        exchange: &Exchange<'_>,
        names: CallNames<'r>,
        applied: &mut SmallVec<[AppliedLimit<'r>; 2]>,
    ) {
        for policy in self.policies.iter().filter(|policy| !policy.listed(&Property::Model).is_empty()) {
            let Some(partition) = policy.partition(exchange, names) else { continue };
            let mut limits = self.budgets(policy, &partition, exchange, names);
            limits.retain(|limit| applied.iter().all(|it| it.budget.subject != limit.budget.subject));
            applied.extend(limits);
        }
    }

    /// Whether a policy lists models.
    pub(crate) fn lists_models(&self) -> bool {
        self.policies.iter().any(|policy| !policy.listed(&Property::Model).is_empty())
    }

    fn budgets<'r>(
        &'r self,
        policy: &'r Policy,
        partition: &Partition<'_>,
        exchange: &Exchange<'_>,
        names: CallNames<'r>,
    ) -> SmallVec<[AppliedLimit<'r>; 2]> {
        let mut identifier = SmallVec::<[u8; 128]>::new();
        if policy.is_of_provider || policy.conditions.is_empty() {
            identifier.extend_from_slice(&self.identifier.subject(exchange).to_le_bytes());
        }
        for (_, value) in partition {
            identifier.extend_from_slice(&(value.len() as u32).to_le_bytes());
            identifier.extend_from_slice(value);
        }
        let applied = |limit: &'r PolicyLimit| {
            let subject = exchange.counters.subject(self.identifier.namespace, limit.id, &identifier);
            let budget =
                Budget { subject, family: self.family(limit), consistency: self.consistency, limit: limit.limit };
            AppliedLimit { rules: self, policy, limit, budget, names }
        };
        policy.limits.iter().map(applied).collect()
    }

    /// Returns the attributes that identify the counters of a policy, and their values.
    fn identity(&self, policy: &Policy, exchange: &Exchange<'_>, names: CallNames<'_>) -> (Vec<&'static str>, String) {
        if policy.is_of_provider || policy.conditions.is_empty() {
            return (self.identifier.kinds(exchange), self.identifier.display_name(exchange).1);
        }
        let partition = policy.partition(exchange, names).unwrap_or_default();
        let (kinds, values): (Vec<_>, Vec<_>) =
            partition.iter().map(|(it, value)| it.display_name(value, exchange)).unzip();
        let kinds = Some(Vec::from_iter(kinds.into_iter().flatten())).filter(|kinds| !kinds.is_empty());
        let name = if values.is_empty() { "all".to_owned() } else { values.join(", ") };
        (kinds.unwrap_or_else(|| vec!["service", "route"]), name)
    }

    /// Returns the name under which the Admin API shows a counter.
    pub(crate) fn name(&self, applied: &AppliedLimit<'_>, exchange: &Exchange<'_>) -> CounterName {
        let (kinds, name) = self.identity(applied.policy, exchange, applied.names);
        let identifier = format!("{name} ({})", applied.unit());
        CounterName {
            limit_by: kinds.first().unwrap_or(&"service"),
            identifier,
            route: self.scope.route,
            service: self.scope.service,
        }
    }

    /// Returns the counters of a client, for the models and providers that the policies list, and for any other.
    pub(crate) fn meters(&self, exchange: &Exchange<'_>) -> Vec<Meter> {
        let listed = |property: Property| {
            let values = self.policies.iter().flat_map(|policy| policy.listed(&property)).map(String::as_str);
            values.chain([""]).collect::<std::collections::BTreeSet<_>>()
        };
        let models = listed(Property::Model);
        let mut meters = Vec::new();
        for provider in listed(Property::Provider) {
            for names in models.iter().map(|model| CallNames { provider, model, aliased: None }) {
                // The counters of names that no policy lists cannot be enumerated.
                let is_named = |applied: &AppliedLimit<'_>| {
                    applied
                        .policy
                        .partition(exchange, names)
                        .is_some_and(|it| it.iter().all(|(_, value)| !value.is_empty()))
                };
                meters.extend(self.applied(exchange, names).into_iter().filter(is_named).map(|applied| {
                    let (limit_by, identifier) = self.identity(applied.policy, exchange, names);
                    let Budget { subject, family, consistency, limit } = applied.budget;
                    let unit = Some(applied.unit());
                    let period = Some(limit.period);
                    let limit = limit.max_requests();
                    Meter { limit_by, identifier, unit, subject, family, consistency, period, limit }
                }));
            }
        }
        meters
    }
}

impl AppliedLimit<'_> {
    fn unit(&self) -> String {
        format!("{}:{}", self.policy.label, self.limit.measure.name())
    }
}
