//! The plugin `pre-function`: runs Lua code before all other plugins.

use tidegate_core::plugin::PluginDefinition;
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Check, Field, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::functions;
use crate::functions::{AT_LEAST_ONE_PHASE, check_code, phase_fields};

/// The definition of `pre-function`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(functions::build) };

/// The facts about `pre-function`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Functions,
    keywords: "scripts scripting custom serverless middleware hook",
    main_fields: &[],
    reach: Reach::Functions,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: Some(functions::FORWARDING),
    protection: Some(functions::PROTECTION),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "pre-function",
    priority: 1_000_000,
    config: RecordSchema::of(&phase_fields(&CODE)),
    rules: &[AT_LEAST_ONE_PHASE],
    scopes: PluginDeclaration::NO_CONSUMER,
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

static CODE: Field = Field::string("").checks(&[Check::Custom(|code| check_code("pre-function", code))]);
