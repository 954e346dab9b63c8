//! Starts a proxy in the test's process, with its own configuration.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tidegate_core::http1::HeadLimits;
use tidegate_core::listen::access_log::{AccessLog, LogFormat, LogTarget, PROXY_QUEUE_LINES};
use tidegate_core::listen::bind::ListenAddress;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::traffic::Traffic;
use tidegate_entity::kind::plugin_declaration::UnsupportedPlugins;
use tidegate_entity::{Entity, Kind};
use tidegate_limits::counter::Counters;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::live::LiveSnapshot;
use uuid::Uuid;

use crate::options::{BodyOptions, ClientLimits, ClientTimeouts, EnabledHeaders, ProxyOptions};
use crate::tests::client::{TestClient, TestResponse};
use crate::upstream::dns_options::DnsOptions;
use crate::upstream::options::{UpstreamOptions, UpstreamTlsDefaults};
use crate::{Proxy, ProxyExtras};

/// A running proxy. Dropping it stops the proxy.
pub struct Gateway {
    runtime: tokio::runtime::Runtime,
    proxy: Option<Proxy>,
    live: Arc<LiveSnapshot>,
    builder: SnapshotBuilder,
    pub traffic: Arc<Traffic>,
    pub counters: Arc<Counters>,
    pub log: tempfile::TempDir,
    access_log: AccessLog,
    /// Number of connections that the test opened.
    opened_connections: Cell<u64>,
}

impl Gateway {
    /// Starts a proxy with one route, `/`, to `backend`.
    pub fn new(backend: SocketAddr) -> Self {
        Self::with(backend, json!({}), json!({}), |_| {})
    }

    /// As `new`, with changed fields of the service and the route, and changed options.
    pub fn with(backend: SocketAddr, service: Value, route: Value, change: impl FnOnce(&mut ProxyOptions)) -> Self {
        Self::with_entities(
            vec![
                entity(Kind::SERVICES, 1, plain_service(backend), service),
                entity(Kind::ROUTES, 2, plain_route(), route),
            ],
            change,
        )
    }

    /// Starts a proxy with these entities as its configuration.
    pub fn with_entities(entities: Vec<Arc<Entity>>, change: impl FnOnce(&mut ProxyOptions)) -> Self {
        Self::with_tools(entities, Tools::none(), change)
    }

    /// As `with_entities`, with these tools for plugins, such as connections to other servers.
    pub fn with_tools(entities: Vec<Arc<Entity>>, tools: Tools, change: impl FnOnce(&mut ProxyOptions)) -> Self {
        Self::start(entities, tools, BodyOptions::default(), change)
    }

    /// As `new`, with these options for bodies.
    pub fn with_bodies(backend: SocketAddr, bodies: BodyOptions) -> Self {
        let entities = vec![
            entity(Kind::SERVICES, 1, plain_service(backend), json!({})),
            entity(Kind::ROUTES, 2, plain_route(), json!({})),
        ];
        Self::start(entities, Tools::none(), bodies, |_| {})
    }

    pub fn start(
        entities: Vec<Arc<Entity>>,
        tools: Tools,
        bodies: BodyOptions,
        change: impl FnOnce(&mut ProxyOptions),
    ) -> Self {
        Self::with_extras(entities, tools, ProxyExtras { bodies, ..ProxyExtras::default() }, change)
    }

    pub fn with_extras(
        entities: Vec<Arc<Entity>>,
        tools: Tools,
        extras: ProxyExtras,
        change: impl FnOnce(&mut ProxyOptions),
    ) -> Self {
        let log = tempfile::tempdir().unwrap();
        let access_log =
            AccessLog::open(LogTarget::File(log.path().join("access.log")), LogFormat::default(), PROXY_QUEUE_LINES)
                .unwrap();
        let mut options = options(access_log.clone());
        change(&mut options);
        let (live, mut builder) =
            (Arc::new(LiveSnapshot::default()), SnapshotBuilder::new(tools, UnsupportedPlugins::default()));
        publish(&live, &mut builder, entities);
        let (traffic, counters) = (Arc::new(Traffic::default()), Arc::<Counters>::default());
        let proxy = Proxy::start_with(
            options,
            extras,
            live.clone(),
            Arc::clone(&counters),
            Arc::clone(&traffic),
            Arc::default(),
        )
        .unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Self {
            runtime,
            proxy: Some(proxy),
            live,
            builder,
            traffic,
            counters,
            log,
            access_log,
            opened_connections: Cell::new(0),
        }
    }

    /// Replaces the configuration.
    pub fn reload(&mut self, entities: Vec<Arc<Entity>>) {
        publish(&self.live, &mut self.builder, entities);
    }

    pub fn address(&self) -> SocketAddr {
        self.addresses()[0]
    }

    pub fn addresses(&self) -> &[SocketAddr] {
        self.proxy.as_ref().unwrap().addresses()
    }

    pub fn connect(&self) -> TestClient {
        self.opened_connections.set(self.opened_connections.get() + 1);
        TestClient::connect(self.address())
    }

