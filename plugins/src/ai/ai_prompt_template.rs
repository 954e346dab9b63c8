//! The config of the plugin `ai-prompt-template`, which builds prompts from templates and the request's parameters.
//! This version cannot run the plugin.

use tidegate_core::entity::declare::{Field, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

use crate::ai::llm;
use crate::fields::flag;

/// The definition of `ai-prompt-template`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-prompt-template",
    priority: 773,
    config: RecordSchema::of(&[
        Field::array("templates", &Field::record("", &TEMPLATE)).required(),
        flag("allow_untemplated_requests", true).required(),
        flag("log_original_request", false).required(),
        llm::MAX_REQUEST_BODY_SIZE,
    ]),
    ..PluginDeclaration::EMPTY
};

static TEMPLATE: RecordSchema =
    RecordSchema::of(&[Field::string("name").required(), Field::string("template").required()]);
