//! The values in Kong's schema that tidegate cannot follow. They are refused, because most of them restrict access.

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declare::Violation;
use tidegate_entity::declare::rules::value_at;

use crate::openid_connect::schema::fields::ALL_METHODS;

/// The path of a field in the entity, whether a value that is not null is refused, and what tidegate lacks.
type Unsupported = (&'static str, fn(&Value) -> bool, &'static str);

const CLIENT_AUTH: &str = "other methods than client_secret_basic, client_secret_post and none; use one of these";
const POSSESSION: &str = "proofs of possession; set off";
const HEADER: &str = "this header; remove the field";
const JWT_RESPONSES: &str = "signed responses; set application/json";

const UNSUPPORTED: &[Unsupported] = &[
    ("config.auth_methods", names_kong_oauth2, "the method kong_oauth2; use the plugin oauth2 beside this one"),
    ("config.client_auth", |list| list.as_array().into_iter().flatten().any(is_other_client_auth), CLIENT_AUTH),
    ("config.token_endpoint_auth_method", is_other_client_auth, CLIENT_AUTH),
    ("config.introspection_endpoint_auth_method", is_other_client_auth, CLIENT_AUTH),
    ("config.revocation_endpoint_auth_method", is_other_client_auth, CLIENT_AUTH),
    ("config.tls_client_auth_cert_id", is_set, "client certificates for the provider; remove the field"),
    ("config.proof_of_possession_dpop", |value| value != "off", POSSESSION),
    ("config.proof_of_possession_mtls", |value| value != "off", POSSESSION),
    ("config.proof_of_possession_mtls_from_header", is_set, "proofs of possession; remove the field"),
    ("config.principals", |record| record["enabled"] == true, "Kong Identity; set enabled to false"),
    ("config.token_exchange", is_set, "the exchange of tokens; remove the field"),
    ("config.token_exchange_endpoint", is_set, "the exchange of tokens; remove the field"),
    ("config.require_pushed_authorization_requests", is_set, "pushed authorization requests; set false"),
    ("config.require_signed_request_object", is_set, "signed request objects; set false"),
    ("config.resolve_distributed_claims", is_set, "distributed claims; set false"),
    ("config.response_mode", |mode| mode != "query" && mode != "form_post", "this mode; set query or form_post"),
    ("config.response_type", |list| is_set(list) && *list != json!(["code"]), "other types than code; set [\"code\"]"),
    ("config.introspection_accept", |value| value != "application/json", JWT_RESPONSES),
    ("config.userinfo_accept", |value| value != "application/json", JWT_RESPONSES),
    ("config.jwt_session_cookie", is_set, "the comparison of a claim with a cookie; remove the field"),
    ("config.id_token_param_name", is_set, "ID tokens from clients; remove the field"),
    ("config.session_enforce_same_subject", is_set, "several audiences in one cookie; set false"),
    ("config.token_headers_replay", is_set, "the replay of the provider's headers; remove the field"),
    ("config.upstream_access_token_jwk_header", is_set, HEADER),
    ("config.upstream_id_token_jwk_header", is_set, HEADER),
    ("config.upstream_introspection_jwt_header", is_set, HEADER),
    ("config.upstream_user_info_jwt_header", is_set, HEADER),
    ("config.downstream_access_token_jwk_header", is_set, HEADER),
    ("config.downstream_id_token_jwk_header", is_set, HEADER),
    ("config.downstream_introspection_jwt_header", is_set, HEADER),
    ("config.downstream_user_info_jwt_header", is_set, HEADER),
];

/// Returns the paths of the fields that are refused in a config, each with the reason.
pub(crate) fn find(config: &Doc) -> impl Iterator<Item = (&'static str, String)> {
    let refused = UNSUPPORTED.iter().filter(|(path, is_refused, _)| {
        let value = value_at(config, path.trim_start_matches("config."));
        !value.is_null() && is_refused(value)
    });
    refused.map(|(path, _, lack)| (*path, format!("tidegate does not support {lack}")))
}

/// The rule for an entity. One that is disabled may have any value, so that a configuration of Kong can be imported whole.
pub(crate) fn violations(entity: &Doc) -> Vec<Violation> {
    let config = value_at(entity, "config").as_object().filter(|_| value_at(entity, "enabled") != false);
    config.into_iter().flat_map(find).map(|(path, reason)| Violation::Field(path, reason)).collect()
}

fn is_set(value: &Value) -> bool {
    value != false && value.as_array().is_none_or(|list| !list.is_empty())
}

fn is_other_client_auth(method: &Value) -> bool {
    !matches!(method.as_str(), Some("client_secret_basic" | "client_secret_post" | "none"))
}

/// The default names all methods, and means those that exist.
fn names_kong_oauth2(list: &Value) -> bool {
    let has = |method: &&str| list.as_array().is_some_and(|list| list.iter().any(|element| element == method));
    has(&"kong_oauth2") && !ALL_METHODS.iter().all(has)
}
