//! The config of the plugin `grpc-web`, which translates requests of gRPC-Web clients to gRPC. This version cannot run
//! the plugin.

use crate::entity::declare::fields::PROTOCOLS;
use crate::entity::declare::{Field, Literal, RecordSchema};
use crate::entity::kind::plugin_declaration::PluginDeclaration;
use crate::plugin::PluginDefinition;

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
