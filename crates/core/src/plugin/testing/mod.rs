//! Fixtures for plugin tests: an exchange with its request, directory and counters.

pub mod details;
pub mod log;

use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::HeaderValue;
use http::{HeaderName, Version};
use tidegate_counters::counter::{CounterOptions, Counters};
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::http1::header_name::StaticHeaderName;
use crate::http1::request::RequestHead;
use crate::http1::target::RequestTarget;
use crate::plugin::chain::Instance;
use crate::plugin::directory::{Directory, Principal};
use crate::plugin::exchange::extensions::Extensions;
use crate::plugin::exchange::request_edits::RequestEdits;
use crate::plugin::testing::details::FixedDetails;
use crate::plugin::trace::recorder::TraceRecorder;
use crate::plugin::values::utf8_value::utf8_value;
use crate::plugin::{Exchange, Plugin, PluginResponse, Step};

/// Unix time of all fixtures: 2025-11-24T16:00:20Z.
pub const NOW_S: u64 = 1_764_000_020;

/// Capacity of a fixture's rate limit counters. To create the default number would take milliseconds.
const COUNTERS: usize = 1 << 10;

/// The data that an `Exchange` borrows.
pub struct ExchangeFixture {
    pub request: RequestHead,
    pub request_edits: RequestEdits,
    pub response_headers: Vec<(&'static StaticHeaderName, HeaderValue)>,
    extensions: Extensions,
    pub trace: TraceRecorder,
    pub log_members: Doc,
    pub body: Option<Bytes>,
    pub directory: Arc<Directory>,
    pub counters: Arc<Counters>,
    pub details: FixedDetails,
}

impl ExchangeFixture {
    /// Creates a GET request for `target`.
    pub fn get(target: &str) -> Self {
        let target = RequestTarget::parse(Bytes::copy_from_slice(target.as_bytes())).unwrap();
        let mut request = RequestHead::default();
        (request.target, request.version) = (target, Version::HTTP_11);
        Self {
            request,
            request_edits: RequestEdits::default(),
            response_headers: Vec::new(),
            extensions: Extensions::default(),
            trace: TraceRecorder::default(),
            log_members: Doc::new(),
            body: None,
            directory: Arc::default(),
            counters: Arc::new(Counters::new(CounterOptions { capacity: COUNTERS, ..CounterOptions::default() })),
            details: FixedDetails::default(),
        }
    }

    pub fn with_directory(mut self, directory: &Arc<Directory>) -> Self {
        self.directory = Arc::clone(directory);
        self
    }

    pub fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.request.headers.append(HeaderName::from_static(name), utf8_value(value).unwrap());
        self
    }

    pub fn with_body(mut self, content_type: &str, body: &str) -> Self {
        self.body = Some(body.to_owned().into());
        self.with_header("content-type", content_type)
    }

    /// Sets the path of the matched route, such as `~/a/(?<b>.*)`, and the normalised path of the request.
    pub fn with_route_path(mut self, route_path: &str, path: &str) -> Self {
        self.details = FixedDetails::with_route_path(route_path, path);
        self
    }

    pub fn exchange(&mut self) -> Exchange<'_> {
        Exchange {
            path: b"/path",
            body: self.body.clone(),
            route_id: Some(Uuid::from_u128(1)),
            service_id: Some(Uuid::from_u128(2)),
            client_ip: Ipv4Addr::LOCALHOST.into(),
            now_s: NOW_S,
            now_ms: NOW_S * 1000,
            consumer: None,
            credential: None,
            request_edits: &mut self.request_edits,
            response_headers: &mut self.response_headers,
            extensions: &mut self.extensions,
            trace: &mut self.trace,
            log_members: &mut self.log_members,
            is_logged: true,
            details: &self.details,
            directory: &self.directory,
            counters: &self.counters,
            request: &self.request,
        }
    }

    /// Returns the values of a request header as sent to the upstream.
    pub fn header_values(&self, name: &'static str) -> Vec<String> {
        let name = HeaderName::from_static(name);
        let values = self.request_edits.headers.values(&self.request.headers, &name);
        values.map(|value| value.to_str().unwrap().to_owned()).collect()
    }

    /// Returns the first value of a request header as sent to the upstream.
    pub fn header(&self, name: &'static str) -> Option<String> {
        self.header_values(name).into_iter().next()
    }
}

/// Creates a consumer.
pub fn principal(id: u128, username: Option<&str>, custom_id: Option<&str>) -> Arc<Principal> {
    let (username, custom_id) = (username.map(str::to_owned), custom_id.map(str::to_owned));
    let id = Uuid::from_u128(id);
    Arc::new(Principal::new(Consumer { id, username, custom_id }, empty_entity(Kind::CONSUMERS, id)))
}

/// Creates an entity with no member except its id.
pub fn empty_entity(kind: Kind, id: Uuid) -> Arc<Entity> {
    let doc = serde_json::Map::from_iter([("id".to_owned(), id.to_string().into())]);
    Arc::new(Entity::from_doc(kind, &doc).unwrap())
}

/// Wraps a plugin that the test defines in an instance.
pub fn instance(name: &str, priority: i32, plugin: impl Plugin + 'static) -> Arc<Instance> {
    Arc::new(Instance { id: Uuid::new_v4(), name: name.into(), priority, plugin: Box::new(plugin) })
}

/// Describes the result of a phase, such as `continue`, `STATUS MESSAGE` or `fail`.
pub fn describe(step: &Step) -> String {
    match step {
        Step::Continue => "continue".to_owned(),
        Step::Respond(PluginResponse::Error { status, message, .. }) => format!("{} {message}", status.as_u16()),
        Step::Respond(PluginResponse::Exit { status, .. }) => format!("{} as it stands", status.as_u16()),
        Step::Respond(PluginResponse::Relayed { status, .. }) => format!("{} relayed", status.as_u16()),
        Step::Respond(PluginResponse::Stored { status, .. }) => format!("{} stored", status.as_u16()),
        Step::Respond(PluginResponse::Stream { status, .. }) => format!("{} streamed", status.as_u16()),
        Step::Fail(_) => "fail".to_owned(),
        Step::Wait(_) => "wait".to_owned(),
    }
}
