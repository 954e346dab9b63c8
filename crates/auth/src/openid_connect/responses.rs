//! The plugin's own responses, and the headers that it adds to any response.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{CACHE_CONTROL, LOCATION, RETRY_AFTER, SET_COOKIE, WWW_AUTHENTICATE};
use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::json;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::log_throttled;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};

use crate::authentication::{challenge, json_response};
use crate::openid_connect::config::{EngineConfig, of_client};
use crate::openid_connect::failure::AuthFailure;

/// The options for the responses to requests that are not admitted.
pub(crate) struct RefusalOptions {
    challenge: HeaderValue,
    exposes_error_code: bool,
    displays_errors: bool,
    unauthorized: Refusal,
    forbidden: Refusal,
    unexpected_uris: Vec<String>,
}

struct Refusal {
    message: String,
    /// By client; empty: the response is an error.
    redirect_uris: Vec<String>,
    ends_session: bool,
}

/// Headers to add to the response. They are kept in `Exchange::extensions` until the response exists.
#[derive(Default)]
struct AddedResponseHeaders(Vec<(SpelledName, HeaderValue)>);

impl RefusalOptions {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        let refusal = |name: &str| Refusal {
            message: config.text(&format!("{name}_error_message")).unwrap_or_default(),
            redirect_uris: config.texts(&format!("{name}_redirect_uri")),
            ends_session: config.flag(&format!("{name}_destroy_session")),
        };
        let host = HttpUrl::parse(config.issuer(), true).ok().map(|url| url.remote.host.to_string());
        Ok(Self {
            challenge: challenge("Bearer", Some(config.text("realm").or(host).as_deref().unwrap_or("kong")))?,
            exposes_error_code: config.flag("expose_error_code"),
            displays_errors: config.flag("display_errors"),
            unauthorized: refusal("unauthorized"),
            forbidden: refusal("forbidden"),
            unexpected_uris: config.texts("unexpected_redirect_uri"),
        })
    }

    /// Whether this failure deletes the cookie of the session.
    pub(crate) fn ends_session(&self, failure: &AuthFailure) -> bool {
        match failure {
            AuthFailure::NoCredentials | AuthFailure::Invalid(_) => self.unauthorized.ends_session,
            AuthFailure::Forbidden(_) | AuthFailure::OtherAudience(_) => self.forbidden.ends_session,
            AuthFailure::Ambiguous(_) | AuthFailure::Provider(_) | AuthFailure::Busy | AuthFailure::SessionAway => {
                false
            }
        }
    }

    pub(crate) fn step(&self, failure: AuthFailure, client: usize) -> Step {
        let (status, refusal, code, reason) = match failure {
            AuthFailure::NoCredentials => (StatusCode::UNAUTHORIZED, &self.unauthorized, None, "no credentials".into()),
            AuthFailure::Invalid(reason) => {
                (StatusCode::UNAUTHORIZED, &self.unauthorized, Some("invalid_token"), reason)
            }
            AuthFailure::Forbidden(reason) => {
                (StatusCode::FORBIDDEN, &self.forbidden, Some("insufficient_scope"), reason)
            }
            AuthFailure::OtherAudience(reason) => {
                (StatusCode::FORBIDDEN, &self.forbidden, Some("invalid_token"), reason)
            }
            AuthFailure::Ambiguous(reason) => {
                log_throttled!(info, by: reason, "openid-connect: request refused: {reason}");
                return self.response(StatusCode::BAD_REQUEST, Some("invalid_request"), reason);
            }
            AuthFailure::Provider(reason) => return self.unexpected(&reason, client),
            AuthFailure::Busy => return unavailable("Too many requests wait for the identity provider"),
            AuthFailure::SessionAway => return unavailable("The node that has the session does not answer"),
        };
        log_throttled!(info, by: reason, "openid-connect: request refused: {reason}");
        if let Some(uri) = of_client(&refusal.redirect_uris, client) {
            return redirect(uri);
        }
        let message =
            if self.displays_errors { format!("{} ({reason})", refusal.message) } else { refusal.message.clone() };
        self.response(status, code, &message)
    }

    fn response(&self, status: StatusCode, code: Option<&str>, message: &str) -> Step {
        let code = code.filter(|_| self.exposes_error_code);
        let with_code = code.map(|code| [self.challenge.as_bytes(), b", error=\"", code.as_bytes(), b"\""].concat());
        let challenge = with_code.and_then(|text| text.try_into().ok()).unwrap_or_else(|| self.challenge.clone());
        Step::Respond(json_response(status, vec![(WWW_AUTHENTICATE, challenge)], &json!({ "message": message })))
    }

    fn unexpected(&self, reason: &str, client: usize) -> Step {
        let Some(uri) = of_client(&self.unexpected_uris, client) else {
            return Step::Fail(format!("openid-connect: {reason}").into());
        };
        log_throttled!(error, by: reason, "openid-connect: {reason}");
        redirect(uri)
    }
}

fn unavailable(message: &'static str) -> Step {
    Step::Respond(PluginResponse::Error {
        status: StatusCode::SERVICE_UNAVAILABLE,
        message: Cow::Borrowed(message),
        headers: vec![(RETRY_AFTER, HeaderValue::from_static("1"))],
    })
}

/// Returns the header that keeps a response with tokens or cookies out of caches.
pub(crate) fn no_store() -> (HeaderName, HeaderValue) {
    (CACHE_CONTROL, HeaderValue::from_static("no-store"))
}

pub(crate) fn redirect(url: &str) -> Step {
    let Ok(mut location) = HeaderValue::from_bytes(url.as_bytes()) else {
        return Step::Fail("openid-connect: the address of a redirect has control characters".into());
    };
    // The arguments can be tokens.
    location.set_sensitive(url.contains(['?', '#']));
    let headers = vec![(LOCATION, location), no_store()];
    Step::Respond(PluginResponse::Exit { status: StatusCode::FOUND, headers, body: Bytes::new() })
}

/// Adds a header to the response, whether the upstream or a plugin makes it.
pub(crate) fn add_response_header(exchange: &mut Exchange<'_>, name: SpelledName, value: HeaderValue) {
    match exchange.extensions.find_mut::<AddedResponseHeaders>() {
        Some(added) => added.0.push((name, value)),
        None => exchange.extensions.insert(AddedResponseHeaders(vec![(name, value)])),
    }
}

/// Writes the headers of `add_response_header`. Each replaces those of its name, except cookies.
pub(crate) fn write_response_headers(exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    for (name, value) in exchange.extensions.remove::<AddedResponseHeaders>().unwrap_or_default().0 {
        if name == SET_COOKIE {
            head.append_header(&name, value);
        } else {
            head.set_header(&name, value);
        }
    }
}
