//! Which statements a token with a scope reads: those of its present consumers, under its own plans or without a plan.
//!
//! A statement names its limit and its plan, and no plugin or service. So the names that the configuration has now decide.

use std::collections::BTreeSet;

use tidegate_access::scope::owners;
use tidegate_entity::Kind;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::counting::SharedCounters;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_limits::usage::statements::Statement;
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::handles::AdminHandles;
use crate::team::TeamView;

/// The names in statements that belong to a team.
#[derive(Default)]
pub(super) struct TeamStatements {
    plans: BTreeSet<String>,
    /// The limits of the quotas that have no foreign route, service, consumer or group.
    limits: BTreeSet<String>,
    /// Those of the `limits` that a quota without a group has.
    limits_without_plan: BTreeSet<String>,
}

impl TeamStatements {
    /// Reads all groups and plugins. Blocks.
    pub(super) fn of(handles: &AdminHandles, team: &TeamView) -> Self {
        let name_of = |id: Uuid| {
            let group = handles.ledger.read(|catalog| catalog.get(Kind::CONSUMER_GROUPS, id).cloned())?;
            Some(group.indexed_members().get("name")?.as_str()?.to_owned())
        };
        let plans = team.own(Kind::CONSUMER_GROUPS).into_iter().filter_map(name_of).collect();
        let mut found = Self { plans, ..Self::default() };

        for plugin in handles.ledger.read(|catalog| Vec::from_iter(catalog.all(Kind::PLUGINS).cloned())) {
            let members = plugin.indexed_members();
            let plugin_name = value_at(&members, "name").as_str().unwrap_or_default();
            let facts = installed::facts(plugin_name);
            let is_own = |(_, kind, id): (&str, Kind, Uuid)| team.has(kind, id);
            if facts.counting.is_none() || !owners(Kind::PLUGINS, &members).into_iter().all(is_own) {
                continue;
            }
            for counters in facts.shared_counters(value_at(&plugin.members(&["config"]), "config")) {
                let SharedCounters::Quota { name, is_shadow: false } = counters else { continue };
                let name = match PluginName::split(plugin_name).label {
                    Some(label) => format!("{label}.{name}"),
                    None => name,
                };
                if plugin.reference("consumer_group").is_none() {
                    found.limits_without_plan.insert(name.clone());
                }
                found.limits.insert(name);
            }
        }
        found
    }

    pub(super) fn has_plan(&self, name: &str) -> bool {
        self.plans.contains(name)
    }

    pub(super) fn has_limit(&self, name: &str) -> bool {
        self.limits.contains(name)
    }

    /// Returns a statement without the names of foreign plans; `None` if it is not the team's.
    pub(super) fn redacted(&self, mut statement: Statement) -> Option<Statement> {
        statement.earlier_plans.retain(|name| self.has_plan(name));
        let is_own = match &statement.plan {
            Some(name) => self.has_plan(name),
            None => self.limits_without_plan.contains(&statement.period.name) || !statement.earlier_plans.is_empty(),
        };
        is_own.then_some(statement)
    }
}
