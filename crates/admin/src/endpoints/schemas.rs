//! `/schemas/*`: returns the declarations of kinds and plugins as JSON, and validates entities without storing them.

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_admin_http::reply::{self, Reply};
use tidegate_entity::descriptions;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
use tidegate_entity::kinds::vault;
use tidegate_entity::stored::checked::Checked;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::child_list;
use tidegate_entity::write::{Intent, prepare_standalone, supported, warnings, ways_out};
use tidegate_entity::{Doc, Kind, schema};
use tidegate_lua::custom::registry;
use tidegate_plugins::descriptions::of_plugin as plugin_description;

pub(crate) fn of_kind(name: &str, plugins: &Plugins) -> Reply {
    if name == "tags" {
        // Kong also has a schema for the rows that `/tags` lists, although they are not entities.
        let fields = [
            ("tag", "One of the tags of an entity."),
            ("entity_name", "Kind of the entity that has the tag."),
            ("entity_id", "Id of the entity that has the tag."),
        ];
        let fields = fields.map(|(name, sentence)| json!({ name: { "type": "string", "description": sentence } }));
        return reply::ok(&json!({ "fields": fields, "entity_checks": [] }));
    }
    let Some(kind) = Kind::named(name) else { return no_entity(name) };
    described(schema::of_kind(plugins.declared(kind)), |path| descriptions::of_kind(name, path))
}

pub(crate) fn of_plugin(name: &str, plugins: &Plugins) -> Reply {
    let Some(plugin) = plugins.named(name) else { return no_plugin(name) };
    if let Some(custom) = registry::named(name) {
        return reply::ok(&custom.schema);
    }
    described(schema::of_plugin(Kind::PLUGINS, plugin), |path| match path.strip_prefix("config.") {
        Some(path) => plugin_description(plugin.name, path),
        None if path == "config" => plugin_description(plugin.name, ""),
        // The schema lists only those scopes that the plugin does not allow.
        None if PluginDeclaration::ANY_SCOPE.contains(&path) => Some("Must be null for this plugin."),
        None => descriptions::of_kind(Kind::PLUGINS.name, path),
    })
}

/// Returns the schema of a plugin's `config` in Kong's older format, which Kong Manager still requests.
pub(crate) fn of_config(name: &str, plugins: &Plugins) -> Reply {
    let Some(plugin) = plugins.named(name) else { return no_plugin(name) };
    described(schema::of_config(&plugin.config), |path| plugin_description(plugin.name, path))
}

/// Returns the schema of a vault's entity, with the fields of its `config`.
pub(crate) fn of_vault(name: &str) -> Reply {
    if !vault::VAULTS.contains(&name) {
        return reply::message(StatusCode::NOT_FOUND, &format!("No vault named '{name}'"));
    }
    let schema = json!({ "fields": [{ "config": schema::of_required_record(&vault::ENVIRONMENT) }] });
    described(schema, |path| descriptions::of_kind(Kind::VAULTS.name, path))
}

/// `POST /schemas/{kind}/validate`: checks an entity without storing it, and returns the warnings of a write. References
/// and unique keys are not checked.
pub(crate) fn validate(name: &str, mut doc: Doc, plugins: &Plugins, now_s: i64) -> Reply {
    let Some(kind) = Kind::named(name) else { return no_entity(name) };
    let plugin = kind.plugin_fields().and_then(|fields| Some(doc.get(fields.name)?.as_str()?.to_owned()));
    let validated = child_list::take(kind, &mut doc, false)
        .and_then(|requested| child_list::check_form(&requested))
        .and_then(|()| check_fields_first(kind, doc, plugins, now_s))
        .and_then(|checked| supported(checked, plugins));
    match validated {
        Ok(checked) => {
            let mut notices = checked.input_warnings().to_vec();
            notices.extend(warnings(kind, &checked.doc(), plugins));
            notices.extend(tidegate_entity::write::advice(checked.entity(), plugins));
            notices.dedup();
            reply::with_notices(reply::message(StatusCode::OK, "schema validation successful"), &notices)
        }
        Err(rejection) => {
            let suggestions = ways_out::of_rejection(kind, plugin.as_deref(), &rejection, plugins);
            reply::with_notices(reply::rejected(rejection), &suggestions)
        }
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

/// Responds with a schema in which each field has the `description` that `sentence` returns for its dotted path.
fn described(mut schema: Value, sentence: impl Fn(&str) -> Option<&'static str>) -> Reply {
    describe_fields(&mut schema, "", &sentence);
    reply::ok(&schema)
}

/// Adds descriptions to the fields of a record, or of the records in a list or map. `prefix` begins their paths.
fn describe_fields(schema: &mut Value, prefix: &str, sentence: &impl Fn(&str) -> Option<&'static str>) {
    for part in ["elements", "values"] {
        if let Some(inner) = schema.get_mut(part) {
            describe_fields(inner, prefix, sentence);
        }
    }
    let fields = schema.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
    for (name, field) in fields.filter_map(Value::as_object_mut).flatten() {
        let path = format!("{prefix}{name}");
        describe_fields(field, &format!("{path}."), sentence);
        if let Some((field, sentence)) = field.as_object_mut().zip(sentence(&path)) {
            field.insert("description".to_owned(), sentence.into());
        }
    }
}

fn no_entity(name: &str) -> Reply {
    reply::message(StatusCode::NOT_FOUND, &format!("No entity named '{name}'"))
}

fn no_plugin(name: &str) -> Reply {
    reply::message(StatusCode::NOT_FOUND, &format!("No plugin named '{name}'"))
}
