//! Fixtures for plugin tests: an exchange with its request, directory and counters, and plugin instances.

pub(crate) mod details;
pub(crate) mod log;
pub(crate) mod sink;
pub(crate) mod tools;
pub(crate) mod trace;

use std::net::Ipv4Addr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::HeaderValue;
use http::{HeaderName, Version};
use serde_json::Value;
use uuid::Uuid;

use crate::counter::{CounterOptions, Counters};
use crate::entity::declare::{Field, Literal};
use crate::entity::kinds::consumer::Consumer;
use crate::entity::write::{Intent, prepare_standalone};
use crate::entity::{Doc, Entity, Kind};
use crate::http1::header_name::StaticHeaderName;
use crate::http1::request::RequestHead;
use crate::http1::target::RequestTarget;
use crate::plugin::chain::Instance;
use crate::plugin::directory::{Credential, CredentialIndex, Directory, Principal};
use crate::plugin::exchange::extensions::Extensions;
use crate::plugin::exchange::request_edits::RequestEdits;
use crate::plugin::testing::details::FixedDetails;
use crate::plugin::tools::Tools;
use crate::plugin::trace::recorder::TraceRecorder;
use crate::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginResponse, Scope, Step};
use crate::plugins::bundled::{PLUGINS, declarations, definition};

/// Unix time of all fixtures: 2025-11-24T16:00:20Z.
pub(crate) const NOW_S: u64 = 1_764_000_020;

/// Capacity of a fixture's rate limit counters. To create the default number would take milliseconds.
const COUNTERS: usize = 1 << 10;

/// The data that an `Exchange` borrows.
pub(crate) struct ExchangeFixture {
    pub(crate) request: RequestHead,
    pub(crate) request_edits: RequestEdits,
    pub(crate) response_headers: Vec<(&'static StaticHeaderName, HeaderValue)>,
    extensions: Extensions,
    pub(crate) trace: TraceRecorder,
    pub(crate) log_members: Doc,
    pub(crate) body: Option<Bytes>,
    pub(crate) directory: Arc<Directory>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) details: FixedDetails,
}

impl ExchangeFixture {
    /// Creates a GET request for `target`.
    pub(crate) fn get(target: &str) -> Self {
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

    pub(crate) fn with_directory(mut self, directory: &Arc<Directory>) -> Self {
        self.directory = Arc::clone(directory);
        self
    }

    pub(crate) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.request.headers.append(HeaderName::from_static(name), value.try_into().unwrap());
        self
    }

    pub(crate) fn with_body(mut self, content_type: &str, body: &str) -> Self {
        self.body = Some(body.to_owned().into());
        self.with_header("content-type", content_type)
    }

    /// Sets the path of the matched route, such as `~/a/(?<b>.*)`, and the normalised path of the request.
    pub(crate) fn with_route_path(mut self, route_path: &str, path: &str) -> Self {
        self.details = FixedDetails::with_route_path(route_path, path);
        self
    }

    pub(crate) fn exchange(&mut self) -> Exchange<'_> {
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
    pub(crate) fn header_values(&self, name: &'static str) -> Vec<String> {
        let name = HeaderName::from_static(name);
        let values = self.request_edits.headers.values(&self.request.headers, &name);
        values.map(|value| value.to_str().unwrap().to_owned()).collect()
    }

    /// Returns the first value of a request header as sent to the upstream.
    pub(crate) fn header(&self, name: &'static str) -> Option<String> {
        self.header_values(name).into_iter().next()
    }
}

/// Creates a consumer.
pub(crate) fn principal(id: u128, username: Option<&str>, custom_id: Option<&str>) -> Arc<Principal> {
    let (username, custom_id) = (username.map(str::to_owned), custom_id.map(str::to_owned));
    let id = Uuid::from_u128(id);
    Arc::new(Principal::new(Consumer { id, username, custom_id }, empty_entity(Kind::CONSUMERS, id)))
}

/// Creates an entity with no member except its id.
pub(crate) fn empty_entity(kind: Kind, id: Uuid) -> Arc<Entity> {
    let doc = serde_json::Map::from_iter([("id".to_owned(), id.to_string().into())]);
    Arc::new(Entity::from_doc(kind, &doc).unwrap())
}