    /// Sends a request on a new connection and returns the response.
    pub fn fetch(&self, request: &str) -> TestResponse {
        let mut client = self.connect();
        client.send(request.as_bytes());
        client.read_response(request.split(' ').next().unwrap())
    }

    /// Waits until all connections are closed. Returns whether no connection is still counted as open. A connection
    /// counts only once its task runs, so a test that got no response has to wait for another sign of that first.
    pub fn becomes_idle(&self) -> bool {
        let Traffic { accepted, active, reading, writing, waiting, .. } = &*self.traffic;
        until(|| {
            accepted.load(Relaxed) >= self.opened_connections.get()
                && [active, reading, writing, waiting].iter().all(|gauge| gauge.load(Relaxed) == 0)
        })
    }

    /// Returns the lines of the access log so far.
    pub fn log_lines(&self) -> Vec<String> {
        self.access_log.flush(Duration::from_secs(5));
        let text = std::fs::read_to_string(self.log.path().join("access.log")).unwrap();
        text.lines().map(str::to_owned).collect()
    }

    pub fn hand_over(&self) {
        self.runtime.block_on(self.proxy.as_ref().unwrap().hand_over(Duration::from_secs(10)));
    }

    /// Stops the proxy gracefully. Fails if that takes until idle connections time out.
    pub fn drain(&mut self, limit: Duration) {
        if let Some(proxy) = self.proxy.take() {
            let drained = async { tokio::time::timeout(Duration::from_secs(45), proxy.drain(limit)).await };
            self.runtime.block_on(drained).expect("the proxy drains");
        }
    }
}

impl Drop for Gateway {
    fn drop(&mut self) {
        self.drain(Duration::ZERO);
    }
}

fn publish(live: &LiveSnapshot, builder: &mut SnapshotBuilder, entities: Vec<Arc<Entity>>) {
    let (snapshot, problems) = builder.build(entities, Revision::default());
    assert_eq!(problems, []);
    live.publish(Arc::new(snapshot), Duration::ZERO);
}

/// Waits at most 10 s for a condition. Returns whether it was met.
pub fn until(condition: impl Fn() -> bool) -> bool {
    let end = Instant::now() + Duration::from_secs(10);
    while Instant::now() < end {
        if condition() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    condition()
}

/// Returns an entity with the fields of `doc`, changed by those of `changes`.
pub fn entity(kind: Kind, id: u128, mut doc: Value, changes: Value) -> Arc<Entity> {
    doc["id"] = json!(Uuid::from_u128(id));
    doc.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    Arc::new(Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
}

pub fn plain_service(backend: SocketAddr) -> Value {
    json!({
        "name": "s", "protocol": "http", "host": backend.ip().to_string(), "port": backend.port(), "path": null,
        "retries": 2, "connect_timeout": 60000, "write_timeout": 60000, "read_timeout": 60000, "tls_verify": null,
        "tls_verify_depth": null, "enabled": true
    })
}

pub fn plain_route() -> Value {
    json!({
        "name": "r", "protocols": ["http", "https"], "methods": null, "hosts": null, "paths": ["/"], "headers": null,
        "snis": null, "https_redirect_status_code": 426, "strip_path": false, "preserve_host": false,
        "request_buffering": true, "response_buffering": true, "regex_priority": 0, "path_handling": "v0",
        "service": {"id": Uuid::from_u128(1)}
    })
}

/// Returns a loopback address that differs from 127.0.0.1, because other tests of this process rely on closed ports
/// there.
pub fn loopback() -> ListenAddress {
    ListenAddress::plain(SocketAddr::from((Ipv4Addr::new(127, 0, 0, 3), 0)))
}

fn options(access_log: AccessLog) -> ProxyOptions {
    ProxyOptions {
        listen: vec![loopback()],
        workers: 1,
        certificates: None,
        trusted_ips: Vec::new(),
        real_ip_header: http::HeaderName::from_static("x-real-ip"),
        real_ip_from_proxy_protocol: false,
        real_ip_recursive: false,
        response_headers: EnabledHeaders {
            server: true,
            via: true,
            proxy_latency: true,
            response_latency: true,
            upstream_latency: true,
            admin_latency: true,
            upstream_status: false,
            request_id: true,
        },
        request_id_upstream: true,
        client_max_body_size: 0,
        port_maps: Vec::new(),
        error_default_type: "text/plain".to_owned(),
        allow_debug_header: false,
        allow_fly_replay: false,
        keepalive_requests: 0,
        client_timeouts: ClientTimeouts::default(),
        client_limits: ClientLimits::default(),
        head: HeadLimits::default(),
        upstream: UpstreamOptions {
            connections_max: 1_000,
            keepalive_pool_size: 16,
            keepalive_max_requests: 0,
            keepalive_idle_timeout: Duration::from_secs(60),
            trusted_certificates: Vec::new(),
            tls: UpstreamTlsDefaults::default(),
            dns: DnsOptions::default(),
            head_bytes: 64 * 1024,
        },
        access_log,
    }
}
