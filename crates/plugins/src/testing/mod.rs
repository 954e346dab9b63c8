//! Fixtures for tests that use the bundled plugins, and those of the plugin interface.

pub mod sink;
pub mod tools;
pub mod trace;

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::plugin::directory::{Credential, CredentialIndex, Directory, Principal};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, BuildResult, Scope};
use tidegate_entity::declare::{Field, Literal};
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::bundled::{PLUGINS, declarations, definition};

pub use tidegate_core::plugin::testing::*;

/// Creates a directory. Each element is a consumer, its API key, and the key's expiry time in Unix seconds (`None`:
/// never).
pub fn directory(holders: &[(&Arc<Principal>, &str, Option<i64>)]) -> Arc<Directory> {
    let consumers: Vec<_> = holders.iter().map(|(consumer, ..)| *consumer).collect();
    let key = |(consumer, key, expires_at): &(&Arc<Principal>, &str, Option<i64>)| {
        let doc = serde_json::json!({"key": key, "consumer": {"id": consumer.id}, "expires_at": expires_at});
        (Kind::KEYAUTH_CREDENTIALS, doc)
    };
    Arc::new(directory_of(&consumers, &holders.iter().map(key).collect::<Vec<_>>()))
}

/// Creates a directory of consumers with credentials of any kind. Each credential is a complete document without
/// `id`; this function numbers them, beginning with 100.
pub fn directory_of(consumers: &[&Arc<Principal>], credentials: &[(Kind, Value)]) -> Directory {
    let by_id = consumers.iter().map(|consumer| (consumer.id, Arc::clone(consumer)));
    let by_username = consumers.iter().filter_map(|consumer| Some((consumer.username.clone()?, Arc::clone(consumer))));
    let mut directory =
        Directory { consumers: by_id.collect(), consumers_by_username: by_username.collect(), ..Directory::default() };
    let (mut index, mut referenced) = (CredentialIndex::default(), Vec::new());
    for (id, (kind, doc)) in (100..).map(Uuid::from_u128).zip(credentials) {
        let mut doc = doc.as_object().unwrap().clone();
        doc.insert("id".to_owned(), id.to_string().into());
        let read = PLUGINS.iter().filter_map(|plugin| plugin.credentials).find(|declared| declared.kind == *kind);
        let data = (read.unwrap().read)(&Entity::from_doc(*kind, &doc).unwrap()).unwrap();
        let credential =
            Arc::new(Credential::new(id, Arc::clone(directory.consumers.get(&data.consumer).unwrap()), &data));
        referenced.extend(data.is_referenced.then(|| (id, Arc::clone(&credential))));
        index.of_kind(*kind).insert(data.lookup_key, credential);
    }
    let by_custom_id =
        consumers.iter().filter_map(|consumer| Some((consumer.custom_id()?.into(), Arc::clone(consumer))));
    index.consumers_by_custom_id = by_custom_id.collect();
    directory.credentials = Arc::new(index);
    directory.credentials_by_id = referenced.into_iter().collect();
    directory
}

/// Builds an instance of a bundled plugin. Members that `config` lacks get the defaults of the declaration.
pub fn build(name: &str, config: Value, scope: Scope) -> BuildResult {
    build_instance(name, config, scope, &Tools::none())
}

/// As `build`, for a global instance with these tools.
pub fn build_with(name: &str, config: Value, tools: &Tools) -> BuildResult {
    build_instance(name, config, Scope::default(), tools)
}

fn build_instance(name: &str, config: Value, scope: Scope, tools: &Tools) -> BuildResult {
    let definition = definition(name).unwrap();
    let default = |field: &Field| (field.name.to_owned(), field.default.as_ref().map_or(Value::Null, Literal::value));
    let mut whole: Doc = definition.declaration.config.fields.iter().map(default).collect();
    whole.extend(config.as_object().unwrap().clone());
    (definition.build.unwrap())(BuildContext { id: Uuid::nil(), config: &whole, scope, tools, previous_state: None })
}

/// Validates a config as the Admin API does, with the defaults of the plugin's schema, and builds an instance.
pub fn build_validated(name: &str, config: Value) -> BuildResult {
    let doc = serde_json::json!({"name": name, "config": config}).as_object().unwrap().clone();
    let checked = prepare_standalone(Kind::PLUGINS, doc, Intent::Insert, &declarations(), NOW_S as i64).unwrap();
    (definition(name).unwrap().build.unwrap())(BuildContext {
        id: Uuid::nil(),
        config: checked.doc()["config"].as_object().unwrap(),
        scope: Scope::default(),
        tools: &Tools::none(),
        previous_state: None,
    })
}
