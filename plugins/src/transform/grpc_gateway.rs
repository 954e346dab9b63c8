//! The config of the plugin `grpc-gateway`, which translates JSON requests to gRPC. This version cannot run the plugin.

use tidegate_core::entity::declare::fields::PROTOCOLS;
use tidegate_core::entity::declare::{Field, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

/// The definition of `grpc-gateway`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "grpc-gateway",
    priority: 998,
    config: RecordSchema::of(&[Field::string("proto")]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};
