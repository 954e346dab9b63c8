//! Turns a response of the gateway or a plugin into the end of a call, for clients of gRPC and gRPC-Web.
//!
//! Many clients ignore `grpc-status` unless the HTTP status is 200, and take a 429 for `UNAVAILABLE`. So the client
//! gets 200, unlike in Kong. Plugins, logs and metrics see the original status.

use std::borrow::Cow;

use http::header::{ACCESS_CONTROL_EXPOSE_HEADERS, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ORIGIN};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Version};
use tidegate_core::http1::request::RequestHead;
use tidegate_core::http1::response::ResponseHead;
use tidegate_plugin_kit::decode::response_text::response_text;

use crate::exchange::error_body::ErrorSource;
use crate::exchange::local_response::{LocalContent, LocalResponse};
use crate::grpc::{self, GrpcStatus};
use crate::header_names::{GRPC_MESSAGE, GRPC_STATUS};

/// A call that the service does not answer.
pub(super) struct LocalCall {
    /// The content type of a gRPC-Web request; `None` for gRPC itself.
    web_type: Option<HeaderValue>,
    /// Whether the client may be a page of another origin.
    has_origin: bool,
    /// The status that describes the failure better than the HTTP status does.
    status: Option<GrpcStatus>,
    /// The text of an error of the gateway, whose body has more than that.
    text: Option<Cow<'static, str>>,
    /// The HTTP status, `grpc-status` and `grpc-message` that the header filters of plugins got.
    unfiltered: Option<(StatusCode, [Option<HeaderValue>; 2])>,
}

/// Where the status of a call is sent.
pub(super) enum CallEnding {
    /// The head is the whole response. The caller drops the body.
    Head,
    /// The body has the messages of a plugin, and these trailers follow.
    Trailers(HeaderMap),
    /// The response stays as it is: a redirect for a browser, or the frames of gRPC-Web that a plugin has written.
    Unchanged,
}

impl LocalCall {
    /// Returns `None` unless the request is a call.
    pub(super) fn of(request: &RequestHead) -> Option<Self> {
        let headers = request.fields().has(&CONTENT_TYPE).then(|| request.header_map())?;
        let content_type = headers.get(CONTENT_TYPE)?;
        let web_type = grpc::is_web(headers).then(|| content_type.clone());
        let is_call = match web_type {
            Some(_) => request.method == Method::POST,
            None => request.version == Version::HTTP_2 && grpc::has_grpc_type(headers),
        };
        let has_origin = web_type.is_some() && headers.contains_key(ORIGIN);
        is_call.then_some(Self { web_type, has_origin, status: None, text: None, unfiltered: None })
    }

    /// Takes what the rendered form of a response lacks. As in Kong, a client of gRPC itself gets only the name of the
    /// status for an error of `kong.response.error`.
    pub(super) fn answered_by(self, local: &LocalResponse) -> Self {
        let text = match &local.content {
            LocalContent::Message(ErrorSource::Gateway, _) if self.web_type.is_none() => Some("".into()),
            LocalContent::Message(_, text) | LocalContent::Plain(text) => Some(text.clone()),
            LocalContent::Bytes(_) | LocalContent::Stream(_) => None,
        };
        Self { status: local.grpc_status, text, ..self }
    }

    /// Adds the status before the header filters run, so that they can read and change it. Returns whether the body
    /// must be dropped.
    pub(super) fn begin(&mut self, head: &mut ResponseHead, body: &[u8]) -> bool {
        if !self.ends_in_head(head, body) {
            return false;
        }
        let status = head.status;
        let headers = head.header_map();
        let text = self.text.as_deref().map_or_else(|| text_of(headers, body), grpc::message_value);
        self.complete(headers, self.status.unwrap_or(GrpcStatus::for_http(status)), text);
        self.unfiltered = Some((status, [&GRPC_STATUS, &GRPC_MESSAGE].map(|name| headers.get(&name.header).cloned())));
        true
    }

    /// Completes the head after the header filters, which may have changed the status or replaced the body.
    pub(super) fn finish(self, head: &mut ResponseHead, body: &[u8]) -> CallEnding {
        let status = head.status;
        // A filter that sets a status of success does not make a refused call succeed.
        if let Some((_, values)) = self.unfiltered.as_ref().filter(|(old, _)| *old != status && !status.is_success()) {
            for (name, old) in [&GRPC_STATUS, &GRPC_MESSAGE].into_iter().zip(values) {
                if head.header_map().get(&name.header) == old.as_ref() {
                    head.header_map().remove(&name.header);
                }
            }
        }
        let ends_in_head = self.ends_in_head(head, body);
        if !ends_in_head && self.web_type.is_some() {
            return CallEnding::Unchanged;
        }
        head.status = StatusCode::OK;
        head.reason.clear();
        let headers = head.header_map();
        if !ends_in_head {
            let mut trailers = GrpcStatus::OK.fields("OK");
            headers.remove(&GRPC_STATUS.header);
            trailers.extend(headers.remove(&GRPC_MESSAGE.header).map(|text| (GRPC_MESSAGE.header.clone(), text)));
            return CallEnding::Trailers(trailers);
        }
        if let Some(text) = text_of(headers, body) {
            headers.insert(&GRPC_MESSAGE.header, text);
        }
        self.complete(headers, GrpcStatus::for_http(status), None);
        // A page that cannot read the status takes the response for an empty stream.
        if self.has_origin {
            headers.append(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("grpc-status,grpc-message"));
        }
        CallEnding::Head
    }

    fn ends_in_head(&self, head: &mut ResponseHead, body: &[u8]) -> bool {
        let status = head.status;
        let headers = head.header_map();
        let has_failed = GrpcStatus::of(headers).is_some_and(|stated| stated != GrpcStatus::OK);
        match self.web_type {
            Some(_) => has_failed || status.as_u16() >= 400,
            None => has_failed || !status.is_success() || body.is_empty() || !grpc::is_native(headers),
        }
    }

    /// Makes `headers` those of a response without a body. The status and the message that a plugin has set remain,
    /// unless they report a failure as a success.
    fn complete(&self, headers: &mut HeaderMap, derived: GrpcStatus, text: Option<HeaderValue>) {
        let status = GrpcStatus::of(headers).filter(|stated| *stated != GrpcStatus::OK).unwrap_or(derived);
        headers.insert(&GRPC_STATUS.header, status.value());
        headers.entry(&GRPC_MESSAGE.header).or_insert(text.unwrap_or(HeaderValue::from_static(status.name())));
        headers.insert(CONTENT_TYPE, self.web_type.clone().unwrap_or(HeaderValue::from_static("application/grpc")));
        headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        headers.remove(CONTENT_ENCODING);
    }
}

/// Returns the `grpc-message` for a body.
fn text_of(headers: &HeaderMap, body: &[u8]) -> Option<HeaderValue> {
    grpc::message_value(&response_text(headers, body)?)
}
