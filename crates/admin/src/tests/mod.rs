//! Tests of the Admin API without sockets, on a store in memory.

#![allow(clippy::unwrap_used)]

mod calls;
mod clones;
mod cluster;
mod cluster_check;
mod console;
mod console_forms;
mod cross_site;
mod crud;
mod declarative;
mod documents;
mod expressions;
mod health;
mod hostile;
mod kinds;
mod large_groups;
mod limit_overlaps;
mod long_input;
mod long_writes;
mod lost_plus;
mod metrics;
mod openapi;
mod proxy_cache;
mod reference;
mod review;
mod scopes;
mod strict;
mod traditional;
mod transactions;
mod transport;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, Request, Response};
use serde_json::{Value, json};
use tidegate_admin_http::server::service::{self, AdminService};
use tidegate_core::listen::access_log::{AccessLog, LogFormat, LogTarget};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::{Change, Entity};
use tidegate_plugins::bundled;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_store::ledger::Ledger;
use tidegate_store::{Store, StoreContents, StoreError, StoreUpdates, Transaction};
use tokio_util::sync::CancellationToken;

use crate::access::token_auth::TokenAuth;
use crate::console::listeners::ApiListener;
use crate::handles::node_queries::NodeQueries;
use crate::status::StatusApi;
use crate::tests::cluster::FakeCluster;
use crate::{AdminHandles, AdminOptions, LogLevel, services};

/// A store in memory. It can be made unavailable, or reject writes of single entities like a declarative store.
#[derive(Default)]
pub(super) struct MemoryStore {
    revision: Arc<Mutex<Revision>>,
    is_unavailable: AtomicBool,
    declarative: bool,
}

/// A transaction of `MemoryStore`, which stores only the revision.
struct OpenTransaction {
    revision: Arc<Mutex<Revision>>,
}

impl Store for MemoryStore {
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
        Box::pin(async { Ok(StoreContents::default()) })
    }

    fn begin(&self, _: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        let open = match self.is_unavailable.load(Ordering::Relaxed) {
            true => Err(StoreError::Unavailable("connection refused".to_owned())),
            false => Ok(Box::new(OpenTransaction { revision: self.revision.clone() }) as Box<dyn Transaction>),
        };
        Box::pin(async { open })
    }

    fn since(&self, revision: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
        Box::pin(async move { Ok(StoreUpdates::Changes { changes: Vec::new(), revision }) })
    }

    fn name(&self) -> &'static str {
        if self.declarative { "off" } else { "memory" }
    }

    fn writable(&self) -> bool {
        !self.declarative
    }

    fn replace(&self, _: Vec<Arc<Entity>>) -> BoxFuture<'_, Result<Revision, StoreError>> {
        let next = advance(&self.revision);
        Box::pin(async move { Ok(next) })
    }
}

impl Transaction for OpenTransaction {
    fn updates(&mut self) -> StoreUpdates {
        StoreUpdates::Changes { changes: Vec::new(), revision: *self.revision.lock().unwrap() }
    }

    fn commit(self: Box<Self>, _: Vec<Change>) -> BoxFuture<'static, Result<Revision, StoreError>> {
        Box::pin(async move { Ok(advance(&self.revision)) })
    }
}

fn advance(revision: &Mutex<Revision>) -> Revision {
    let mut revision = revision.lock().unwrap();
    *revision = Revision::new(1, revision.number + 1);
    *revision
}

/// A log level that records all changes: the level and how long it is kept.
#[derive(Default)]
struct TestLogLevel(Mutex<Vec<(String, Duration)>>);

impl LogLevel for TestLogLevel {
    fn current(&self) -> String {
        self.0.lock().unwrap().last().map_or("notice".to_owned(), |(level, _)| level.clone())
    }

    fn set(&self, level: &str, hold: Duration) {
        self.0.lock().unwrap().push((level.to_owned(), hold));
    }
}

/// The Admin API and status API of one node.
pub(super) struct AdminTestNode {
    pub api: ApiListener,
    pub status: StatusApi,
    pub store: Arc<MemoryStore>,
    pub handles: AdminHandles,
    pub cluster: Arc<FakeCluster>,
}

/// A response as the client receives it.
#[derive(Debug)]
pub(super) struct AdminTestResponse {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl AdminTestNode {
    pub(super) fn new() -> Self {
        Self::with(false, |_| {})
    }

    /// Creates a node without a database, whose configuration is loaded through `/config`.
    pub(super) fn declarative() -> Self {
        Self::with(true, |_| {})
    }

    pub(super) fn with(declarative: bool, adjust: impl FnOnce(&mut AdminOptions)) -> Self {
        Self::with_plugins(declarative, bundled::declarations(), adjust)
    }

    pub(super) fn with_plugins(declarative: bool, plugins: Plugins, adjust: impl FnOnce(&mut AdminOptions)) -> Self {
        let store = Arc::new(MemoryStore { declarative, ..MemoryStore::default() });
        let cluster = Arc::new(FakeCluster::default());
        let handles = AdminHandles {
            ledger: Arc::new(Ledger::new(store.clone(), StoreContents::default())),
            live: Arc::default(),
            plugins,
            traffic: Arc::default(),
            exchange_metrics: Arc::default(),
            plugin_queues: Arc::default(),
            queries: Arc::new(NodeQueries {
                node_id: "node-1".to_owned(),
                region: "fra".to_owned(),
                traffic: Arc::default(),
                audit: Arc::default(),
            }),
            cluster: cluster.clone(),
            response_cache: Arc::default(),
            leave: CancellationToken::new(),
            draining: CancellationToken::new(),
            is_proxy_open: Arc::default(),
            log_level: Arc::new(TestLogLevel::default()),
        };
        let mut options = options();
        adjust(&mut options);
        let (console, status) = services(&options, handles.clone());
        Self { api: ApiListener(console), status, store, handles, cluster }
    }

