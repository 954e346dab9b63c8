//! The facts about `openid-connect`.

use serde_json::Value;
use tidegate_entity::kind::plugin_facts::config_view::ConfigView;
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::facts::{
    ANONYMOUS_RULE, CONSUMER_HEADERS, NAMES_CONSUMER, anonymous, identity_headers_and, needs_credential, server_of,
    with_preflight, without_tokens,
};
use crate::session::property::SessionProperty;

/// The facts about `openid-connect`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "oidc sso single sign-on sign in login logout jwt jwks bearer tokens oauth2 introspection identity \
               idp auth0 okta keycloak entra azure google cognito clerk firebase supabase",
    main_fields: &[
        "issuer",
        "client_id",
        "client_secret",
        "auth_methods",
        "audience_required",
        "scopes_required",
        "consumer_claim",
        "redirect_uri",
    ],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(Forwarding { identity_headers, removed_headers, ..NAMES_CONSUMER }),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary: |config| {
            let provider = server_of(config.text("issuer").unwrap_or_default());
            with_preflight(config, &format!("token or login of {provider}"))
        },
        loophole: |config| anonymous(config).or((!config.is_on("verify_signature")).then_some(UNSIGNED)),
        stranger: |config, stranger| match config.is_on("verify_signature") {
            true => needs_credential(config, stranger),
            false => StrangerFate::Passes,
        },
        rules: &[
            ANONYMOUS_RULE,
            FieldRule::Check("run_on_preflight"),
            FieldRule::Check("ssl_verify"),
            FieldRule::Check("verify_signature"),
            FieldRule::Check("verify_claims"),
            FieldRule::Check("verify_nonce"),
            FieldRule::Check("introspection_check_active"),
            FieldRule::Waiver("accept_id_tokens"),
            FieldRule::Waiver("enable_hs_signatures"),
            FieldRule::Waiver("consumer_optional"),
            FieldRule::Waiver("consumer_groups_optional"),
            FieldRule::Accepted("auth_methods"),
            FieldRule::Accepted("ignore_signature"),
            FieldRule::AllowList("domains"),
            FieldRule::Enforced("claims_forbidden"),
            FieldRule::Perhaps(&FieldRule::AllowList("audience_required")),
            FieldRule::Perhaps(&FieldRule::AllowList("scopes_required")),
            FieldRule::Perhaps(&FieldRule::AllowList("roles_required")),
            FieldRule::Perhaps(&FieldRule::AllowList("groups_required")),
            FieldRule::Maximum("max_age"),
            FieldRule::Tolerance("leeway"),
            FieldRule::Lifetime("session_idling_timeout"),
            FieldRule::Lifetime("session_rolling_timeout"),
            FieldRule::Lifetime("session_absolute_timeout"),
            FieldRule::Custom(&["upstream_*", "session_request_headers"], unguarded_header),
            FieldRule::Harmless(CREDENTIAL_PLACES),
            FieldRule::Harmless(RESPONSES),
            FieldRule::Harmless(&["cache_tokens_salt", "hide_credentials", "keepalive", "timeout"]),
        ],
    }),
    counting: None,
};

const UNSIGNED: &str = "signatures are not verified, so anybody can write a token";

/// The fields that say where a request has its credentials.
const CREDENTIAL_PLACES: &[&str] = &[
    "bearer_token_*",
    "client_credentials_param_type",
    "password_param_type",
    "refresh_token_param_type",
    "session_cookie_name",
    "authorization_cookie_name",
];

/// The fields that say what a client receives.
const RESPONSES: &[&str] = &[
    "downstream_*",
    "session_response_headers",
    "unauthorized_error_message",
    "unauthorized_redirect_uri",
    "forbidden_error_message",
    "forbidden_redirect_uri",
    "unexpected_redirect_uri",
    "logout_redirect_uri",
    "expose_error_code",
    "display_errors",
];

/// Finds a header for the service that the plugin may no longer set, so that a client can forge it.
fn unguarded_header(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let is_for_service = |field: &str| field.starts_with("upstream_") || field == "session_request_headers";
    let is_kept = |field: &str| match old.value(field) {
        Value::Array(entries) => new.list(field).starts_with(entries),
        value => value.is_null() || *value == new[field],
    };
    let field = old.0.keys().map(String::as_str).find(|field| is_for_service(field) && !is_kept(field))?;
    Some(Weakening::undecided(field))
}

/// The headers with claims, and those of the consumer if the plugin looks one up.
fn identity_headers(config: ConfigView<'_>) -> Vec<&str> {
    let mut headers = config.texts("upstream_headers_names");
    headers.extend(config.list("upstream_headers").iter().filter_map(|entry| entry["header"].as_str()));
    headers.extend(
        ["upstream_user_info_header", "upstream_introspection_header"].into_iter().filter_map(|it| config.text(it)),
    );
    if config.list("consumer_claim").is_empty() && config.list("consumer_claims").is_empty() {
        headers.push("X-Credential-Identifier");
    } else {
        headers.extend(CONSUMER_HEADERS);
    }
    without_tokens(headers)
}

/// The headers with tokens, and with the properties of a session.
fn removed_headers(config: ConfigView<'_>) -> Vec<&str> {
    let mut headers = SessionProperty::header_names(config.list("session_request_headers"));
    for content in ["access_token", "id_token", "refresh_token", "session_id"] {
        headers.extend(config.text(&format!("upstream_{content}_header")));
    }
    identity_headers_and(headers)
}
