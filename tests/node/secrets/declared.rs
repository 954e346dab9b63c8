//! Documents with a marker in each field that the declarations of plugins and kinds make a secret.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tidegate::entity::declare::{Auto, Field, FieldType};

/// Part of every secret. The rest of a secret names its field.
pub const MARKER: &str = "hunter2marker";

/// Fields that accept a reference to a vault or are generated, and yet hold no secret. All other such fields do.
const PUBLIC_FIELDS: &[&str] = &[
    "auth_provider",
    "aws_cache_name",
    "aws_region",
    "cert",
    "cert_alt",
    "client_id",
    "discovery",
    "extra_jwks_uris",
    "header_name",
    "host",
    "introspection_endpoint",
    "ip",
    "issuer",
    "issuers_allowed",
    "login_redirect_uri",
    "logout_redirect_uri",
    "param_name",
    "port",
    "public_key",
    "scopes",
    "sentinel_username",
    "server_name",
    "username",
];

/// Fields that hold a secret, although their declarations have no attribute for that.
const SECRET_FIELDS: &[&str] = &["data", "password", "refresh_token", "session_id"];

pub fn secret(name: &str) -> String {
    format!("{MARKER}-{name}")
}

/// Whether a field or one of its parts is a secret.
pub fn has_secret(field: &Field) -> bool {
    marked(field, field.name, &Value::Null, &|_| Value::Null).is_some()
}

/// Returns `base` with a value from `text` in each secret field. `text` gets the name of the field.
pub fn with_secrets(fields: &[Field], base: &Value, text: &dyn Fn(&str) -> Value) -> Value {
    let mut doc = base.clone();
    for field in fields {
        if let Some(value) = marked(field, field.name, &base[field.name], text) {
            doc[field.name] = value;
        }
    }
    doc
}

/// Returns the value of a field with secrets; `None` if it has none. `name`: that of the field, or of its list or map.
fn marked(field: &Field, name: &str, base: &Value, text: &dyn Fn(&str) -> Value) -> Option<Value> {
    let element = |element: &Field, base: &Value| {
        marked(&Field { encrypted: field.encrypted || element.encrypted, ..*element }, name, base, text)
    };
    match field.field_type {
        FieldType::String => {
            let may_be_secret = field.referenceable || field.auto == Some(Auto::Secret);
            let is_secret =
                field.encrypted || SECRET_FIELDS.contains(&name) || (may_be_secret && !PUBLIC_FIELDS.contains(&name));
            is_secret.then(|| text(name))
        }
        FieldType::Record(record) => {
            record.fields.iter().any(has_secret).then(|| with_secrets(record.fields, base, text))
        }
        FieldType::Array(inner) | FieldType::Set(inner) => Some(json!([element(inner, &base[0])?])),
        FieldType::Map { values, .. } => Some(json!({"X-Token": element(values, &Value::Null)?})),
        _ => None,
    }
}

/// Returns a secret that is valid in the field `name` of a plugin.
pub fn plugin_secret(plugin: &str, name: &str, server: SocketAddr) -> String {
    let text = secret(name);
    match name {
        "account_email" => format!("{text}@a.test"),
        "aws_assume_role_arn" => format!("arn:aws:iam::123456789012:role/{text}"),
        "headers" if plugin == "request-transformer-advanced" => format!("x-internal:{text}"),
        // The documents of log plugins show the arguments as transformers left them, except for names such as this.
        "body" | "querystring" => format!("access_token:{text}"),
        // The length makes it base64.
        "eab_hmac_key" => format!("{text}AA"),
        "secret" if plugin == "quota" => format!("whsec_{MARKER}Key"),
        "http_endpoint" | "logs_endpoint" | "traces_endpoint" | "url" => {
            format!("http://user:{text}@{server}/{text}-path?token={text}-query")
        }
        _ => text,
    }
}

/// Returns the config of a plugin without its secrets. It calls no other server than `server`. `None`: the plugin is
/// not known here, so it might call the server of a provider.
pub fn plugin_config(plugin: &str, server: SocketAddr) -> Option<Value> {
    let (url, host, port) = (format!("http://{server}"), server.ip(), server.port());
    let model = json!({
        "route_type": "llm/v1/chat",
        "model": {"provider": "openai", "name": "m", "options": {"upstream_url": url}},
        "auth": {"header_name": "Authorization", "param_name": "key", "param_location": "query"},
        "logging": {"log_statistics": true, "log_payloads": true},
    });
    let queue = json!({"max_retry_time": 0, "max_coalescing_delay": 0});
    Some(match plugin {
        "acme" => json!({"api_uri": url, "tos_accepted": true, "domains": ["a.test"], "cert_type": "ecc"}),
        "ai-proxy" => model,
        "ai-proxy-advanced" => json!({"targets": [model]}),
        "ai-rate-limiting-advanced" => json!({"policies": [{"limits": [{"limit": 5, "window_size": 60}]}]}),
        "ai-request-transformer" | "ai-response-transformer" => json!({"prompt": "p", "llm": model}),
        "aws-lambda" => json!({
            "host": host, "port": port, "disable_https": true, "aws_sts_endpoint_url": url,
            "aws_region": "us-east-1", "function_name": "f",
        }),
        // Its port is fixed, so it gets no requests.
        "azure-functions" => json!({"appname": "127.0", "hostdomain": "0.1", "functionname": "f"}),
        "http-log" | "opentelemetry" => json!({"queue": queue}),
        "loggly" => json!({"host": host, "port": port}),
        "oauth2" => json!({"enable_password_grant": true, "accept_http_if_already_terminated": true}),
        "oidc" => json!({
            "client_id": "c", "discovery": format!("{url}/.well-known/openid-configuration"),
            "introspection_endpoint": format!("{url}/introspect"), "bearer_only": "yes",
        }),
        "openid-connect" => json!({"issuer": url, "introspection_headers_names": ["X-Token"]}),
        "quota" => json!({"limits": [{"limit": 1, "period": "year"}]}),
        "rate-limiting" => json!({"hour": 1, "limit_by": "header", "header_name": "apikey"}),
        "rate-limiting-advanced" | "service-protection" => json!({"limit": [1], "window_size": [3600]}),
        "response-ratelimiting" => json!({"limits": {"a": {"hour": 1}}}),
        "request-transformer-advanced" => {
            json!({"remove": {"headers": ["authorization"], "querystring": ["access_token"]}})
        }
        "session" | "standard-webhooks" => json!({}),
        _ => return None,
    })
}

/// Returns an entity of a kind without its secrets. The consumer `ann` and the OAuth 2 client `client` have the id
/// `owner`. `None`: the kind is not known here.
pub fn entity(kind: &str, owner: &str) -> Option<Value> {
    let owner = json!({"id": owner});
    Some(match kind {
        "basicauth_credentials" | "hmacauth_credentials" => json!({"consumer": owner, "username": "ann"}),
        "certificates" | "sessions" => json!({}),
        "jwt_secrets" | "keyauth_credentials" => json!({"consumer": owner}),
        "keys" => json!({"kid": "k"}),
        "oauth2_credentials" => json!({"id": owner["id"], "consumer": owner, "name": "a", "client_id": "client"}),
        "oauth2_tokens" => json!({"credential": owner, "expires_in": 0}),
        _ => return None,
    })
}
