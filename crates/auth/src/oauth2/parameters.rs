//! The parameters of a request: those of the query string and of the body, which takes precedence.

use std::borrow::Cow;

use http::Method;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value};
use tidegate_plugin_kit::decode::body::BodyFields;

/// The parameters of a request. They do not borrow from the exchange, so they can be kept while a plugin waits.
pub(super) struct Parameters {
    query: Box<[u8]>,
    body: Option<BodyFields>,
}

impl Parameters {
    pub(super) fn of(exchange: &Exchange<'_>) -> Self {
        let has_body = [Method::POST, Method::PUT, Method::PATCH].contains(&exchange.request.method);
        Self { query: exchange.query().into(), body: if has_body { BodyFields::of(exchange) } else { None } }
    }

    /// Returns the values of a parameter in the places that RFC 6750 §2 defines for tokens: the query and a form.
    pub(super) fn standard_values(&self, name: &str) -> [ParameterValue<'_>; 2] {
        let form = self.body.as_ref().filter(|body| matches!(body, BodyFields::Form(_)));
        [form_value(&self.query, name), form.map_or(ParameterValue::Missing, |form| form.value(name))]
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
