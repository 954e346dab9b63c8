//! Replaces the references to secrets before plugins, certificates and credentials are built.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
use tidegate_entity::kinds::plugin::PluginInstance;
use tidegate_entity::kinds::vault::Vault;
use tidegate_entity::secrets::Secrets;
use tidegate_entity::validate::recheck::recheck;
use tidegate_entity::{Doc, Entity};

use crate::compile_cache::CompileOutput;

/// Compiles a vault.
pub(crate) fn vault(entity: &Arc<Entity>, _: Option<&Vault>, _: &Tools) -> CompileOutput<Vault> {
    match entity.read() {
        Ok(vault) => (Some(vault), None),
        Err(reason) => (None, Some(reason)),
    }
}

/// Whether an entity may contain references to secrets.
pub(crate) fn has_references(entity: &Entity) -> bool {
    entity.contains("{vault://")
}

/// Deserialises an entity with all secrets. The error does not contain secrets.
pub(crate) fn read_resolved<T: DeserializeOwned>(entity: &Entity, secrets: &Secrets) -> Result<T, Box<str>> {
    if !has_references(entity) {
        return entity.read();
    }
    let mut doc = entity.doc();
    secrets.resolve_fields(entity.kind().declaration().fields, &mut doc)?;
    serde_json::from_value(Value::Object(doc)).map_err(|_| "a secret has the wrong type".into())
}

/// Reads a token with all secrets. The error does not contain secrets.
pub(crate) fn read_credential<T>(
    entity: &Entity,
    secrets: &Secrets,
    read: fn(&Entity) -> Result<T, Box<str>>,
) -> Result<T, Box<str>> {
    if !has_references(entity) {
        return read(entity);
    }
    read(&resolved_credential(entity, secrets)?)
}

/// Returns a credential or a token with the secrets in place of its references. The error does not contain secrets.
pub(crate) fn resolved_credential(entity: &Entity, secrets: &Secrets) -> Result<Entity, Box<str>> {
    let mut doc = entity.doc();
    secrets.resolve_credential_fields(entity.kind(), &mut doc)?;
    Entity::from_doc(entity.kind(), &doc).ok_or_else(|| "the entity has no id".into())
}

/// Returns the config of a plugin with all secrets, or `None` if it contains no references. The error does not contain
/// secrets.
pub(crate) fn resolved_config(
    entity: &Entity,
    plugin: &PluginInstance,
    declaration: &'static PluginDeclaration,
    secrets: &Secrets,
) -> Result<Option<Doc>, String> {
    if !has_references(entity) {
        return Ok(None);
    }
    let mut config = plugin.config.clone();
    secrets.resolve_fields(declaration.config.fields, &mut config).map_err(|error| format!("config.{error}"))?;
    // References pass all checks when an entity is written, so the secrets are checked here.
    let mut doc = entity.doc();
    doc.insert("config".to_owned(), Value::Object(config.clone()));
    let resolved = Entity::from_doc(entity.kind(), &doc).ok_or("the entity has no id")?;
    match recheck(&resolved, &Plugins::new([declaration])) {
        Ok(()) => Ok(Some(config)),
        Err(violations) => {
            let field = first_path(&Value::Object(violations.fields));
            Err(format!("the secret that {field} refers to is not a valid value of this field"))
        }
    }
}

/// Returns the dotted path of the first text in a tree of errors.
fn first_path(errors: &Value) -> String {
    match errors.as_object().and_then(|members| members.iter().next()) {
        Some((name, below)) if below.is_object() => format!("{name}.{}", first_path(below)),
        Some((name, _)) => name.clone(),
        None => "config".to_owned(),
    }
}
