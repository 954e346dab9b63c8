//! The plugin `ai-proxy`: sends requests to the provider of a language model, in the provider's format and with the
//! gateway's credentials. `call` does the work; docs/reference/kong-differences.md compares it with Kong.

use serde::Deserialize;
use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};
use tidegate_entity::declare::{Check, DocumentRule, FieldMatch, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::fields::flag;

use crate::call::proxy;
use crate::llm;
use crate::model::target::TargetConfig;
use crate::reach::REACH;

/// The definition of `ai-proxy`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `ai-proxy`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Ai,
    keywords: "openai chatgpt gpt anthropic claude gemini bedrock mistral ollama azure models chat completions \
               embeddings",
    main_fields: &[],
    reach: REACH,
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: Some(Forwarding::REPLACES_SERVICE),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-proxy",
    priority: 770,
    config: RecordSchema {
        fields: &[
            llm::ROUTE_TYPE,
            llm::AUTH,
            llm::MODEL,
            llm::LOGGING,
            llm::RESPONSE_STREAMING,
            llm::MAX_REQUEST_BODY_SIZE,
            flag("model_name_header", true),
            llm::LLM_FORMAT,
        ],
        rules: llm::RULES,
        ..RecordSchema::EMPTY
    },
    rules: &[
        DocumentRule::Conditional {
            if_field: "config.llm_format",
            matches: FieldMatch::Is(Check::OneOf(&["bedrock", "gemini", "anthropic"])),
            then_field: "config.route_type",
            then: FieldMatch::Eq("llm/v1/chat"),
            message: Some("native provider options in llm_format can only be used with the 'llm/v1/chat' route_type"),
        },
        DocumentRule::Conditional {
            if_field: "config.llm_format",
            matches: FieldMatch::Eq("bedrock"),
            then_field: "config.model.provider",
            then: FieldMatch::Eq("bedrock"),
            message: Some("native llm_format 'bedrock' can only be used with the 'bedrock' model.provider"),
        },
        DocumentRule::Conditional {
            if_field: "config.llm_format",
            matches: FieldMatch::Eq("gemini"),
            then_field: "config.model.provider",
            then: FieldMatch::Eq("gemini"),
            message: Some("native llm_format 'gemini' can only be used with the 'gemini' model.provider"),
        },
    ],
    ..PluginDeclaration::EMPTY
};

fn build(build: BuildContext<'_>) -> BuildResult {
    let target = TargetConfig::deserialize(build.config).map_err(|error| error.to_string())?;
    proxy::build(&build, vec![target], None)
}
