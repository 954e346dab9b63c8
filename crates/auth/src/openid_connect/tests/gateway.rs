//! A node with one instance of the plugin, and a browser that keeps its cookies.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use serde_json::{Value, json};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::directory::Directory;
use tidegate_core::plugin::exchange::body_demand::BodyDemand;
use tidegate_core::plugin::tools::outbound::{HttpCall, HttpReply, Outbound, OutboundError, TcpCall, TcpSend, UdpSend};
use tidegate_core::plugin::tools::sessions::replica::SessionReplica;
use tidegate_core::plugin::tools::tasks::{BackgroundTask, Tasks, TasksEnded};
use tidegate_core::plugin::tools::{NodeIdentity, Tools};
use tidegate_core::plugin::{BuildContext, Plugin, PluginResponse, Scope, Step};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::openid_connect::tests::provider::{ISSUER, MockProvider, merged};
use crate::testing::ExchangeFixture;
use crate::testing::definition;
use crate::testing::tools::{FakeTools, config_with_defaults};

pub(super) struct TestGateway {
    pub(super) provider: MockProvider,
    pub(super) tools: Tools,
    /// Records the writes of entities.
    pub(super) writes: Arc<FakeTools>,
    pub(super) directory: Arc<Directory>,
    /// They run in this order.
    pub(super) plugins: Vec<Box<dyn Plugin>>,
}

/// The result of a request. The status of a forwarded one is 0.
#[derive(Default)]
pub(super) struct Visit {
    pub(super) status: u16,
    /// The body, or the reason of status 500.
    pub(super) text: String,
    pub(super) response: HeaderMap,
    /// The request as the upstream gets it.
    pub(super) headers: HeaderMap,
    pub(super) method: String,
    pub(super) query: String,
    pub(super) body: Option<Bytes>,
    /// The request's headers as log plugins get them.
    pub(super) logged: HeaderMap,
    pub(super) credential: Option<Uuid>,
}

#[derive(Clone, Default)]
pub(super) struct TestBrowser(pub(super) BTreeMap<String, String>);

struct NodeTools(MockProvider, Option<PathBuf>, Arc<SessionReplica>);

impl TestGateway {
    /// Starts `openid-connect` with the provider's issuer and the client `web`.
    pub(super) fn new(provider: &MockProvider, config: Value) -> Self {
        Self::empty(provider, None).with(config)
    }

    pub(super) fn empty(provider: &MockProvider, prefix: Option<&Path>) -> Self {
        Self::keeping(provider, prefix, Tools::none().tasks.sessions())
    }

    pub(super) fn keeping(provider: &MockProvider, prefix: Option<&Path>, replica: Arc<SessionReplica>) -> Self {
        let (node, writes) =
            (Arc::new(NodeTools(provider.clone(), prefix.map(Path::to_owned), replica)), Arc::<FakeTools>::default());
        let identity = Arc::new(NodeIdentity { id: Uuid::new_v4(), hostname: String::new() });
        let tools = Tools {
            node: identity,
            functions: node.clone(),
            tasks: node,
            entity_writer: writes.clone(),
            ..Tools::none()
        };
        Self { provider: provider.clone(), tools, writes, directory: Arc::default(), plugins: Vec::new() }
    }

    pub(super) fn with(self, config: Value) -> Self {
        let mut usual = json!({"issuer": ISSUER, "client_id": ["web"], "client_secret": ["secret-of-web"]});
        usual.as_object_mut().unwrap().extend(config.as_object().unwrap().clone());
        self.with_plugin("openid-connect", usual)
    }

    pub(super) fn with_community(self, config: &Value) -> Self {
        let discovery = format!("{ISSUER}/.well-known/openid-configuration");
        self.with_plugin(
            "oidc",
            merged(json!({"discovery": discovery, "client_id": "web", "client_secret": "secret-of-web"}), config),
        )
    }

    pub(super) fn with_plugin(mut self, name: &str, config: Value) -> Self {
        let config = config_with_defaults(name, config);
        let build = BuildContext {
            id: Uuid::nil(),
            config: &config,
            scope: Scope::default(),
            tools: &self.tools,
            previous_state: None,
        };
        self.plugins.push((definition(name).unwrap().build.unwrap())(build).unwrap());
        self
    }

    pub(super) async fn bearer(&self, token: &str) -> Visit {
        self.send(bearer(token)).await
    }

