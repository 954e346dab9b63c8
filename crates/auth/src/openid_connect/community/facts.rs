//! The facts about `oidc`.

use std::collections::BTreeSet;

use tidegate_entity::kind::plugin_facts::config_view::{ConfigView, listed, shown};
use tidegate_entity::kind::plugin_facts::forwarding::Forwarding;
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::facts::{NAMES_CONSUMER, identity_headers_and, server_of, without_tokens};
use crate::openid_connect::community::NO_DISCOVERY;

/// Maximum number of old patterns that are compared with each new one, so that long lists take no quadratic time.
/// Ignoring the others can add a warning, but never hides one.
const COMPARED_MAX: usize = 100;

/// The facts about `oidc`.
pub static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Authentication,
    keywords: "openid connect sso single sign-on sign in login logout jwt jwks bearer tokens oauth2 introspection \
               keycloak",
    main_fields: &[
        "discovery",
        "client_id",
        "client_secret",
        "bearer_only",
        "use_jwks",
        "introspection_endpoint",
        "redirect_uri",
        "ssl_verify",
    ],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(Forwarding { identity_headers, removed_headers, ..NAMES_CONSUMER }),
    protection: Some(Protection {
        kind: ProtectionKind::Authentication,
        summary,
        loophole: |config| {
            exemptions(config).into_iter().any(matches_all_paths).then_some("a filter exempts all paths")
        },
        stranger: |config, _| match exemptions(config).into_iter().any(matches_all_paths) {
            true => StrangerFate::Passes,
            false => StrangerFate::Refused,
        },
        rules: &[
            FieldRule::Custom(&["filters", "ignore_auth_filters"], new_exemption),
            FieldRule::Check("ssl_verify"),
            FieldRule::Check("validate_scope"),
            FieldRule::Waiver("accept_id_tokens"),
            FieldRule::Waiver("skip_already_auth_requests"),
            FieldRule::Harmless(&[
                "realm",
                "timeout",
                "unauth_action",
                "recovery_page_path",
                "redirect_after_logout_*",
                "post_logout_redirect_uri",
            ]),
            FieldRule::Harmless(&["header_claims", "access_token_as_bearer", "disable_*"]),
            // A client can forge a header that the plugin no longer sets.
            FieldRule::Perhaps(&FieldRule::Enforced("header_names")),
        ],
    }),
    counting: None,
};

/// The headers with the claims of the user.
fn identity_headers(config: ConfigView<'_>) -> Vec<&str> {
    let mut headers = config.texts("header_names");
    for content in ["userinfo", "id_token"] {
        if !config.is_on(&format!("disable_{content}_header")) {
            headers.extend(config.text(&format!("{content}_header_name")));
        }
    }
    headers.push("X-Credential-Identifier");
    without_tokens(headers)
}

/// The plugin also removes the headers that it is told not to set.
fn removed_headers(config: ConfigView<'_>) -> Vec<&str> {
    let fields = ["userinfo_header_name", "id_token_header_name", "access_token_header_name"];
    identity_headers_and(fields.into_iter().filter_map(|field| config.text(field)).collect())
}

fn summary(config: ConfigView<'_>) -> String {
    let discovery = config.text("discovery").filter(|url| *url != NO_DISCOVERY);
    let provider = server_of(discovery.or(config.text("introspection_endpoint")).unwrap_or_default());
    match exemptions(config).as_slice() {
        [] => format!("token or login of {provider}"),
        patterns => format!("token or login of {provider}, except paths with {}", listed(patterns)),
    }
}

/// Returns the Lua patterns of the paths that pass without authentication.
fn exemptions(config: ConfigView<'_>) -> Vec<&str> {
    let lists = ["filters", "ignore_auth_filters"].into_iter().filter_map(|field| config.text(field));
    lists.flat_map(|list| list.split(',')).filter(|pattern| !pattern.is_empty()).collect()
}

fn matches_all_paths(pattern: &str) -> bool {
    matches!(pattern.trim_start_matches('^').trim_end_matches(".*"), "" | "/" | ".")
}

/// Whether the pattern `old` may match all paths that `new` matches.
fn may_include(old: &str, new: &str) -> bool {
    let text = old.trim_end_matches(".*");
    let is_literal = !text.contains(['%', '[', '.', '*', '+', '?', '-']);
    matches_all_paths(old) || (!matches_all_paths(new) && (new.contains(text) || !is_literal))
}

fn new_exemption(old: ConfigView<'_>, new: ConfigView<'_>) -> Option<Weakening> {
    let known = BTreeSet::from_iter(exemptions(old));
    let is_wider = |pattern: &str| !known.iter().take(COMPARED_MAX).any(|old| may_include(old, pattern));
    let added = exemptions(new).into_iter().filter(|pattern| !known.contains(pattern));
    let pattern = added.min_by_key(|pattern| !is_wider(pattern))?;
    let field = if old["filters"] == new["filters"] { "ignore_auth_filters" } else { "filters" };
    let how = format!("paths with {} pass without authentication", shown(pattern));
    Some(Weakening::certain(field, how).certain_if(is_wider(pattern)))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_new_filter_is_a_certain_loss_unless_an_old_one_may_include_it() {
        for (old, new, is_certain) in [
            ("", "^/lists", true),
            ("^/lists", "^/lists/1", false),
            ("^/lists", "/", true),
            ("^/lists.*", "^/lists/1", false),
            ("^/v%d/lists", "^/v1/lists", false),
            ("^/v%d/lists", "/", true),
            ("^/v1/lists", "/v1", true),
            ("^/lists", "^/lists,^/lists/1,^/items", true),
            ("^/lists", "^/items,.*", true),
            ("/", ".*", false),
        ] {
            let [old_config, new_config] = [old, new].map(|filters| json!({ "filters": filters }));
            let view = |config| ConfigView(serde_json::Value::as_object(config).unwrap());
            let found = new_exemption(view(&old_config), view(&new_config)).unwrap();
            assert_eq!(found.is_certain, is_certain, "from {old} to {new}");
        }
    }
}
