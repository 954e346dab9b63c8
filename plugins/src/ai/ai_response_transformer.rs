//! The config of the plugin `ai-response-transformer`, which lets a language model rewrite response bodies. This
//! version cannot run the plugin.

use tidegate_core::entity::declare::format;
use tidegate_core::entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

use crate::ai::llm;
use crate::fields::{flag, port};

/// The definition of `ai-response-transformer`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "ai-response-transformer",
    priority: 768,
    config: RecordSchema::of(&[
        Field::string("prompt").required(),
        Field::string("transformation_extract_pattern"),
        flag("parse_llm_response_json_instructions", false).required(),
        Field::integer("http_timeout").required().default(Literal::Int(60_000)),
        flag("https_verify", true).required(),
        llm::MAX_REQUEST_BODY_SIZE,
        Field::string("http_proxy_host").checks(&[Check::Format(&format::HOST)]),
        port("http_proxy_port"),
        Field::string("https_proxy_host").checks(&[Check::Format(&format::HOST)]),
        port("https_proxy_port"),
        Field::record("llm", &llm::RECORD).required(),
    ]),
    rules: llm::TRANSFORMER_RULES,
    ..PluginDeclaration::EMPTY
};
