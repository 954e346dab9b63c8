//! The config of the plugin `ai-prompt-decorator`, which adds messages to the prompts of requests to language models.
//! This version cannot run the plugin.

use tidegate_core::entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

use crate::ai::llm;

/// The definition of `ai-prompt-decorator`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-decorator",
    priority: 772,
    config: RecordSchema::of(&[Field::record("prompts", &PROMPTS), llm::MAX_REQUEST_BODY_SIZE, llm::LLM_FORMAT]),
    rules: &[DocumentRule::AtLeastOneOf(&["config.prompts.prepend", "config.prompts.append"])],
    ..PluginDeclaration::EMPTY
};

static PROMPTS: RecordSchema = RecordSchema::of(&[
    Field::array("prepend", &Field::record("", &PROMPT)).checks(&[Check::LenMax(15)]),
    Field::array("append", &Field::record("", &PROMPT)).checks(&[Check::LenMax(15)]),
]);

static PROMPT: RecordSchema = RecordSchema::of(&[
    Field::string("role").required().default(Literal::Str("system")).checks(&[Check::OneOf(&[
        "system",
        "assistant",
        "user",
    ])]),
    Field::string("content").required().checks(&[Check::LenMax(500)]),
]);
