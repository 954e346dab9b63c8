//! The plugin `oauth2`: an OAuth 2.0 authorization server (RFC 6749, RFC 7636) whose tokens identify the consumer.
//!
//! Requests for `…/oauth2/authorize` and `…/oauth2/token` are served by the plugin, all others need an access token.
//! Tokens and authorization codes are entities, so every node of the cluster accepts them.

mod authorization_endpoint;
mod client;
mod config;
mod error;
mod issue;
mod lookup;
mod parameters;
mod redirect;
mod resource;
mod server;
mod token_endpoint;

use std::sync::Arc;

use http::{HeaderName, Method};
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::plugin::directory::CredentialKind;
use tidegate_core::plugin::entry::credential_names::CredentialNames;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, LoginPlugin, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::rules::is_reference;
use tidegate_entity::declare::{Auto, Check, DocumentRule, Field, FieldMatch, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::weakening::FieldRule;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::{Doc, Kind};
use tidegate_plugin_kit::fields::{TEXT, flag};

use crate::authentication::challenge;
use crate::facts::{ANONYMOUS_RULE, CONSUMER_HEADERS, NAMES_CONSUMER, anonymous, needs_credential};
use crate::oauth2::config::Oauth2Config;
use crate::oauth2::lookup::read_client;
use crate::oauth2::server::{AuthorizationServer, Endpoint, spell_endpoint_headers};

pub use crate::oauth2::lookup::{AUTHORIZATION_CODES, TOKENS};

/// The definition of `oauth2`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: Some(&CREDENTIALS), build: Some(build) };

/// The facts about `oauth2`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "bearer access tokens login authorization server client credentials pkce",
    main_fields: &[
        "enable_authorization_code",
        "enable_client_credentials",
        "scopes",
        "mandatory_scope",
        "token_expiration",
        "provision_key",
    ],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: Some(Forwarding {
        identity_headers: |_| [&CONSUMER_HEADERS[..], &["X-Authenticated-Userid", "X-Authenticated-Scope"]].concat(),
        ..NAMES_CONSUMER
    }),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |_| "OAuth 2 token".to_owned(),
        loophole: anonymous,
        stranger: needs_credential,
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::AllowList("scopes"),
            FieldRule::Check("mandatory_scope"),
            FieldRule::Waiver("enable_authorization_code"),
            FieldRule::Waiver("enable_client_credentials"),
            FieldRule::Waiver("enable_implicit_grant"),
            FieldRule::Waiver("enable_password_grant"),
            FieldRule::Waiver("accept_http_if_already_terminated"),
            FieldRule::Waiver("reuse_refresh_token"),
            FieldRule::Lifetime("token_expiration"),
            FieldRule::Lifetime("refresh_token_ttl"),
            FieldRule::Ranked("pkce", &["none", "lax", "strict"]),
            FieldRule::Harmless(&["auth_header_name", "hide_credentials", "realm"]),
        ],
    }),
    counting: None,
};

static CREDENTIALS: CredentialKind = CredentialKind { kind: Kind::OAUTH2_CREDENTIALS, read: read_client };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "oauth2",
    priority: 1400,
    config: RecordSchema {
        fields: &[
            Field::array("scopes", &TEXT),
            flag("mandatory_scope", false).required(),
            Field::string("provision_key").required().unique().auto(Auto::Secret).encrypted(),
            Field::number("token_expiration").required().default(Literal::Int(7200)),
            flag("enable_authorization_code", false).required(),
            flag("enable_implicit_grant", false).required(),
            flag("enable_client_credentials", false).required(),
            flag("enable_password_grant", false).required(),
            flag("hide_credentials", false).required(),
            flag("accept_http_if_already_terminated", false).required(),
            Field::string("anonymous"),
            flag("global_credentials", false).required(),
            Field::string("auth_header_name").default(Literal::Str("authorization")),
            Field::number("refresh_token_ttl")
                .required()
                .default(Literal::Int(1_209_600))
                .checks(&[Check::Between(0, 100_000_000)]),
            flag("reuse_refresh_token", false).required(),
            Field::string("pkce").default(Literal::Str("lax")).checks(&[Check::OneOf(&["none", "lax", "strict"])]),
            Field::string("realm"),
        ],
        rules: &[DocumentRule::when("mandatory_scope", FieldMatch::Bool(true), "scopes", FieldMatch::Required)],
        ..RecordSchema::EMPTY
    },
    rules: &[DocumentRule::Custom { name: "", fields: &["config"], check: require_flow }],
    scopes: PluginDeclaration::NO_CONSUMER,
    ..PluginDeclaration::EMPTY
};

