//! Warns about valid configs of `openid-connect` and `oidc` that cannot work as their author expects.

use tidegate_entity::Doc;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::provider::issuers::TrustedIssuers;

const ENDLESS_LOGIN: &str = "login_action is redirect and a login begins no session, so each login leads to the next: \
                             add session to auth_methods, and remove authorization_code from disable_session";

const UNCHECKED_AUDIENCES: &str = "bearer_jwt_auth_allowed_auds does not restrict the tokens that introspection_endpoint \
                                   confirms: to admit only signed tokens for these audiences, set use_jwks to yes";

#[derive(Debug)]
pub struct OpenidReview;

impl ConfigReview for OpenidReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        if plugin == "oidc" {
            return unchecked_audiences(config).into_iter().chain(missing_tenants(config, "discovery")).collect();
        }
        if plugin != "openid-connect" {
            return Vec::new();
        }
        let tenants = missing_tenants(config, "issuer");
        let config = EngineConfig::new(config.clone());
        let headers = ["upstream_headers", "downstream_headers"].map(|option| unpaired_headers(&config, option));
        [tenants, missing_client(&config), endless_login(&config), replaced_timeout(&config)]
            .into_iter()
            .chain(headers)
            .flatten()
            .collect()
    }
}

/// `address` is the option with the address of the provider.
fn missing_tenants(config: &Doc, address: &str) -> Option<String> {
    let options = [("issuer", address), ("issuers_allowed", "issuers_allowed")];
    let members = options.map(|(name, option)| (name.to_owned(), value_at(config, option).clone()));
    TrustedIssuers::new(&EngineConfig::new(Doc::from_iter(members))).missing_tenants(None).map(str::to_owned)
}

fn missing_client(config: &EngineConfig) -> Option<String> {
    // Only the default can have `kong_oauth2`, and it means the methods that can run.
    if !config.texts("client_id").is_empty() || lists(config, "auth_methods", "kong_oauth2") {
        return None;
    }
    let needs_client = |method: &String| match method.as_str() {
        "authorization_code" | "password" | "refresh_token" => true,
        "introspection" => config.text("introspection_endpoint").is_none(),
        _ => false,
    };
    let method = config.texts("auth_methods").into_iter().find(needs_client)?;
    Some(format!("the method {method} admits nobody without a client: set client_id and client_secret"))
}

fn endless_login(config: &EngineConfig) -> Option<String> {
    let is_in = |option| lists(config, option, "authorization_code");
    let returns_to_page = config.value("login_action") == "redirect" && config.texts("login_redirect_uri").is_empty();
    let has_session = lists(config, "auth_methods", "session") && !is_in("disable_session");
    (is_in("auth_methods") && is_in("login_methods") && returns_to_page && !has_session)
        .then(|| ENDLESS_LOGIN.to_owned())
}

/// Warns about a timeout that differs from its default, and that `session_remember` turns off.
fn replaced_timeout(config: &EngineConfig) -> Option<String> {
    let defaults = EngineConfig::new(Doc::new());
    let is_changed =
        |option: &&str| config.limit_s(option).is_some_and(|limit_s| Some(limit_s) != defaults.limit_s(option));
    let options = ["session_idling_timeout", "session_rolling_timeout", "session_absolute_timeout"];
    let option = options.into_iter().find(is_changed).filter(|_| config.flag("session_remember"))?;
    Some(format!(
        "{option} has no effect with session_remember: set session_remember_rolling_timeout and \
         session_remember_absolute_timeout"
    ))
}

fn unchecked_audiences(config: &Doc) -> Option<String> {
    let has_list = value_at(config, "bearer_jwt_auth_allowed_auds").as_array().is_some_and(|list| !list.is_empty());
    let introspects = !value_at(config, "introspection_endpoint").is_null() && value_at(config, "use_jwks") != "yes";
    (has_list && introspects).then(|| UNCHECKED_AUDIENCES.to_owned())
}

fn unpaired_headers(config: &EngineConfig, option: &str) -> Option<String> {
    let [names, claims] = ["names", "claims"].map(|list| config.texts(&format!("{option}_{list}")).len());
    (names != claims).then(|| {
        format!("{option}_names and {option}_claims have {names} and {claims} elements: give each header one claim")
    })
}

fn lists(config: &EngineConfig, option: &str, method: &str) -> bool {
    config.texts(option).iter().any(|listed| listed == method)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn configs_that_cannot_work_get_a_warning() {
        let login = |methods: &[&str]| json!({"client_id": ["a"], "login_action": "redirect", "auth_methods": methods});
        for (config, expected) in [
            (json!({}), None),
            (json!({"auth_methods": ["bearer", "client_credentials"]}), None),
            (json!({"auth_methods": ["bearer", "introspection"]}), Some("the method introspection admits nobody")),
            (json!({"auth_methods": ["introspection"], "introspection_endpoint": "https://id.test/i"}), None),
            (json!({"auth_methods": ["session", "authorization_code"]}), Some("the method authorization_code")),
            (login(&["authorization_code", "session"]), None),
            (login(&["authorization_code"]), Some("each login leads to the next")),
            (json!({"upstream_headers_names": ["a"], "upstream_headers_claims": ["a", "b"]}), Some("have 1 and 2")),
            (json!({"session_remember": true}), None),
            (json!({"session_idling_timeout": 60}), None),
            (
                json!({"session_remember": true, "session_idling_timeout": 60}),
                Some("session_idling_timeout has no effect"),
            ),
        ] {
            let warnings = OpenidReview.warnings("openid-connect", config.as_object().unwrap());
            assert_eq!(warnings.len(), usize::from(expected.is_some()), "{config}: {warnings:?}");
            assert!(expected.is_none_or(|part| warnings[0].contains(part)), "{warnings:?}");
        }
    }

    #[test]
    fn audiences_that_introspection_passes_by_get_a_warning() {
        for (uses_keys, count) in [("no", 1), ("yes", 0)] {
            let config = json!({"bearer_jwt_auth_allowed_auds": ["a"], "introspection_endpoint": "https://id.test/i", "use_jwks": uses_keys});
            assert_eq!(OpenidReview.warnings("oidc", config.as_object().unwrap()).len(), count);
        }
    }
}
