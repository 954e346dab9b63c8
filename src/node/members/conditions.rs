//! Watches for members that ignore the conditions of plugins: gives them to the ledger, and reports their effects.

use tidegate_base::problem_codes::CONDITIONS_IGNORED;
use tidegate_cluster::core::view::Cluster;
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_store::ledger::Ledger;
use uuid::Uuid;

/// Never returns. Follows the configuration only while there is such a member.
pub(super) async fn watch(ledger: &Ledger, cluster: &dyn Cluster) {
    let mut member_changes = cluster.member_changes();
    let mut revisions = ledger.revisions();
    let mut conditions = Vec::new();
    loop {
        ledger.set_members(&cluster.member_records());
        let Some(nodes) = ledger.members_ignoring_conditions() else {
            ledger.problems().clear(CONDITIONS_IGNORED);
            conditions.clear();
            member_changes.next().await;
            continue;
        };

        let before = std::mem::replace(&mut conditions, ledger.read(conditions_by_plugin));
        log_removed(ledger, &before, &nodes);
        ledger.problems().update(CONDITIONS_IGNORED, (!conditions.is_empty()).then(|| problem(&nodes)));
        tokio::select! {
            _ = member_changes.next() => {}
            Ok(()) = revisions.changed() => {}
        }
    }
}

fn conditions_by_plugin(catalog: &Catalog) -> Vec<(Uuid, String)> {
    let plugins = catalog.all(Kind::PLUGINS);
    plugins.filter_map(|plugin| Some((plugin.id(), plugin.text_member(CONDITION)?.into_owned()))).collect()
}

fn problem(nodes: &str) -> String {
    format!(
        "the earlier version on {nodes} runs plugins whatever their conditions say, and removes the condition of a \
         plugin that is changed there: upgrade these nodes"
    )
}

/// An older node removes a condition without a warning, and its change looks like an intended one.
fn log_removed(ledger: &Ledger, conditions: &[(Uuid, String)], nodes: &str) {
    for (id, condition) in conditions {
        let plugin = ledger.read(|catalog| catalog.get(Kind::PLUGINS, *id).cloned());
        if plugin.is_some_and(|plugin| plugin.text_member(CONDITION).is_none()) {
            tracing::warn!(
                plugin = %id,
                ?condition,
                "the condition of a plugin was removed, as by any change through the earlier version on {nodes}: if \
                 that was not intended, upgrade these nodes and set the condition again"
            );
        }
    }
}
