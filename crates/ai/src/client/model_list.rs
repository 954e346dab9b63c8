//! The list of models, which chat programs request before their first call, and its entries.

use std::borrow::Cow;

use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use percent_encoding::percent_decode;
use serde_json::{Value, json};
use tidegate_core::plugin::{Exchange, PluginResponse, Step};

use crate::client::error::{ANTHROPIC_VERSION, ClientFormat, JSON, Refusal};

/// Whether the request asks for the list or an entry, and has no body that could hold a prompt.
pub(crate) fn is_requested(exchange: &Exchange<'_>) -> bool {
    *exchange.method() == Method::GET
        && exchange.body.as_ref().is_some_and(|body| body.is_empty())
        && requested_name(exchange).is_some()
}

/// Responds with these names, or with the requested one of them, in the format of the client.
pub(crate) fn respond(names: &[&str], format: ClientFormat, exchange: &Exchange<'_>) -> Step {
    let has_version = format == ClientFormat::OpenAi && exchange.header_values(&ANTHROPIC_VERSION).next().is_some();
    let format = if has_version { ClientFormat::Anthropic } else { format };
    let entry = |id: &str| match format {
        ClientFormat::Gemini => json!({"name": format!("models/{id}")}),
        ClientFormat::Anthropic => {
            json!({"type": "model", "id": id, "display_name": id, "created_at": "1970-01-01T00:00:00Z"})
        }
        _ => json!({"object": "model", "id": id, "created": 0, "owned_by": "tidegate"}),
    };
    let list: Value = names.iter().copied().map(entry).collect();
    let document = match (&*requested_name(exchange).unwrap_or_default(), format) {
        ("", ClientFormat::Gemini) => json!({"models": list}),
        ("", ClientFormat::Anthropic) => {
            json!({"data": list, "has_more": false, "first_id": names.first(), "last_id": names.last()})
        }
        ("", _) => json!({"object": "list", "data": list}),
        (name, _) if names.contains(&name) => entry(name),
        _ => {
            let message = "the config of this route names no such model: GET …/models lists them";
            return Refusal::new(StatusCode::NOT_FOUND, message).respond(format);
        }
    };
    let headers = vec![(CONTENT_TYPE, JSON)];
    let body = document.to_string().into();
    Step::Respond(PluginResponse::Exit { status: StatusCode::OK, headers, body })
}

/// Returns what follows `/models/` in the path; empty for the list.
fn requested_name<'a>(exchange: &Exchange<'a>) -> Option<Cow<'a, str>> {
    let path = str::from_utf8(exchange.path).ok()?.trim_end_matches('/');
    let name = if path.ends_with("/models") { "" } else { path.rsplit_once("/models/")?.1 };
    Some(percent_decode(name.as_bytes()).decode_utf8_lossy())
}
