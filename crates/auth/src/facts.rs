//! What the `PluginFacts` of authentication plugins share.

use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, shown};
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_plugin_kit::identity::identity_headers;

const ANONYMOUS: &str = "requests without a credential pass as the anonymous consumer";

/// The headers in which a login names the consumer and the credential.
pub(crate) const CONSUMER_HEADERS: [&str; 4] =
    ["X-Consumer-ID", "X-Consumer-Custom-ID", "X-Consumer-Username", "X-Credential-Identifier"];

/// What a login changes about the forwarded request.
pub(crate) const NAMES_CONSUMER: Forwarding = Forwarding {
    identity_headers: |_| CONSUMER_HEADERS.into(),
    removed_headers: |_| identity_headers_and(Vec::new()),
    ..Forwarding::UNCHANGED
};

/// Another anonymous consumer may be in other groups, and have other limits.
pub(crate) const ANONYMOUS_RULE: FieldRule = FieldRule::Custom(&["anonymous"], |old, new| {
    new.text("anonymous")?;
    Some(match old.text("anonymous") {
        None => Weakening::certain("anonymous", ANONYMOUS),
        Some(_) => Weakening::undecided("anonymous"),
    })
});

/// The loophole of a plugin with the field `anonymous`.
pub(crate) fn anonymous(config: ConfigView<'_>) -> Option<&'static str> {
    config.text("anonymous").map(|_| ANONYMOUS)
}

/// The rule for strangers of a plugin that may have the fields `anonymous` and `run_on_preflight`.
pub(crate) fn needs_credential(config: ConfigView<'_>, stranger: &Stranger) -> StrangerFate {
    if stranger.sends_options && config["run_on_preflight"] == false {
        return StrangerFate::Passes;
    }
    config.text("anonymous").map_or(StrangerFate::Refused, |consumer| StrangerFate::PassesAs(consumer.to_owned()))
}

/// Returns the headers that a login removes: those that all logins remove, and its `own`.
pub(crate) fn identity_headers_and(own: Vec<&str>) -> Vec<&str> {
    identity_headers().map(|name| name.as_str()).chain(without_tokens(own)).collect()
}

/// Leaves `Authorization` out of a list of header names. It carries a token, which a service verifies and does not trust.
pub(crate) fn without_tokens(mut headers: Vec<&str>) -> Vec<&str> {
    headers.retain(|name| !name.split(':').next().is_some_and(|name| name.eq_ignore_ascii_case("authorization")));
    headers
}

/// Returns the summary of a plugin with the field `run_on_preflight`.
pub(crate) fn with_preflight(config: ConfigView<'_>, credential: &str) -> String {
    let exception = if config.is_on("run_on_preflight") { "" } else { ", except OPTIONS" };
    format!("{credential}{exception}")
}

/// Returns the host and the port of a URL, whose other parts may hold secrets. A reference to a vault stays whole.
pub(crate) fn server_of(url: &str) -> String {
    let after_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    let authority = after_scheme.split(['/', '?', '#']).next().unwrap_or_default();
    shown(if url.starts_with('{') { url } else { authority.rsplit('@').next().unwrap_or_default() })
}
