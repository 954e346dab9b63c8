//! The config of the plugin `ai-prompt-guard`, which allows or denies prompts by regular expressions. This version
//! cannot run the plugin.

use tidegate_core::entity::declare::{Check, DocumentRule, Field, FieldMatch, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

use crate::ai::llm;
use crate::fields::flag;

/// The definition of `ai-prompt-guard`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-guard",
    priority: 771,
    config: RecordSchema::of(&[
        Field::array("allow_patterns", &Field::string("").checks(&[Check::LenMax(500)])).checks(&[Check::LenMax(10)]),
        Field::array("deny_patterns", &Field::string("").checks(&[Check::LenMax(500)])).checks(&[Check::LenMax(10)]),
        flag("allow_all_conversation_history", false).required(),
        llm::MAX_REQUEST_BODY_SIZE,
        flag("match_all_roles", false).required(),
        llm::LLM_FORMAT,
    ]),
    rules: &[
        DocumentRule::AtLeastOneOf(&["config.allow_patterns", "config.deny_patterns"]),
        DocumentRule::when(
            "config.match_all_roles",
            FieldMatch::Bool(true),
            "config.allow_all_conversation_history",
            FieldMatch::Bool(false),
        ),
    ],
    ..PluginDeclaration::EMPTY
};
