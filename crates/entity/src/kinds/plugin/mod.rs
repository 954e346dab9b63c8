//! The kind `plugins`: each entity is one configured instance of a plugin. The plugin's own declaration
//! (`PluginDeclaration`) describes the fields of `config`.

pub(crate) mod condition_scope;
pub mod free_name;
pub mod name;
pub(crate) mod plan_overlaps;

use std::ops::RangeInclusive;

use crate::declare::fields::{CREATED_AT, ID, PROTOCOL, TAGS, UPDATED_AT};
use crate::declare::format;
use crate::declare::violations::Violations;
use crate::declare::{
    Check, Declaration, EntityLookup, Field, KindEndpoint, Literal, OnDelete, PluginFields, ProposedWrite,
    RecordSchema, Variants,
};
use crate::doc::{Doc, Reference};
use crate::kinds::enterprise::unknown_plugin;
use crate::kinds::streams::{STREAM_PROTOCOLS, strings};
use crate::kinds::{cache_tags, intent_tags, setting_tags};

/// The field with the text of a `PluginCondition`.
pub const CONDITION: &str = "condition";

/// The priorities of the bundled plugins that check a credential, from `forward-auth` to `mtls-auth`.
pub const LOGIN_PRIORITIES: RangeInclusive<i32> = 999..=1600;

pub static DECLARATION: Declaration = Declaration {
    name: "plugins",
    path: Some("plugins"),
    nested_path: "plugins",
    endpoint_key: Some("instance_name"),
    fields: &[
        ID,
        Field::string("name").required(),
        Field::string("instance_name").unique().checks(&[Check::Format(&format::UTF8_NAME)]),
        CREATED_AT,
        UPDATED_AT,
        Field::foreign("route", "routes", OnDelete::Cascade),
        Field::foreign("service", "services", OnDelete::Cascade),
        Field::foreign("consumer", "consumers", OnDelete::Cascade),
        // The declaration of the plugin `name` provides the fields.
        Field::record("config", &RecordSchema::EMPTY).required(),
        Field::set("protocols", &PROTOCOL).required().default(Literal::Strs(&["grpc", "grpcs", "http", "https"])),
        Field::boolean("enabled").required().default(Literal::Bool(true)),
        TAGS,
        // A scope of Kong's Enterprise edition.
        Field::foreign("consumer_group", "consumer_groups", OnDelete::Cascade).tidegate_only(),
        Field::string(CONDITION).tidegate_only(),
    ],
    unique_together: &["name", "route", "service", "consumer", "consumer_group"],
    cache_key: &["name", "route", "service", "consumer", "consumer_group"],
    variants: Variants::ByPlugin(&PluginFields {
        name: "name",
        config: "config",
        protocols: "protocols",
        enabled: "enabled",
        unknown_plugin,
        scopes: &["route", "service", "consumer", "consumer_group"],
    }),
    cross_entity_check: Some(check_protocols),
    endpoints: &[
        KindEndpoint { path: &["enabled"], methods: "GET, HEAD, OPTIONS", name: "plugins-enabled", tag_of: None },
        KindEndpoint {
            path: &["schema", "*"],
            methods: "GET, HEAD, OPTIONS",
            name: "plugin-config-schema",
            tag_of: None,
        },
    ],
    file_aliases: &["consumer_group_plugins"],
    notices: Some(|plugin| cache_tags::warnings(plugin).chain(intent_tags::plugin_notice(plugin)).collect()),
    tag_warnings: Some(|plugin| setting_tags::misspelt(plugin, "plugins")),
    ..Declaration::EMPTY
};

/// Whether all protocols of a plugin are those of streams, so that it runs for no HTTP request. A plugin without any
/// protocol runs, because it may restrict access.
pub fn is_for_streams_only(plugin: &Doc) -> bool {
    let is_stream = |protocol: &str| STREAM_PROTOCOLS.contains(&protocol);
    strings(plugin, "protocols").next().is_some() && strings(plugin, "protocols").all(is_stream)
}

/// Checks that a plugin has a protocol in common with its route, or with at least one route of its service.
///
/// As in Kong, the check only runs when the request contains `protocols`, or when an update sets the route or service.
/// Unlike in Kong, the result is the same whether the route or service is given by id or by name.
fn check_protocols(written: &ProposedWrite<'_>, entities: &dyn EntityLookup) -> Result<(), Violations> {
    let sent = |name: &str| written.sent.get(name).is_some_and(|value| !value.is_null());
    if !sent("protocols") && !(written.updating && (sent("route") || sent("service"))) {
        return Ok(());
    }
    let shares_protocol = |route: &Doc| {
        strings(route, "protocols").any(|protocol| strings(written.doc, "protocols").any(|other| other == protocol))
    };
    if let Some(route) = reference(written.doc, "route") {
        return match entities.entity("routes", route.id) {
            Some(route) if !shares_protocol(&route) => {
                Err(Violations::field("protocols", "must match the associated route's protocols"))
            }
            // The catalog rejects a reference to a missing route.
            _ => Ok(()),
        };
    }
    if let Some(service) = reference(written.doc, "service") {
        let routes = entities.children("routes", "service", service.id);
        if !routes.is_empty() && !routes.iter().any(shares_protocol) {
            let text = "must match the protocols of at least one route pointing to this Plugin's service";
            return Err(Violations::field("protocols", text));
        }
    }
    Ok(())
}

fn reference(doc: &Doc, field: &str) -> Option<Reference> {
    let id = doc.get(field)?.get("id")?.as_str()?.parse().ok()?;
    Some(Reference { id })
}

/// The fields of a plugin entity that the data plane uses.
#[derive(Clone, Debug, serde::Deserialize)]
pub struct PluginInstance {
    pub id: uuid::Uuid,
    pub name: String,
    pub route: Option<crate::doc::Reference>,
    pub service: Option<crate::doc::Reference>,
    pub consumer: Option<crate::doc::Reference>,
    #[serde(default)]
    pub consumer_group: Option<crate::doc::Reference>,
    pub config: crate::doc::Doc,
    pub enabled: bool,
}