    pub(super) async fn send(&self, fixture: ExchangeFixture) -> Visit {
        let path = fixture.request.target.path().to_vec();
        let mut fixture = fixture.with_directory(&self.directory).with_header("host", "app.test");
        let mut exchange = fixture.exchange();
        (exchange.path, exchange.now_ms, exchange.now_s) = (&path, self.provider.now_ms(), self.provider.now_s());
        let (mut visit, mut head) = (Visit::default(), ResponseHead::default());
        for plugin in &self.plugins {
            let mut step = plugin.access(&mut exchange);
            while let Step::Wait(wait) = step {
                drop(exchange.extensions.remove::<BodyDemand>());
                step = wait.await(&mut exchange);
            }
            (visit.status, visit.text) = match step {
                Step::Continue => continue,
                Step::Respond(PluginResponse::Exit { status, headers, body }) => {
                    head.headers.extend(headers);
                    (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
                }
                Step::Respond(PluginResponse::Error { status, message, .. }) => (status.as_u16(), message.into_owned()),
                Step::Fail(reason) => (500, reason.into_owned()),
                other => panic!("{other:?}"),
            };
            break;
        }
        for plugin in self.plugins.iter().filter(|plugin| plugin.phases().header_filter) {
            plugin.header_filter(&mut exchange, &mut head);
        }
        let logged = exchange.request_edits.header_lines_of(exchange.request).to_map();
        // Only the proxy's writers, and this list, drop the other spellings of a header.
        let mut headers = exchange.headers();
        headers.clone().keys().filter(|name| !logged.contains_key(*name)).for_each(|name| drop(headers.remove(name)));
        Visit {
            response: head.headers,
            method: exchange.method().to_string(),
            query: String::from_utf8_lossy(exchange.query()).into_owned(),
            body: exchange.request_edits.body.clone(),
            credential: exchange.credential.map(|credential| credential.id),
            headers,
            logged,
            ..visit
        }
    }
}

impl Visit {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub(super) fn location(&self) -> &str {
        assert_eq!(self.status, 302, "{}", self.text);
        self.response["location"].to_str().unwrap()
    }

    pub(super) fn cookies(&self) -> Vec<&str> {
        self.response.get_all("set-cookie").iter().map(|value| value.to_str().unwrap()).collect()
    }

    /// Asserts that the request was refused with this status, for a reason that contains `part`.
    #[track_caller]
    pub(super) fn assert_refused(&self, status: u16, part: &str) {
        assert!(self.status == status && self.text.contains(part), "expected {part:?}: {} {}", self.status, self.text);
    }

    #[track_caller]
    pub(super) fn assert_forwarded(&self) -> &Self {
        assert_eq!(self.status, 0, "{} {:?}", self.text, self.response);
        self
    }
}

impl TestBrowser {
    pub(super) async fn open(&mut self, gateway: &TestGateway, target: &str) -> Visit {
        self.send(gateway, ExchangeFixture::get(target)).await
    }

    pub(super) async fn send(&mut self, gateway: &TestGateway, mut fixture: ExchangeFixture) -> Visit {
        if !self.0.is_empty() {
            let cookies: Vec<_> = self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
            fixture = fixture.with_header("cookie", &cookies.join("; "));
        }
        let visit = gateway.send(fixture).await;
        self.receive(&visit);
        visit
    }

    /// Takes the cookies of a response.
    pub(super) fn receive(&mut self, visit: &Visit) {
        for cookie in visit.cookies() {
            match cookie.split(';').next().unwrap().split_once('=').unwrap() {
                (name, "") => self.0.remove(name),
                (name, value) => self.0.insert(name.to_owned(), value.to_owned()),
            };
        }
    }

    pub(super) fn cookies_len(&self) -> usize {
        self.0.iter().map(|(name, value)| name.len() + value.len()).sum()
    }

    /// Begins a login, and returns the arguments with which the provider sends the browser back.
    pub(super) async fn begin(&mut self, gateway: &TestGateway, target: &str) -> String {
        gateway.provider.log_in(self.open(gateway, target).await.location())
    }

    /// Goes through a login, and returns the result of its last request.
    pub(super) async fn log_in(&mut self, gateway: &TestGateway, target: &str) -> Visit {
        let returned = self.begin(gateway, target).await;
        self.open(gateway, &format!("/back?{returned}")).await
    }
}

pub(super) fn bearer(token: &str) -> ExchangeFixture {
    ExchangeFixture::get("/").with_header("authorization", &format!("Bearer {token}"))
}

pub(super) fn basic(login: &str) -> ExchangeFixture {
    ExchangeFixture::get("/").with_header("authorization", &format!("Basic {}", STANDARD.encode(login)))
}

impl Outbound for NodeTools {
    fn http(&self, call: HttpCall) -> BoxFuture<'static, Result<HttpReply, OutboundError>> {
        Box::pin(self.0.clone().respond(call))
    }

    fn tcp(&self, send: TcpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Tools::none().outbound.tcp(send)
    }

    fn call(&self, call: TcpCall) -> BoxFuture<'static, Result<Bytes, OutboundError>> {
        Tools::none().outbound.call(call)
    }

    fn udp(&self, send: UdpSend) -> BoxFuture<'static, Result<(), OutboundError>> {
        Tools::none().outbound.udp(send)
    }
}

impl Tasks for NodeTools {
    fn spawn(&self, _: &'static str, task: BackgroundTask) -> Result<(), TasksEnded> {
        tokio::spawn(task(CancellationToken::new()));
        Ok(())
    }

    fn directory(&self) -> Option<&Path> {
        self.1.as_deref()
    }

    fn sessions(&self) -> Arc<SessionReplica> {
        Arc::clone(&self.2)
    }
}
