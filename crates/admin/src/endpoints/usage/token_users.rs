//! What only the tokens of `openid-connect` state: the users without a consumer, and the groups of a user.
//!
//! Neither is stored. The configuration gives the possible ones, and the counters show which of them are in use.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use tidegate_auth::openid_connect::{PLUGIN, users};
use tidegate_core::plugin::chain::Instance;
use tidegate_core::plugin::directory::groups::ClaimedGroups;
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_limits::counter::consumption::{CountQuery, Meter};
use tidegate_limits::counter::{AnyWindow, Counters};
use tidegate_snapshot::plan::RoutePlan;
use uuid::Uuid;

use crate::answers::usage::CreditedCounter;

/// The instances of `openid-connect` in one configuration.
pub(super) struct TokenUsers {
    configs: Vec<Value>,
    /// The ids of those with `consumer_groups_claim`.
    claiming: HashSet<Uuid>,
    /// `ClaimedGroups::scope_of` each consumer group.
    scopes: Vec<Uuid>,
}

impl TokenUsers {
    pub(super) fn of(catalog: &Catalog) -> Self {
        let name = PLUGIN.declaration.name;
        let scopes = catalog.all(Kind::CONSUMER_GROUPS).map(|group| ClaimedGroups::scope_of(group.id())).collect();
        let mut found = Self { configs: Vec::new(), claiming: HashSet::new(), scopes };
        for entity in catalog.all(Kind::PLUGINS).filter(|entity| entity.contains(name)) {
            let mut doc = Value::from(entity.doc());
            if doc["name"] == name {
                found.claiming.extend(doc["config"]["consumer_groups_claim"].get(0).map(|_| entity.id()));
                found.configs.push(doc["config"].take());
            }
        }
        found
    }

    /// Returns the ids of the credentials that `key` may stand for: the name of a user, or such an id.
    pub(super) fn credentials(&self, key: &str) -> BTreeSet<Uuid> {
        let of_config = |config| users::possible_ids(config, key).into_iter().chain(key.parse().ok());
        self.configs.iter().flat_map(of_config).collect()
    }

    /// Whether any token can name groups.
    pub(super) fn claims_groups(&self) -> bool {
        !self.claiming.is_empty()
    }

    /// Returns the instances that run on a route if a token names their group.
    pub(super) fn claimable<'c>(&self, plan: &'c RoutePlan) -> Vec<&'c Instance> {
        let chain = &plan.chain;
        if !self.claims_groups() || !chain.applicable(None).any(|instance| self.claiming.contains(&instance.id)) {
            return Vec::new();
        }
        let general: HashSet<_> = chain.applicable(None).map(|instance| instance.id).collect();
        let of_groups = self.scopes.iter().flat_map(|scope| chain.applicable(Some(*scope)));
        of_groups.filter(|instance| !general.contains(&instance.id)).collect()
    }
}

/// Whether this node has a count or a credit in the current window of a counter.
pub(super) fn is_in_use(counters: &Counters, meter: &Meter, unix_ms: u64) -> bool {
    let now_ms = counters.cluster_ms(unix_ms);
    let counts = counters.node_usage(&CountQuery::new([meter].into_iter(), now_ms));
    counts.iter().any(|counts| counts.total != [0; 2]) || credit(counters, meter, now_ms) > 0
}

/// Returns the credits that the counter's last request had if its limit was that of `meter`; 0 also if it had all present
/// ones. `None` if the credits do not explain the limit of that request.
pub(super) fn distance_from_last_limit(counters: &Counters, meter: &Meter, unix_ms: u64) -> Option<u64> {
    let now_ms = counters.cluster_ms(unix_ms);
    let key = Counters::key(meter.subject, meter.period?);
    let last = counters.last_limit(key, meter.consistency, now_ms)?;
    let raised_by = last.checked_sub(meter.limit)?;
    let given_since = credit(counters, meter, now_ms).checked_sub(raised_by)?;
    Some(if given_since == 0 { 0 } else { raised_by })
}

/// Whether the latest credit of a counter was given under this plugin entity.
pub(super) fn was_credited_under(counters: &Counters, meter: &Meter, plugin: Uuid, unix_ms: u64) -> bool {
    if credit(counters, meter, counters.cluster_ms(unix_ms)) == 0 {
        return false;
    }
    let key = meter.period.map(|period| Counters::key(meter.subject, period));
    let records = counters.credits().records();
    let latest = records.iter().filter(|record| record.credit.key() == key).max_by_key(|record| record.created_ms);
    let note = latest.and_then(|record| serde_json::from_str::<CreditedCounter>(record.note.as_ref()?).ok());
    note.and_then(|note| note.plugin).is_some_and(|credited| credited.id == plugin)
}

fn credit(counters: &Counters, meter: &Meter, now_ms: u64) -> u64 {
    meter.period.map_or(0, |period| {
        let window = AnyWindow::at(period, now_ms / 1_000);
        counters.credits().in_window(Counters::key(meter.subject, period), window).on_node(None)
    })
}
