//! The warnings of `tidegate check` about what works differently since 0.4.0: the order of routes with the router flavor
//! `traditional`, and the paths that model providers get.

use std::sync::Arc;

use serde_json::Value;
use tidegate_access::effects::review::files::ReviewedConfig;
use tidegate_ai::review::ModelReview;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::kind::plugin_declaration::ConfigReview;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_store::embedded::{EmbeddedStore, STORE_FILE};
use tidegate_store::postgres::PostgresStore;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::database;
use crate::cli::selected_node::SelectedNode;
use crate::node::process::pid_file;
use crate::node::stores;
use crate::settings::Settings;
use crate::settings::database::Database;

const KINDS: [Kind; 3] = [Kind::SERVICES, Kind::ROUTES, Kind::PLUGINS];

/// Logs the warnings about the routes among these entities.
pub(super) fn warn_of_routes(settings: &Settings, entities: &[Arc<Entity>]) {
    if settings.node.route_order == RouteOrder::Traditional {
        for warning in ReviewedConfig::of(entities).upgrade_warnings() {
            tracing::warn!("{warning}");
        }
    }
}

/// Logs the warnings about the entities in the database.
pub(super) fn warn_of_stored(global: &GlobalOptions, settings: &Settings) {
    match database::block_on(stored_entities(global, settings)) {
        Ok(entities) => {
            warn_of_routes(settings, &entities);
            warn_of_models(&entities);
        }
        Err(failure) if settings.node.route_order == RouteOrder::Traditional => tracing::warn!(
            "since 0.4.0, router_flavor = traditional orders routes as Kong does, but the routes cannot be compared: {}",
            failure.message
        ),
        Err(failure) => tracing::info!("the stored plugins are not reviewed: {}", failure.message),
    }
}

/// Logs the warnings of `ModelReview` for stored plugins. Those of a declarative file are logged when it is loaded.
fn warn_of_models(entities: &[Arc<Entity>]) {
    for plugin in entities.iter().filter(|entity| entity.kind() == Kind::PLUGINS) {
        let doc = plugin.doc();
        let (Some(Value::String(name)), Some(Value::Object(config))) = (doc.get("name"), doc.get("config")) else {
            continue;
        };
        for warning in ModelReview.warnings(name, config) {
            tracing::warn!("plugin {}: {warning}", plugin.id());
        }
    }
}

async fn stored_entities(global: &GlobalOptions, settings: &Settings) -> Result<Vec<Arc<Entity>>, String> {
    let prefix = &settings.node.prefix;
    let mut entities = Vec::new();
    let keep = |entity: &Entity| {
        entities.extend(Entity::from_doc(entity.kind(), &entity.doc()).map(Arc::new));
        Ok(())
    };
    match &settings.database {
        Database::Postgres(postgres) => {
            let store = PostgresStore::new(stores::postgres_access(settings, postgres)?);
            store.map_err(|error| error.to_string())?.scan(&KINDS, keep).await.map_err(|error| error.to_string())?;
        }
        // Only one process can open the embedded store.
        Database::Embedded if pid_file::running(prefix).is_some() => return of_node(global, settings).await,
        Database::Embedded if prefix.join(STORE_FILE).exists() => {
            EmbeddedStore::scan(prefix, &KINDS, keep).map_err(|error| error.to_string())?;
        }
        Database::Embedded | Database::Off(_) => {}
    }
    Ok(entities)
}

async fn of_node(global: &GlobalOptions, settings: &Settings) -> Result<Vec<Arc<Entity>>, String> {
    let node = SelectedNode::local(settings, global, &RemoteOptions::default())?;
    let mut entities = Vec::new();
    for kind in KINDS {
        let docs: Vec<Doc> = node.admin()?.list(&format!("/{}", kind.name), &[("size", "1000")]).await?;
        entities.extend(docs.iter().filter_map(|doc| Entity::from_doc(kind, doc)).map(Arc::new));
    }
    Ok(entities)
}