/// Maximum length in bytes of a request body that is searched for parameters.
const BODY_MAX: usize = 1 << 20;

fn build(build: BuildContext<'_>) -> BuildResult {
    let mut config = Oauth2Config::deserialize(build.config).map_err(|error| error.to_string())?;
    if is_reference(config.provision_key.as_bytes()) {
        let key = build.tools.secrets.resolve_credential(&config.provision_key);
        config.provision_key = key.map_err(|error| format!("config.provision_key: {error}"))?.into();
    }
    let header_name = config.auth_header_name.as_deref().unwrap_or("authorization");
    let header_name: HeaderName =
        header_name.parse().map_err(|_| format!("auth_header_name {header_name:?} cannot name a header"))?;
    Ok(Box::new(Oauth2(Arc::new(AuthorizationServer {
        plugin_id: build.id,
        challenge: challenge("Bearer", config.realm.as_deref())?,
        header_name,
        writer: Arc::clone(&build.tools.entity_writer),
        config,
    }))))
}

/// An instance of the plugin. Requests that wait until a client's secret is verified share the server with it.
struct Oauth2(Arc<AuthorizationServer>);

impl Plugin for Oauth2 {
    fn phases(&self) -> Phases {
        Phases { request_body_max: BODY_MAX, ..Phases::default() }
    }

    fn reads_only_body_fields(&self) -> bool {
        true
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        match Endpoint::of_path(exchange.path) {
            Some(endpoint) if exchange.request.method != Method::POST => {
                Step::Respond(self.0.wrong_method(endpoint, &exchange.request.method))
            }
            Some(endpoint) => {
                spell_endpoint_headers(exchange);
                match endpoint {
                    Endpoint::Authorization => self.0.authorize(exchange),
                    Endpoint::Token => self.0.token(exchange),
                }
            }
            None => self.0.authenticate(exchange),
        }
    }

    fn as_login(&self) -> Option<&dyn LoginPlugin> {
        Some(self)
    }
}

impl LoginPlugin for Oauth2 {
    fn add_credential_names(&self, names: &mut CredentialNames) {
        names.headers.push(self.0.header_name.to_string());
    }

    fn acts_if_skipped(&self) -> bool {
        true
    }

    fn access_skipped(&self, exchange: &mut Exchange<'_>, has_later_login: bool) -> Step {
        if Endpoint::of_path(exchange.path).is_some() {
            return self.access(exchange);
        }
        if self.0.config.hide_credentials {
            self.0.hide_unused(exchange, has_later_login);
        }
        Step::Continue
    }
}

/// Returns a violation if the config enables no grant, so that nobody could obtain a token.
fn require_flow(plugin: &Doc) -> Vec<Violation> {
    let names =
        ["enable_authorization_code", "enable_implicit_grant", "enable_client_credentials", "enable_password_grant"];
    let config = plugin.get("config");
    let is_enabled = |name: &str| config.and_then(|config| config.get(name)) == Some(&Value::Bool(true));
    if names.into_iter().any(is_enabled) {
        return Vec::new();
    }
    let text = format!("at least one of these fields must be true: {}", names.join(", "));
    vec![Violation::Field("config", text)]
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
