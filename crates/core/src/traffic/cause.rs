//! Why a request got its response: who answered, for which reason, and what each try met.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

/// Maximum length in bytes of a plugin's response body in which a message is searched.
const BODY_BYTES_MAX: usize = 4 << 10;
/// Where the JSON errors of plugins have their message. `exp` and `nbf` are those of `jwt`.
const MESSAGE_POINTERS: [&str; 6] = ["/message", "/error_description", "/error/message", "/error", "/exp", "/nbf"];

/// The beginning of the reason of a response that broke off.
pub const INCOMPLETE: &str = "response body is incomplete";

/// How a request came in, and why it got its response.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RequestCause {
    /// `http` or `https`, or the protocol of a stream.
    pub scheme: String,
    /// The port that routes are matched against: that of the `Host` header, else that of the listener.
    pub port: u16,
    pub answered_by: Responder,
    /// Name of the plugin that answered.
    pub plugin: Option<String>,
    /// Id of its entity.
    pub plugin_id: Option<Uuid>,
    /// The reason as in the error log, or the message of a plugin.
    pub reason: Option<String>,
    /// The last tries, in their order.
    pub tries: Vec<ShownTry>,
}

/// Who has determined the status of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Responder {
    Service,
    Gateway,
    Plugin,
    /// The connection was closed before there was a response.
    Nobody,
}

/// One try to reach a target.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ShownTry {
    pub address: SocketAddr,
    /// `None`: the target sent no response, or the try is that of a stream.
    pub status: Option<u16>,
    /// What the try met, in words.
    pub outcome: String,
    /// From the selection of the target until the head of its response, or until the failure.
    pub duration_ms: f64,
}

impl RequestCause {
    /// Whether the response broke off. The events between nodes have no member for that.
    pub fn is_incomplete(&self) -> bool {
        self.reason.as_ref().is_some_and(|reason| reason.starts_with(INCOMPLETE))
    }

    /// Replaces the reason if there is one, and keeps `is_incomplete`.
    pub fn replace_reason(&mut self, text: &str) {
        let text = if self.is_incomplete() { format!("{INCOMPLETE}: {text}") } else { text.to_owned() };
        self.reason = self.reason.is_some().then_some(text);
    }
}

/// Returns the message in the body of an error that a plugin has made. Nothing else of a body is shown, because it may
/// repeat the request.
pub fn message_in(body: &[u8]) -> Option<String> {
    let document: Value = (body.len() <= BODY_BYTES_MAX).then(|| serde_json::from_slice(body).ok())??;
    MESSAGE_POINTERS.iter().find_map(|pointer| document.pointer(pointer)?.as_str()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_message_of_a_body_is_shown() {
        let long = format!(r#"{{"message":"{}"}}"#, "x".repeat(BODY_BYTES_MAX));
        for (body, expected) in [
            (r#"{"request":{"headers":{"apikey":"k"}},"message":"closed"}"#, Some("closed")),
            (r#"{"error":"invalid_token","error_description":"it has expired"}"#, Some("it has expired")),
            (r#"{"error":{"message":"no budget"}}"#, Some("no budget")),
            (r#"{"exp":"token expired"}"#, Some("token expired")),
            (r#"{"token":"t"}"#, None),
            ("text", None),
            (&long, None),
        ] {
            assert_eq!(message_in(body.as_bytes()).as_deref(), expected, "{body}");
        }
    }
}
