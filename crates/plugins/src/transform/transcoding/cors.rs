//! The CORS headers of both plugins.
//!
//! They are Kong's, extended by what a page of another origin needs for metadata and errors: the method and the headers
//! that it requests, and access to the headers of the response.

use bytes::Bytes;
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_EXPOSE_HEADERS,
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, CONTENT_TYPE, ORIGIN,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use tidegate_core::http1::header_name::{StaticHeaderName, header_name};
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{Exchange, PluginResponse, Step};

pub(crate) static ALLOW_ORIGIN: StaticHeaderName = header_name!("access-control-allow-origin");

/// The response of a plugin to `OPTIONS`.
pub(crate) struct Preflight {
    pub(crate) content_type: &'static str,
    pub(crate) methods: &'static str,
    /// The methods that are allowed if the request names them.
    pub(crate) methods_on_request: &'static [&'static str],
    pub(crate) headers: &'static str,
}

impl Preflight {
    pub(crate) fn respond(&self, exchange: &Exchange<'_>) -> Step {
        let requested = |name: HeaderName| {
            let values =
                exchange.request.header_map().get_all(name).into_iter().filter_map(|value| value.to_str().ok());
            values.flat_map(|value| value.split(',')).map(str::trim)
        };
        let methods =
            requested(ACCESS_CONTROL_REQUEST_METHOD).filter(|method| self.methods_on_request.contains(method));
        let headers = [
            (CONTENT_TYPE, Some(HeaderValue::from_static(self.content_type))),
            (ACCESS_CONTROL_ALLOW_METHODS, extended(self.methods, methods)),
            (ACCESS_CONTROL_ALLOW_HEADERS, extended(self.headers, requested(ACCESS_CONTROL_REQUEST_HEADERS))),
        ];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        Step::Respond(PluginResponse::Exit { status: StatusCode::OK, headers, body: Bytes::from_static(b"OK") })
    }
}

/// Lets the page read the status of the call and the metadata in `headers`. If the plugin `cors` or the service has
/// listed the readable headers, only the status is added.
pub(crate) fn expose_headers(exchange: &Exchange<'_>, headers: &mut HeaderMap) {
    if !exchange.request.header_map().contains_key(ORIGIN) {
        return;
    }
    let is_listed = headers.contains_key(ACCESS_CONTROL_EXPOSE_HEADERS);
    let is_metadata = |name: &&str| !is_listed && !name.starts_with("access-control-") && *name != "set-cookie";
    let metadata = headers.keys().map(HeaderName::as_str).filter(is_metadata);
    if let Some(names) = extended("grpc-status,grpc-message,grpc-status-details-bin", metadata) {
        headers.append(ACCESS_CONTROL_EXPOSE_HEADERS, names);
    }
}

/// Appends the names that a comma-separated list lacks.
fn extended<'a>(list: &str, names: impl Iterator<Item = &'a str>) -> Option<HeaderValue> {
    let is_new = |name: &&str| !name.is_empty() && !list.split(',').any(|listed| listed.eq_ignore_ascii_case(name));
    utf8_value(names.filter(is_new).fold(list.to_owned(), |all, name| all + "," + name)).ok()
}
