//! The list of models, which chat programs request before their first call.

use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use serde_json::{Value, json};
use tidegate_core::plugin::{Exchange, PluginResponse, Step};

use crate::ai::client::error::{ANTHROPIC_VERSION, ClientFormat, JSON};

/// Whether the request asks for the list, and has no body that could hold a prompt.
pub(crate) fn is_requested(exchange: &Exchange<'_>) -> bool {
    *exchange.method() == Method::GET
        && exchange.path.strip_suffix(b"/").unwrap_or(exchange.path).ends_with(b"/models")
        && exchange.body.as_ref().is_some_and(|body| body.is_empty())
}

/// Responds with these names in the format of the client.
pub(crate) fn respond(names: &[&str], format: ClientFormat, exchange: &Exchange<'_>) -> Step {
    let list = |entry: fn(&str) -> Value| names.iter().copied().map(entry).collect::<Value>();
    let document = match format {
        ClientFormat::Gemini => json!({"models": list(|name| json!({"name": format!("models/{name}")}))}),
        _ if format == ClientFormat::Anthropic || exchange.header_values(&ANTHROPIC_VERSION).next().is_some() => {
            json!({
                "data": list(|id| json!({"type": "model", "id": id, "display_name": id, "created_at": "1970-01-01T00:00:00Z"})),
                "has_more": false, "first_id": names.first(), "last_id": names.last(),
            })
        }
        _ => json!({
            "object": "list",
            "data": list(|id| json!({"object": "model", "id": id, "created": 0, "owned_by": "tidegate"})),
        }),
    };
    let (headers, body) = (vec![(CONTENT_TYPE, JSON)], document.to_string().into());
    Step::Respond(PluginResponse::Exit { status: StatusCode::OK, headers, body })
}
