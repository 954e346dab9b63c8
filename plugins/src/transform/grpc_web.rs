//! The config of the plugin `grpc-web`, which translates requests of gRPC-Web clients to gRPC. This version cannot run
//! the plugin.

use tidegate_core::entity::declare::fields::PROTOCOLS;
use tidegate_core::entity::declare::{Field, Literal, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::plugin::PluginDefinition;

/// The definition of `grpc-web`.
pub static PLUGIN: PluginDefinition = PluginDefinition::declared(&DECLARATION);

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "grpc-web",
    priority: 3,
    config: RecordSchema::of(&[
        Field::string("proto"),
        Field::boolean("pass_stripped_path"),
        Field::string("allow_origin_header").default(Literal::Str("*")),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};
