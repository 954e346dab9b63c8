//! Reads the parameters of a request, and the address by which its client reaches the gateway.

use std::borrow::Cow;
use std::cell::OnceCell;

use http::HeaderName;
use http::header::HOST;
use serde::Deserialize;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value, header_value};
use tidegate_plugin_kit::decode::body::BodyFields;

/// A part of a request that has parameters. The order is that in which the parts are searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RequestPart {
    Header,
    Cookie,
    Query,
    Body,
}

/// The parameters of a request. The body is parsed when its first field is needed.
pub(crate) struct RequestParameters<'e, 'a> {
    pub(crate) exchange: &'e Exchange<'a>,
    body: OnceCell<Option<BodyFields>>,
}

impl<'e, 'a> RequestParameters<'e, 'a> {
    pub(crate) fn of(exchange: &'e Exchange<'a>) -> Self {
        Self { exchange, body: OnceCell::new() }
    }

    pub(crate) fn in_query(&self, name: &str) -> ParameterValue<'e> {
        form_value(self.exchange.query(), name)
    }

    pub(crate) fn in_body(&self, name: &str) -> ParameterValue<'_> {
        let fields = self.body.get_or_init(|| BodyFields::of(self.exchange));
        fields.as_ref().map_or(ParameterValue::Missing, |fields| fields.value(name))
    }

    /// Returns a parameter that occurs once in a part. In a header, `client_id` is `Client-Id` or `X-Client-Id`.
    pub(crate) fn text(&self, part: RequestPart, name: &str) -> Option<String> {
        match part {
            RequestPart::Header => header_spellings(name).find_map(|name| self.header(&name)),
            RequestPart::Cookie => None,
            RequestPart::Query => text(self.in_query(name)),
            RequestPart::Body => text(self.in_body(name)),
        }
    }

    /// As `text`, for the first part that has the parameter.
    pub(crate) fn anywhere(&self, name: &str) -> Option<String> {
        [RequestPart::Header, RequestPart::Query, RequestPart::Body].iter().find_map(|part| self.text(*part, name))
    }

    pub(crate) fn header(&self, name: &HeaderName) -> Option<String> {
        text(header_value(self.exchange.header_values(name)))
    }
}

/// Returns the headers that can contain the parameter `name`.
pub(crate) fn header_spellings(name: &str) -> impl Iterator<Item = HeaderName> {
    let dashed = name.replace('_', "-");
    [format!("x-{dashed}"), dashed, name.to_owned()].into_iter().filter_map(|name| name.parse().ok())
}

/// Whether the client uses HTTPS, to the gateway or to a trusted proxy before it.
pub(crate) fn is_https(exchange: &Exchange<'_>) -> bool {
    let scheme = forwarded(exchange, "x-forwarded-proto").unwrap_or(exchange.details.scheme());
    scheme.eq_ignore_ascii_case("https")
}

/// Returns the scheme, the host and the port as the client has them in its URL: `https://a.test`.
pub(crate) fn origin(exchange: &Exchange<'_>) -> String {
    let (scheme, default_port) = if is_https(exchange) { ("https", "443") } else { ("http", "80") };
    let request = exchange.request;
    let own =
        request.target.authority().map(|host| &host[..]).or_else(|| Some(request.header_map().get(HOST)?.as_bytes()));
    let own = own.map_or_else(|| Cow::Owned(exchange.details.host()), String::from_utf8_lossy);
    let Some(host) = forwarded(exchange, "x-forwarded-host") else { return format!("{scheme}://{own}") };
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| !port.ends_with(']'));
    match forwarded(exchange, "x-forwarded-port").filter(|port| !has_port && *port != default_port) {
        Some(port) => format!("{scheme}://{host}:{port}"),
        None => format!("{scheme}://{host}"),
    }
}

/// Returns the first element of a header that a trusted proxy has sent.
fn forwarded<'e>(exchange: &'e Exchange<'_>, name: &'static str) -> Option<&'e str> {
    let value = exchange.request.header_map().get(name).filter(|_| exchange.details.is_peer_trusted())?;
    value.to_str().ok()?.split(',').next().map(str::trim)
}

fn text(value: ParameterValue<'_>) -> Option<String> {
    match value {
        ParameterValue::Text(bytes) => String::from_utf8(bytes.into_owned()).ok().filter(|text| !text.is_empty()),
        ParameterValue::Missing | ParameterValue::NotText | ParameterValue::Multiple => None,
    }
}
