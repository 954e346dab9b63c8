//! Keeps a node with the settings of a Kong from taking its place with an empty embedded store.

use tidegate_base::problem_codes::DATABASE_NOT_CHOSEN;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::kong_merge::merged_kinds;
use tidegate_store::ledger::Ledger;
use tidegate_store::postgres::{PostgresAccess, has_configuration};

use crate::node::stores::postgres_options;
use crate::settings::Settings;
use crate::settings::unused_postgres::UnusedPostgres;

/// Reports settings of PostgreSQL that the node does not use. Fails if the node would serve nothing, and they lead to a
/// configuration.
pub(super) async fn check(settings: &Settings, ledger: &Ledger) -> Result<(), String> {
    let Some(unused) = &settings.unused_postgres else { return Ok(()) };
    let has_seeds = settings.cluster.listen.is_some() && !settings.cluster.seeds.is_empty();
    if !has_seeds && ledger.read(is_empty) && is_filled(unused).await {
        return Err(format!(
            "{} is set but database is not, so this node would serve nothing, although that database has a \
             configuration: set database = postgres (KONG_DATABASE=postgres), which is Kong's default, or database = \
             embedded for an empty store",
            unused.name
        ));
    }
    ledger.problems().set(DATABASE_NOT_CHOSEN, unused.sentence());
    Ok(())
}

fn is_empty(catalog: &Catalog) -> bool {
    merged_kinds().all(|kind| catalog.all(kind).next().is_none())
}

async fn is_filled(unused: &UnusedPostgres) -> bool {
    let Ok(options) = postgres_options(&unused.settings) else { return false };
    has_configuration(PostgresAccess { options, parameters: unused.parameters.clone() }).await.unwrap_or(false)
}
