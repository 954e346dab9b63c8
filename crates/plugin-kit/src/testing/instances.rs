//! Builds instances of plugins, and directories with their credentials.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_core::plugin::directory::{Credential, CredentialIndex, Directory, Principal};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition, PluginState, Scope};
use tidegate_entity::declare::{Field, Literal};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::testing::NOW_S;

/// Fills the module `testing` of a crate: all fixtures of the kit, and functions that take a plugin by its name. The
/// arguments are the crate's definitions, the function that finds one, and their declarations.
#[macro_export]
macro_rules! fixtures {
    ($plugins:ident, $definition:ident, $declarations:ident()) => {
        pub use by_name::*;

        #[allow(dead_code, unused_imports, reason = "no crate needs all fixtures")]
        mod by_name {
            use std::sync::Arc;

            use serde_json::Value;
            use tidegate_core::plugin::directory::{Directory, Principal};
            use tidegate_core::plugin::tools::Tools;
            use tidegate_core::plugin::{BuildResult, Plugin, PluginState, Scope};
            use tidegate_entity::{Doc, Kind};
            pub use $crate::testing::*;

            use super::{$declarations, $definition, $plugins};

            /// See `instances::directory`.
            pub fn directory(holders: &[(&Arc<Principal>, &str, Option<i64>)]) -> Arc<Directory> {
                instances::directory($plugins, holders)
            }

            /// See `instances::directory_of`.
            pub fn directory_of(consumers: &[&Arc<Principal>], credentials: &[(Kind, Value)]) -> Directory {
                instances::directory_of($plugins, consumers, credentials)
            }

            /// Builds an instance. Members that `config` lacks get the defaults of the declaration.
            pub fn build(name: &str, config: Value, scope: Scope) -> BuildResult {
                instances::build($definition(name).unwrap(), config, scope, &Tools::none())
            }

            /// As `build`, for a global instance with these tools.
            pub fn build_with(name: &str, config: Value, tools: &Tools) -> BuildResult {
                instances::build($definition(name).unwrap(), config, Scope::default(), tools)
            }

            /// Validates a config as the Admin API does, and builds an instance.
            pub fn build_validated(name: &str, config: Value) -> BuildResult {
                let config = tools::config_with_defaults(name, config);
                instances::build_global($definition(name).unwrap(), &config, &Tools::none(), None)
            }

            pub mod tools {
                pub use $crate::testing::tools::*;

                use super::*;

                /// Returns a plugin config whose absent members have their defaults.
                pub fn config_with_defaults(name: &str, config: Value) -> Doc {
                    instances::validated(&$declarations(), name, config)
                }

                /// Builds an instance that uses these tools.
                pub fn build_with(
                    name: &str,
                    config: Value,
                    fake: &Arc<FakeTools>,
                    previous_state: Option<PluginState>,
                ) -> Box<dyn Plugin> {
                    let config = config_with_defaults(name, config);
                    instances::build_global($definition(name).unwrap(), &config, &fake.tools(), previous_state).unwrap()
                }
            }
        }
    };
}

/// Creates a directory. Each element is a consumer, its API key, and the key's expiry time in Unix seconds (`None`:
/// never).
pub fn directory(plugins: &[&PluginDefinition], holders: &[(&Arc<Principal>, &str, Option<i64>)]) -> Arc<Directory> {
    let consumers: Vec<_> = holders.iter().map(|(consumer, ..)| *consumer).collect();
    let key = |(consumer, key, expires_at): &(&Arc<Principal>, &str, Option<i64>)| {
        let doc = json!({"key": key, "consumer": {"id": consumer.id}, "expires_at": expires_at});
        (Kind::KEYAUTH_CREDENTIALS, doc)
    };
    Arc::new(directory_of(plugins, &consumers, &holders.iter().map(key).collect::<Vec<_>>()))
}

/// Creates a directory of consumers with credentials of any kind. Each credential is a complete document without
/// `id`; this function numbers them, beginning with 100.
pub fn directory_of(
    plugins: &[&PluginDefinition],
    consumers: &[&Arc<Principal>],
    credentials: &[(Kind, Value)],
) -> Directory {
    let by_id = consumers.iter().map(|consumer| (consumer.id, Arc::clone(consumer)));
    let by_username = consumers.iter().filter_map(|consumer| Some((consumer.username.clone()?, Arc::clone(consumer))));
    let mut directory =
        Directory { consumers: by_id.collect(), consumers_by_username: by_username.collect(), ..Directory::default() };
    let (mut index, mut referenced) = (CredentialIndex::default(), Vec::new());
    for (id, (kind, doc)) in (100..).map(Uuid::from_u128).zip(credentials) {
        let mut doc = doc.as_object().unwrap().clone();
        doc.insert("id".to_owned(), id.to_string().into());
        let read = plugins.iter().filter_map(|plugin| plugin.credentials).find(|declared| declared.kind == *kind);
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

/// Builds an instance without validation. Members that `config` lacks get the defaults of the declaration.
pub fn build(definition: &PluginDefinition, config: Value, scope: Scope, tools: &Tools) -> BuildResult {
    let default = |field: &Field| (field.name.to_owned(), field.default.as_ref().map_or(Value::Null, Literal::value));
    let mut whole: Doc = definition.declaration.config.fields.iter().map(default).collect();
    whole.extend(config.as_object().unwrap().clone());
    (definition.build.unwrap())(BuildContext { id: Uuid::nil(), config: &whole, scope, tools, previous_state: None })
}

/// Builds a global instance from a complete config.
pub fn build_global(
    definition: &PluginDefinition,
    config: &Doc,
    tools: &Tools,
    previous_state: Option<PluginState>,
) -> BuildResult {
    let context = BuildContext { id: Uuid::nil(), config, scope: Scope::default(), tools, previous_state };
    (definition.build.unwrap())(context)
}

/// Validates a config as the Admin API does, and returns it with the defaults of the plugin's schema.
pub fn validated(plugins: &Plugins, name: &str, config: Value) -> Doc {
    let input = json!({"name": name, "config": config}).as_object().unwrap().clone();
    let checked = prepare_standalone(Kind::PLUGINS, input, Intent::Insert, plugins, NOW_S as i64).unwrap();
    checked.doc()["config"].as_object().unwrap().clone()
}