/// Creates a directory. Each element is a consumer, its API key, and the key's expiry time in Unix seconds (`None`:
/// never).
pub(crate) fn directory(holders: &[(&Arc<Principal>, &str, Option<i64>)]) -> Arc<Directory> {
    let consumers: Vec<_> = holders.iter().map(|(consumer, ..)| *consumer).collect();
    let key = |(consumer, key, expires_at): &(&Arc<Principal>, &str, Option<i64>)| {
        let doc = serde_json::json!({"key": key, "consumer": {"id": consumer.id}, "expires_at": expires_at});
        (Kind::KEYAUTH_CREDENTIALS, doc)
    };
    Arc::new(directory_of(&consumers, &holders.iter().map(key).collect::<Vec<_>>()))
}

/// Creates a directory of consumers with credentials of any kind. The documents are complete entities except for `id`,
/// which is 100 for the first one.
pub(crate) fn directory_of(consumers: &[&Arc<Principal>], credentials: &[(Kind, Value)]) -> Directory {
    let by_id = consumers.iter().map(|consumer| (consumer.id, Arc::clone(consumer)));
    let by_username = consumers.iter().filter_map(|consumer| Some((consumer.username.clone()?, Arc::clone(consumer))));
    let mut directory =
        Directory { consumers: by_id.collect(), consumers_by_username: by_username.collect(), ..Directory::default() };
    let (mut index, mut referenced) = (CredentialIndex::default(), Vec::new());
    for (id, (kind, doc)) in (100..).map(Uuid::from_u128).zip(credentials) {
        let mut doc = doc.as_object().unwrap().clone();
        doc.insert("id".to_owned(), id.to_string().into());
        let read = PLUGINS.iter().filter_map(|plugin| plugin.credentials).find(|declared| declared.kind == *kind);
        let data = (read.unwrap().read)(&Entity::from_doc(*kind, &doc).unwrap()).unwrap();
        let credential =
            Arc::new(Credential::new(id, Arc::clone(directory.consumers.get(&data.consumer).unwrap()), &data));
        referenced.extend(data.is_referenced.then(|| (id, Arc::clone(&credential))));
        index.of_kind(*kind).insert(data.lookup_key, credential);
    }
    directory.credentials = Arc::new(index);
    directory.credentials_by_id = referenced.into_iter().collect();
    directory
}

/// Builds an instance of a bundled plugin. Members that `config` lacks get the defaults of the declaration.
pub(crate) fn build(name: &str, config: Value, scope: Scope) -> BuildResult {
    build_instance(name, config, scope, &Tools::none())
}

/// As `build`, for a global instance with these tools.
pub(crate) fn build_with(name: &str, config: Value, tools: &Tools) -> BuildResult {
    build_instance(name, config, Scope::default(), tools)
}

fn build_instance(name: &str, config: Value, scope: Scope, tools: &Tools) -> BuildResult {
    let definition = definition(name).unwrap();
    let default = |field: &Field| (field.name.to_owned(), field.default.as_ref().map_or(Value::Null, Literal::value));
    let mut whole: Doc = definition.declaration.config.fields.iter().map(default).collect();
    whole.extend(config.as_object().unwrap().clone());
    (definition.build.unwrap())(BuildContext { id: Uuid::nil(), config: &whole, scope, tools, previous_state: None })
}

/// Validates a config as the Admin API does, with the defaults of the plugin's schema, and builds an instance.
pub(crate) fn build_validated(name: &str, config: Value) -> BuildResult {
    let doc = serde_json::json!({"name": name, "config": config}).as_object().unwrap().clone();
    let checked = prepare_standalone(Kind::PLUGINS, doc, Intent::Insert, &declarations(), NOW_S as i64).unwrap();
    (definition(name).unwrap().build.unwrap())(BuildContext {
        id: Uuid::nil(),
        config: checked.doc()["config"].as_object().unwrap(),
        scope: Scope::default(),
        tools: &Tools::none(),
        previous_state: None,
    })
}

/// Wraps a plugin that the test defines in an instance.
pub(crate) fn instance(name: &str, priority: i32, plugin: impl Plugin + 'static) -> Arc<Instance> {
    Arc::new(Instance { id: Uuid::new_v4(), name: name.into(), priority, plugin: Box::new(plugin) })
}

/// Describes the result of a phase, such as `continue`, `STATUS MESSAGE` or `fail`.
pub(crate) fn describe(step: &Step) -> String {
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
