//! The parameters of a request: those of the query string and of the body, which takes precedence.

use std::borrow::Cow;

use http::{Method, header};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value};

use crate::decode::body::BodyFields;

/// The parameters of a request. They do not borrow from the exchange, so they can be kept while a plugin waits.
pub(super) struct Parameters {
    query: Box<[u8]>,
    body: Option<BodyFields>,
}

impl Parameters {
    pub(super) fn of(exchange: &Exchange<'_>) -> Self {
        let has_body = [Method::POST, Method::PUT, Method::PATCH].contains(&exchange.request.method);
        let content_type = exchange.request.header_map().get(header::CONTENT_TYPE).filter(|_| has_body);
        let body = exchange.body.as_ref().zip(content_type);
        let body = body.and_then(|(body, content_type)| BodyFields::parse(content_type.as_bytes(), body));
        Self { query: exchange.query().into(), body }
    }

    /// Returns the value of a parameter.
    pub(super) fn value(&self, name: &str) -> ParameterValue<'_> {
        let body = self.body.as_ref().map_or(ParameterValue::Missing, |body| body.value(name));
        body.or_else(|| form_value(&self.query, name))
    }

    /// Returns the value of a parameter if it occurs once and is UTF-8 text.
    pub(super) fn text(&self, name: &str) -> Option<Cow<'_, str>> {
        match self.value(name) {
            ParameterValue::Text(Cow::Borrowed(text)) => str::from_utf8(text).ok().map(Cow::Borrowed),
            ParameterValue::Text(Cow::Owned(text)) => String::from_utf8(text).ok().map(Cow::Owned),
            ParameterValue::Missing | ParameterValue::NotText | ParameterValue::Multiple => None,
        }
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.value(name) != ParameterValue::Missing
    }
}
