//! Reports the limits that several nodes should share, on a node that is connected to no other.
//!
//! Kong shares counts through Redis or its database. Tidegate shares them only within a cluster, so without one, each
//! node admits the whole limit.

use std::sync::Arc;
use std::time::Instant;

use tidegate_base::problem_codes;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugins::bundled;
use tidegate_store::ledger::Ledger;

use crate::settings::Settings;
use crate::settings::database::Database;

/// The names of the field with which the config of any plugin selects where it keeps its state.
const SHARING_FIELDS: [&str; 2] = ["policy", "strategy"];
/// The pause after a search of all plugins is this many times its duration.
const PAUSE_FACTOR: u32 = 50;

/// Finds shared limits in the configuration of a node without a cluster.
#[derive(Clone, Copy)]
pub(crate) struct CountingAlone {
    /// The values that ask for counts of other nodes.
    shared_values: &'static [&'static str],
}

impl CountingAlone {
    /// Returns `None` for a node of a cluster.
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        // No other node can have the configuration of an embedded store, so this node is the whole cluster.
        let is_embedded = matches!(settings.database, Database::Embedded);
        let shared_values: &[&str] = if is_embedded { &["redis"] } else { &["redis", "cluster"] };
        settings.cluster.listen.is_none().then_some(Self { shared_values })
    }

    /// Returns the problem with the first enabled plugin among `entities` that should share its counts.
    pub(crate) fn sentence(self, entities: &[Arc<Entity>]) -> Option<String> {
        let mut plugins = entities.iter().filter(|entity| entity.kind() == Kind::PLUGINS);
        if self.shared_values.contains(&"cluster") && plugins.clone().any(|plugin| is_quota(plugin)) {
            let text = "quota is enabled, but this node counts alone, so each node admits the whole limit: nodes share \
                        counts only in a cluster; set cluster_listen, cluster_secret and cluster_seeds";
            return Some(text.to_owned());
        }
        let (name, field, value) = plugins.find_map(|plugin| self.sharing(plugin))?;
        Some(format!(
            "{name} has the {field} {value}, but this node counts alone, so each node admits the whole limit: nodes \
             share counts only in a cluster; set cluster_listen, cluster_secret and cluster_seeds, or the {field} local"
        ))
    }

    /// Keeps the problem `counts_alone` up to date, until the ledger is closed.
    pub(crate) async fn run(self, ledger: &Ledger) {
        let mut revisions = ledger.revisions();
        let mut searched = None;
        loop {
            let started = Instant::now();
            let changed = ledger.read(|catalog| {
                let digest = catalog.digest(Kind::PLUGINS);
                (searched.replace(digest) != Some(digest)).then(|| Vec::from_iter(catalog.all(Kind::PLUGINS).cloned()))
            });
            if let Some(plugins) = changed {
                ledger.problems().update(problem_codes::COUNTS_ALONE, self.sentence(&plugins));
                drop(plugins);
                tokio::time::sleep(started.elapsed() * PAUSE_FACTOR).await;
            }
            if revisions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the plugin's name, and the field and value with which it asks for shared counts.
    fn sharing(self, plugin: &Entity) -> Option<(String, &'static str, &'static str)> {
        // This test spares most plugins the parsing.
        self.shared_values.iter().find(|value| plugin.contains(value))?;
        let doc = plugin.doc();
        let name = doc.get("name")?.as_str()?;
        let config = doc.get("config")?;
        let shared_value = |field| Some((field, *self.shared_values.iter().find(|value| config[field] == **value)?));
        let (field, value) = SHARING_FIELDS.into_iter().find_map(shared_value)?;
        let is_enabled = doc.get("enabled").is_none_or(|enabled| *enabled != false);
        (is_enabled && bundled::declared_limits(plugin).is_shared).then(|| (name.to_owned(), field, value))
    }
}

/// Whether a plugin entity is an enabled `quota`, whose limits always apply to all nodes together.
fn is_quota(plugin: &Entity) -> bool {
    let is_enabled = |doc: Doc| *value_at(&doc, "name") == "quota" && *value_at(&doc, "enabled") != false;
    plugin.contains("\"quota\"") && is_enabled(plugin.doc())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tidegate_entity::write::{Intent, prepare_standalone};

    use super::*;

    #[test]
    fn enabled_limits_that_ask_for_the_counts_of_other_nodes_are_found() {
        let is_found = |plugin: Value| {
            let doc = plugin.as_object().unwrap().clone();
            let checked = prepare_standalone(Kind::PLUGINS, doc, Intent::Insert, &bundled::declarations(), 1).unwrap();
            CountingAlone { shared_values: &["redis", "cluster"] }.sharing(&checked.into_entity()).is_some()
        };
        let limit = |policy: &str| json!({"hour": 1, "policy": policy, "redis": {"host": "a.test"}});
        for (policy, is_enabled, expected) in
            [("redis", true, true), ("cluster", true, true), ("local", true, false), ("redis", false, false)]
        {
            let plugin = json!({"name": "rate-limiting", "enabled": is_enabled, "config": limit(policy)});
            assert_eq!(is_found(plugin), expected, "{policy} {is_enabled}");
        }
        assert!(is_found(json!({"name": "connection-limiting", "config": {"open": 1}})));
        for name in ["rate-limiting-advanced", "service-protection"] {
            for (sync_rate, expected) in [(1, true), (-1, false)] {
                let config = json!({"limit": [1], "window_size": [60], "strategy": "cluster", "sync_rate": sync_rate});
                assert_eq!(is_found(json!({"name": name, "config": config})), expected, "{name} {sync_rate}");
            }
        }
    }
}