    /// Returns the node with other contents in its store.
    pub(super) fn containing(self, contents: StoreContents) -> Self {
        let handles = AdminHandles { ledger: Arc::new(Ledger::new(self.store.clone(), contents)), ..self.handles };
        let (console, status) = services(&options(), handles.clone());
        Self { api: ApiListener(console), status, handles, store: self.store, cluster: self.cluster }
    }

    /// Sends a request such as `GET /services`, with `body` as JSON unless it is null.
    pub(super) async fn call(&self, line: &str, body: Value) -> AdminTestResponse {
        let request = request(line);
        let request = match body {
            Value::Null => request.body(Bytes::new()),
            body => request.header("content-type", "application/json").body(Bytes::from(body.to_string())),
        };
        self.send(request.unwrap()).await
    }

    pub(super) async fn call_with_form(&self, line: &str, form: &'static str) -> AdminTestResponse {
        let media = "application/x-www-form-urlencoded";
        self.send(request(line).header("content-type", media).body(Bytes::from(form)).unwrap()).await
    }

    pub(super) async fn send(&self, request: Request<Bytes>) -> AdminTestResponse {
        send_to(&self.api, request).await
    }

    /// Sends a request with a JSON body to the status listener instead of the Admin API.
    pub(super) async fn call_status(&self, line: &str, body: &'static str) -> AdminTestResponse {
        let media = "application/json";
        send_to(&self.status, request(line).header("content-type", media).body(Bytes::from(body)).unwrap()).await
    }

    /// Creates an entity and returns its id. Panics if the response is not 201.
    pub(super) async fn create(&self, path: &str, body: Value) -> String {
        let answer = self.call(&format!("POST {path}"), body).await;
        assert_eq!(answer.status, 201, "{answer:?}");
        answer.json()["id"].as_str().unwrap().to_owned()
    }

    /// Builds a snapshot from the current configuration, as the publisher of a node does. Later writes do not wait for
    /// another one.
    pub(super) fn publish(&self) {
        self.publish_as(Revision::new(u64::MAX, 0));
    }

    /// As `publish`, but writes after `revision` wait for the next snapshot.
    pub(super) fn publish_as(&self, revision: Revision) {
        let (entities, ..) = self.handles.ledger.in_force_since(None);
        let (snapshot, problems) = SnapshotBuilder::default().update(entities, revision);
        assert!(problems.is_empty(), "{problems:?}");
        self.handles.live.publish(Arc::new(snapshot), Duration::ZERO);
    }

    /// Makes the store fail all writes, like a database that cannot be reached.
    pub(super) fn disconnect_store(&self) {
        self.store.is_unavailable.store(true, Ordering::Relaxed);
    }
}

/// Returns the tokens of a node that has no named ones.
pub(super) fn token_auth(full: Option<&str>, readonly: Option<&str>) -> TokenAuth {
    TokenAuth::new(full, readonly, AdminTestNode::new().status.admin_auth.named)
}

async fn send_to(service: &impl AdminService, request: Request<Bytes>) -> AdminTestResponse {
    let (head, body) = request.into_parts();
    let reply: Response<Bytes> = match service.rejection(&head, true) {
        Some(refusal) => refusal,
        None => service::answer(service, Request::from_parts(head, body)).await,
    };
    let (head, body) = reply.into_parts();
    AdminTestResponse { status: head.status.as_u16(), headers: head.headers, body }
}

impl AdminTestResponse {
    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or(Value::Null)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Asserts the status, and that the body contains all members of `expected`.
    pub(super) fn check(&self, status: u16, expected: Value) {
        let got = self.json();
        assert_eq!(self.status, status, "{got}");
        assert!(contains_all(&got, &expected), "{got}\nlacks {expected}");
    }
}

/// Whether `got` contains all members of `expected`, recursively. Arrays must have the same length.
fn contains_all(got: &Value, expected: &Value) -> bool {
    match (got, expected) {
        (Value::Object(got), Value::Object(expected)) => {
            expected.iter().all(|(name, value)| got.get(name).is_some_and(|got| contains_all(got, value)))
        }
        (Value::Array(got), Value::Array(expected)) => {
            got.len() == expected.len() && got.iter().zip(expected).all(|(got, expected)| contains_all(got, expected))
        }
        (got, expected) => got == expected,
    }
}

/// Returns a request for a line such as `GET /services`.
pub(super) fn request(line: &str) -> http::request::Builder {
    let (method, target) = line.split_once(' ').unwrap();
    Request::builder().method(method).uri(target)
}

fn options() -> AdminOptions {
    AdminOptions {
        admin_listen: Vec::new(),
        status_listen: Vec::new(),
        admin_certificates: None,
        status_certificates: None,
        admin_clients: None,
        admin_access_log: AccessLog::open(LogTarget::Off, LogFormat::default(), 1).unwrap(),
        status_access_log: AccessLog::open(LogTarget::Off, LogFormat::default(), 1).unwrap(),
        token: None,
        token_readonly: None,
        server_header: true,
        latency_header: true,
        max_body_size: 1024,
        gui_origins: Vec::new(),
        hosts: Vec::new(),
        configuration: json!({ "database": "memory", "log_level": "notice" }),
        node_id: "node-1".to_owned(),
        hostname: "host".to_owned(),
        warnings: vec!["the Admin API is open".to_owned()],
    }
}
