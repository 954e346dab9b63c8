//! The config of the plugin `ai-proxy`, which translates requests to the API of a language model provider. This version
//! cannot run the plugin.

use tidegate_core::entity::declare::{Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

use crate::ai::llm;
use crate::fields::flag;

/// The definition of `ai-proxy`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-proxy",
    priority: 770,
    config: RecordSchema {
        fields: &[
            llm::ROUTE_TYPE,
            llm::AUTH,
            llm::MODEL,
            llm::LOGGING,
            Field::string("response_streaming")
                .default(Literal::Str("allow"))
                .checks(&[Check::OneOf(&["allow", "deny", "always"])]),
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
            matches: FieldMatch::Is(Check::OneOf(&["bedrock", "gemini"])),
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
