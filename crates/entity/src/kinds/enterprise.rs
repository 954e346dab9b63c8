//! What Kong's Enterprise edition has beyond tidegate: fields of entities, and plugins.

use crate::declare::inert::{InertFields, InertValues};

const WEBSOCKET: &[&str] = &["ws", "wss"];
const PLUGINS: &[(&str, &str)] = &[("plugins", "")];

/// The fields outside of the configs of plugins.
pub(crate) static INERT_FIELDS: &[InertFields] = &[
    // WebSockets pass routes for HTTP here, so a plugin must be one for HTTP to guard them.
    InertFields {
        places: PLUGINS,
        names: &["protocols"],
        accepted: InertValues::Elements {
            elements: WEBSOCKET,
            beside: &["http", "https"],
            lack: "ws and wss by themselves; add http and https, whose plugins run for the handshake of a WebSocket",
        },
    },
    InertFields {
        places: &[("routes", "")],
        names: &["protocols"],
        accepted: InertValues::Elements {
            elements: WEBSOCKET,
            beside: &[],
            lack: "ws and wss; use http and https, which carry WebSockets too",
        },
    },
    InertFields {
        places: PLUGINS,
        names: &["ordering"],
        accepted: InertValues::Unset("another order of plugins; remove the field if their priorities suffice"),
    },
    InertFields {
        places: PLUGINS,
        names: &["partials"],
        accepted: InertValues::Unset("partials; write their values into config"),
    },
    InertFields {
        places: &[("keys", "")],
        names: &["x5t"],
        accepted: InertValues::Unset("the search for a key by its thumbprint; remove the field"),
    },
    InertFields {
        places: &[("consumers", "")],
        names: &["type"],
        accepted: InertValues::When(|kind| kind == 0, "consumers for developers and admins; remove this consumer"),
    },
    InertFields { places: &[("consumers", "")], names: &["username_lower"], accepted: InertValues::Any },
];

/// The plugins that tidegate lacks, by the bundled plugin that comes nearest.
const LACKING_PLUGINS: &[(Option<&str>, &str)] = &[
    (Some("key-auth"), "key-auth-enc konnect-application-auth vault-auth"),
    (Some("ldap-auth"), "ldap-auth-advanced"),
    (Some("mtls-auth"), "header-cert-auth tls-handshake-modifier tls-metadata-headers"),
    (Some("openid-connect"), "ai-mcp-oauth2 jwe-decrypt jwt-signer oauth2-introspection saml"),
    (Some("proxy-cache"), "ai-semantic-cache graphql-proxy-cache-advanced proxy-cache-advanced"),
    (Some("rate-limiting-advanced"), "graphql-rate-limiting-advanced"),
    (Some("request-size-limiting"), "json-threat-protection websocket-size-limit xml-threat-protection"),
    (Some("request-termination"), "mocking"),
    (Some("request-transformer-advanced"), "jq route-transformer-advanced"),
    (Some("response-transformer-advanced"), "exit-transformer"),
    (Some("statsd"), "statsd-advanced"),
    (Some("opentelemetry"), "app-dynamics"),
    (Some("http-log"), "kafka-log solace-log"),
    (Some("ai-prompt-decorator"), "ai-rag-injector"),
    (
        Some("ai-prompt-guard"),
        "ai-aws-guardrails ai-azure-content-safety ai-custom-guardrail ai-gcp-model-armor ai-lakera-guard ai-sanitizer \
         ai-semantic-prompt-guard",
    ),
    (Some("pre-function"), "canary datakit injection-protection opa request-callout route-by-header upstream-oauth"),
    (
        None,
        "ace ai-a2a-proxy ai-llm-as-judge ai-mcp-proxy ai-prompt-compressor ai-semantic-response-guard \
         application-registration confluent confluent-consume degraphql forward-proxy kafka-consume kafka-upstream \
         metering-and-billing solace-consume solace-upstream upstream-timeout websocket-validator",
    ),
];

/// Whether this is the name of a plugin of the Enterprise edition that tidegate lacks.
pub(crate) fn is_lacking(name: &str) -> bool {
    LACKING_PLUGINS.iter().any(|(_, names)| names.split(' ').any(|lacking| lacking == name))
}

/// Returns the error text for the name of a plugin that the node does not have.
pub(crate) fn unknown_plugin(name: &str) -> String {
    let lacking = "tidegate lacks this plugin of Kong's Enterprise edition";
    let advice = match LACKING_PLUGINS.iter().find(|(_, names)| names.split(' ').any(|lacking| lacking == name)) {
        Some((Some(nearest), _)) => format!("{lacking}: the nearest is '{nearest}'"),
        Some((None, _)) => format!("{lacking}: remove it, or replace it by a custom plugin"),
        None => "add it to the 'plugins' configuration property".to_owned(),
    };
    format!("plugin '{name}' not enabled; {advice}")
}
