//! `/schemas/*`: returns the declarations of kinds and plugins as JSON, and validates entities without storing them.

use http::StatusCode;
use serde_json::json;

use crate::admin::message::reply::{self, Reply};
use crate::entity::kind::plugin_declaration::Plugins;
use crate::entity::kinds::vault;
use crate::entity::stored::checked::Checked;
use crate::entity::validate::rejection::Rejection;
use crate::entity::write::child_list;
use crate::entity::write::{Intent, prepare_standalone, supported, warnings};
use crate::entity::{Doc, Kind, schema};

pub(crate) fn of_kind(name: &str, plugins: &Plugins) -> Reply {
    if name == "tags" {
        // Kong also has a schema for the rows that `/tags` lists, although they are not entities.
        let fields = ["tag", "entity_name", "entity_id"].map(|name| json!({ name: { "type": "string" } }));
        return reply::ok(&json!({ "fields": fields, "entity_checks": [] }));
    }
    Kind::named(name).map_or_else(|| no_entity(name), |kind| reply::ok(&schema::of_kind(plugins.declared(kind))))
}

pub(crate) fn of_plugin(name: &str, plugins: &Plugins) -> Reply {
    plugins.named(name).map_or_else(|| no_plugin(name), |plugin| reply::ok(&schema::of_plugin(Kind::PLUGINS, plugin)))
}

/// Returns the schema of a plugin's `config` in Kong's older format, which Kong Manager still requests.
pub(crate) fn of_config(name: &str, plugins: &Plugins) -> Reply {
    plugins.named(name).map_or_else(|| no_plugin(name), |plugin| reply::ok(&schema::of_config(&plugin.config)))
}

/// Returns the schema of a vault's entity, with the fields of its `config`.
pub(crate) fn of_vault(name: &str) -> Reply {
    if !vault::VAULTS.contains(&name) {
        return reply::message(StatusCode::NOT_FOUND, &format!("No vault named '{name}'"));
    }
    reply::ok(&json!({ "fields": [{ "config": schema::of_required_record(&vault::ENVIRONMENT) }] }))
}

/// `POST /schemas/{kind}/validate`: checks an entity without storing it, and returns the warnings of a write. References
/// and unique keys are not checked.
pub(crate) fn validate(name: &str, mut doc: Doc, plugins: &Plugins, now_s: i64) -> Reply {
    let Some(kind) = Kind::named(name) else { return no_entity(name) };
    let validated = child_list::take(kind, &mut doc, false)
        .and_then(|_| check_fields_first(kind, doc, plugins, now_s))
        .and_then(|checked| supported(checked, plugins))
        .map(|checked| warnings(kind, &checked.doc(), plugins));
    match validated {
        Ok(notices) => reply::with_notices(reply::message(StatusCode::OK, "schema validation successful"), &notices),
        Err(rejection) => reply::rejected(&rejection),
    }
}

/// Validates a new entity. As in Kong, errors of its fields take precedence over those of `Declaration::rewrite`, which
/// the validation of a document ignores.
fn check_fields_first(kind: Kind, doc: Doc, plugins: &Plugins, now_s: i64) -> Result<Checked, Rejection> {
    if kind.rewrite.is_some() {
        prepare_standalone(kind, doc.clone(), Intent::Document { hashes_secrets: false }, plugins, now_s)?;
    }
    prepare_standalone(kind, doc, Intent::Insert, plugins, now_s)
}

fn no_entity(name: &str) -> Reply {
    reply::message(StatusCode::NOT_FOUND, &format!("No entity named '{name}'"))
}

fn no_plugin(name: &str) -> Reply {
    reply::message(StatusCode::NOT_FOUND, &format!("No plugin named '{name}'"))
}
