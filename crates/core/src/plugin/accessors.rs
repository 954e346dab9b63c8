//! The methods with which a plugin reads and changes an exchange, with the edits of earlier plugins.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue, Method};

use crate::http1::header_name::StaticHeaderName;
use crate::http1::response::ResponseHead;
use crate::plugin::Exchange;
use crate::plugin::directory::Principal;
use crate::plugin::values::parameter::{ParameterValue, text_value};

impl Exchange<'_> {
    /// Makes a consumer that the directory has returned the consumer of the exchange. `None`: it has no consumer.
    pub fn set_consumer(&mut self, consumer: Option<&Arc<Principal>>) {
        self.consumer = consumer.and_then(|consumer| {
            let held = self.details.external_consumers().and_then(|all| all.hold(consumer));
            // The exchange cannot keep the consumer alive if it runs outside the proxy, or already holds the maximum
            // number. The reference then points into the directory, which unpacks all consumers.
            held.or_else(|| self.directory.consumers.get(&consumer.id).map(Arc::as_ref))
        });
    }

    /// Returns the query string for the upstream, with the edits of earlier plugins; empty if there is none.
    pub fn query(&self) -> &[u8] {
        match &self.request_edits.query {
            Some(query) => query.as_bytes(),
            None => self.request.target.query().unwrap_or_default(),
        }
    }

    /// Returns the method of the request, with the edits of earlier plugins.
    pub fn method(&self) -> &Method {
        self.request_edits.method.as_ref().unwrap_or(&self.request.method)
    }

    /// Returns all request headers, with the edits of earlier plugins. A request by HTTP/2 has its `:authority` as
    /// `Host`.
    pub fn headers(&self) -> HeaderMap {
        self.request_edits.headers_of(self.request)
    }

    /// Returns the values of a request header, with the edits of earlier plugins.
    pub fn header_values<'e>(&'e self, name: &'e HeaderName) -> impl Iterator<Item = &'e HeaderValue> {
        self.request_edits.headers.values(self.request.header_map(), name)
    }

    /// As `header_values`, without a map of the headers.
    #[inline]
    pub fn header_bytes<'e>(&'e self, name: &'e HeaderName) -> impl Iterator<Item = &'e [u8]> {
        self.request_edits.headers.field_values(self.request.fields(), name)
    }

    /// As `header_bytes`, but returns a single value, or that the header is missing or repeated.
    pub fn header_parameter<'e>(&'e self, name: &'e HeaderName) -> ParameterValue<'e> {
        text_value(self.header_bytes(name))
    }

    /// Whether a response has a header, or gets it from `response_headers`.
    #[inline]
    pub fn has_response_header(&self, head: &ResponseHead, name: &StaticHeaderName) -> bool {
        let is_same = |other: &StaticHeaderName| other.bloom_bit == name.bloom_bit && other.lower == name.lower;
        head.fields().has(&name.header) || self.response_headers.iter().any(|(other, _)| is_same(other))
    }

    /// Returns the headers of a response as a map, into which it moves `response_headers`.
    pub fn response_map<'h>(&mut self, head: &'h mut ResponseHead) -> &'h mut HeaderMap {
        for (name, value) in self.response_headers.drain(..) {
            head.set_header(&name.into(), value);
        }
        head.header_map()
    }
}
