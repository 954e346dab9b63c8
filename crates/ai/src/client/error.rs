//! Errors in the format that a client's library reads.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::responders::RefusedBy;
use tidegate_core::plugin::limit_headers::state::LimitRefusal;
use tidegate_core::plugin::limit_reports::report_refusal;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};
use uuid::Uuid;

use crate::chat::event::ModelError;

pub(crate) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(crate) static ANTHROPIC_VERSION: HeaderName = HeaderName::from_static("anthropic-version");

/// The option `llm_format`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ClientFormat {
    #[default]
    OpenAi,
    Anthropic,
    Gemini,
    Bedrock,
}

/// A response of the gateway in place of an answer.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub status: StatusCode,
    pub message: String,
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Set if a budget refuses the call. It is reported only with the response, because another target may take the call.
    pub limit: Option<Box<LimitRefusal>>,
    /// The id of the plugin entity whose budget refuses the call.
    pub budget: Option<Uuid>,
}

impl ClientFormat {
    /// Returns this format, or Anthropic's if the request has the path and the header that its libraries send. All plugins
    /// must agree on the result: otherwise the decorator's system prompt would be in a member that the model never gets.
    pub(crate) fn or_detected(self, exchange: &Exchange<'_>) -> Self {
        let has_path = || exchange.path.strip_suffix(b"/count_tokens").unwrap_or(exchange.path).ends_with(b"/messages");
        if self == Self::OpenAi && exchange.request.header_map().contains_key(&ANTHROPIC_VERSION) && has_path() {
            Self::Anthropic
        } else {
            self
        }
    }

    pub(crate) fn error(self, status: StatusCode, ModelError { message, kind }: &ModelError) -> Value {
        let (anthropic, google) = match status.as_u16() {
            401 => ("authentication_error", "UNAUTHENTICATED"),
            403 => ("permission_error", "PERMISSION_DENIED"),
            404 => ("not_found_error", "NOT_FOUND"),
            413 => ("request_too_large", "INVALID_ARGUMENT"),
            429 => ("rate_limit_error", "RESOURCE_EXHAUSTED"),
            503 | 529 => ("overloaded_error", "UNAVAILABLE"),
            504 => ("timeout_error", "DEADLINE_EXCEEDED"),
            500.. => ("api_error", "INTERNAL"),
            _ => ("invalid_request_error", "INVALID_ARGUMENT"),
        };
        match self {
            Self::OpenAi => {
                let kind = kind.as_deref().unwrap_or(anthropic);
                json!({"error": {"message": message, "type": kind, "param": null, "code": null}})
            }
            Self::Anthropic => json!({"type": "error", "error": {"type": anthropic, "message": message}}),
            Self::Gemini => json!({"error": {"code": status.as_u16(), "message": message, "status": google}}),
            Self::Bedrock => json!({"message": message}),
        }
    }
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self { status, message: message.into(), headers: Vec::new(), limit: None, budget: None }
    }

    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    /// Returns the refusal for a fault that the operator has to mend, and logs the reason.
    pub(crate) fn internal(reason: &str) -> Self {
        log_throttled!(error, by: reason, reason, "cannot call the LLM: responding with status 500");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "LLM request failed before proxying")
    }

    /// As `respond`, for a refusal that may be that of a budget. Such a refusal is recorded under the budget's plugin.
    pub(crate) fn respond_to_call(self, format: ClientFormat, exchange: &mut Exchange<'_>) -> Step {
        if let Some(limit) = &self.limit {
            report_refusal(exchange, **limit);
        }
        if let Some(budget) = self.budget {
            exchange.extensions.insert(RefusedBy(budget));
        }
        self.respond(format)
    }

    pub(crate) fn respond(mut self, format: ClientFormat) -> Step {
        let mut document = format.error(self.status, &ModelError::new(&*self.message));
        if self.limit.is_some() {
            // Refusals of limits also have the member that Kong's have.
            document["message"] = self.message.into();
        }
        self.headers.push((CONTENT_TYPE, JSON));
        let body = Bytes::from(document.to_string());
        Step::Respond(PluginResponse::Exit { status: self.status, headers: self.headers, body })
    }
}

impl From<String> for Refusal {
    fn from(message: String) -> Self {
        Self::bad_request(message)
    }
}
