//! The config of the plugin `ai-prompt-template`, which builds prompts from templates and the request's parameters.
//! This version cannot run the plugin.

use crate::entity::declare::{Field, RecordSchema};
use crate::entity::kind::plugin_declaration::PluginDeclaration;
use crate::plugin::PluginDefinition;
use crate::plugins::ai::llm;
use crate::plugins::fields::flag;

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
