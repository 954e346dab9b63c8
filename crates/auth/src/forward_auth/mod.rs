//! The plugin `forward-auth`: asks another server whether a request may pass, as Traefik and Caddy do.
//!
//! The server gets a GET request that describes the client's request (`request`). A 2xx response admits the request, and
//! a 3xx or 4xx response goes to the client (`decision`). Anything else is a failure, which admits nobody.

mod aliases;
mod cache;
mod config;
mod decision;
mod instance;
mod request;
mod server;

use http::HeaderName;
use tidegate_core::plugin::PluginDefinition;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::facts::{NAMES_CONSUMER, identity_headers_and, server_of, without_tokens};

/// The definition of `forward-auth`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &config::DECLARATION, credentials: None, build: Some(instance::build) };

/// The facts about `forward-auth`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "sso login external authorization forwardauth forward_auth auth_request ext_authz oauth2-proxy authelia \
               authentik",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(Forwarding {
        identity_headers: |config| without_tokens(config.texts("upstream_headers")),
        removed_headers: |config| {
            let mut headers: Vec<&str> = instance::PATH_OVERRIDES.iter().map(HeaderName::as_str).collect();
            headers.extend(config.text("user_header"));
            identity_headers_and(headers)
        },
        ..NAMES_CONSUMER
    }),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |config| format!("approval by {}", server_of(config.text("url").unwrap_or_default())),
        loophole: |_| None,
        stranger: StrangerFate::refused,
        rules: &[
            FieldRule::Check("ssl_verify"),
            FieldRule::Tolerance("cache_ttl"),
            FieldRule::Perhaps(&FieldRule::Enforced("cache_key")),
            // A client can forge a header that neither of these two fields names any more.
            FieldRule::Perhaps(&FieldRule::Enforced("upstream_headers")),
            FieldRule::Custom(&["user_header"], |old, _| {
                old.text("user_header").map(|_| Weakening::undecided("user_header"))
            }),
            FieldRule::Harmless(&["timeout"]),
        ],
    }),
    counting: None,
};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
