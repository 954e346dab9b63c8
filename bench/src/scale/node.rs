//! A tidegate node with a generated configuration of a given size.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use std::net::SocketAddr;
use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::{RunningGateway, TlsFiles, free_address, tidegate};
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::valgrind::InstructionCounter;
use tidegate_bench::workload::KEY;

use crate::command::{self, ProcessCost};

const WARM_UP: Duration = Duration::from_secs(1);
/// Time after which the node has returned the memory of its start to the system. The allocator keeps free memory for ten
/// seconds.
pub const SETTLE: Duration = Duration::from_secs(15);
/// Length of the backend's response bodies in bytes.
pub const RESPONSE_LEN: usize = 1024;

/// Size of a generated configuration.
#[derive(Clone, Copy, Default)]
pub struct ConfigurationSize {
    /// Number of routes besides the one that the load uses.
    pub routes: usize,
    /// Number of consumers with one key each.
    pub consumers: usize,
    /// Whether the service has the plugins key-auth and rate-limiting.
    pub with_plugins: bool,
}

/// A running node with the address of its Admin API.
pub struct MeasuredNode {
    pub gateway: RunningGateway,
    pub admin: SocketAddr,
    /// Time from the start of the process until its proxy accepted a connection.
    pub start_time: Duration,
}

/// The store of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeStore {
    /// No store: the configuration is in memory, and `POST /config` replaces it.
    Off,
    Embedded,
}

/// Returns a declarative configuration. `changed` is part of the path of the last route.
pub fn configuration(size: ConfigurationSize, backend: SocketAddr, changed: &str) -> Value {
    let mut routes = vec![json!({"name": "plain", "paths": ["/plain"]})];
    routes.extend((0..size.routes).map(tidegate::route));
    routes.push(json!({"name": "changed", "paths": [format!("/changed-{changed}")]}));
    let plugins = if size.with_plugins {
        json!([{"name": "key-auth"}, {"name": "rate-limiting", "config": {"minute": 1_000_000_000, "policy": "local"}}])
    } else {
        json!([])
    };
    let consumer =
        |n: usize| json!({"username": format!("c{n}"), "keyauth_credentials": [{"key": format!("key-{n}")}]});
    let mut consumers = vec![json!({"username": "bench", "keyauth_credentials": [{"key": KEY}]})];
    consumers.extend((0..size.consumers).map(consumer));
    json!({
        "_format_version": "3.0",
        "services": [{"name": "s", "url": format!("http://{backend}"), "routes": routes, "plugins": plugins}],
        "consumers": consumers,
    })
}

impl MeasuredNode {
    /// Starts a node and waits until it accepts connections. Returns it, and its certificate if it has TLS.
    pub fn start(
        program: &Path,
        store: NodeStore,
        tls: bool,
        configuration: &Value,
    ) -> BenchResult<(MeasuredNode, Option<Vec<u8>>)> {
        Self::start_counted(program, store, tls, configuration, None)
    }

    /// Like `start`. A counter gets the instructions of the node, without those of the import into its store.
    pub fn start_counted(
        program: &Path,
        store: NodeStore,
        tls: bool,
        configuration: &Value,
        counter: Option<&InstructionCounter>,
    ) -> BenchResult<(MeasuredNode, Option<Vec<u8>>)> {
        let folder = tempfile::tempdir()?;
        let address = free_address()?;
        let (admin, status) = (free_address()?, free_address()?);
        let tls = tls.then(|| TlsFiles::create(folder.path())).transpose()?;
        let pem = tls.as_ref().map(|tls| std::fs::read(&tls.certificate)).transpose()?;
        let mut command = tidegate::node(program, folder.path(), address, tls.as_ref(), &configuration.to_string())?;
        command.env("TIDEGATE_ADMIN_LISTEN", admin.to_string()).env("TIDEGATE_STATUS_LISTEN", status.to_string());
        if store == NodeStore::Embedded {
            command.env("TIDEGATE_DATABASE", "embedded").env_remove("TIDEGATE_DECLARATIVE_CONFIG");
            import(&command, folder.path())?;
        }
        if let Some(counter) = counter {
            command = counter.wrap(&command);
        }
        let start = Instant::now();
        let mut gateway = RunningGateway::launch(&command, folder, address, tls.map(|tls| tls.address))?;
        gateway.wait_until_it_listens()?;
        Ok((MeasuredNode { gateway, admin, start_time: start.elapsed() }, pem))
    }

    /// Ends the node, and returns what it has used.
    pub fn finish(self) -> BenchResult<ProcessCost> {
        let cost = ProcessCost::of(self.gateway.pid());
        self.gateway.abort()?;
        Ok(cost)
    }

    /// Sends requests at the maximum rate for [`WARM_UP`], so that buffers and connections exist afterwards.
    pub fn warm_up(&self, event_loop: &mut EventLoop) -> BenchResult<()> {
        let requests = [request("/plain/x")];
        let result = event_loop.send(self.gateway.address, &load(&requests, LoadPace::Closed, WARM_UP))?;
        if result.failed > 0 || result.succeeded == 0 {
            return Err(format!("{} requests failed, {} succeeded", result.failed, result.succeeded).into());
        }
        Ok(())
    }
}

pub fn load(requests: &[Vec<u8>], pace: LoadPace, duration: Duration) -> Load<'_> {
    Load {
        requests,
        response_len: RESPONSE_LEN,
        connections: 64,
        connection_per_request: false,
        requires_keep_alive_header: false,
        pace,
        duration,
        stop: None,
    }
}

pub fn request(path: &str) -> Vec<u8> {
    format!("GET {path} HTTP/1.1\r\nHost: bench.test\r\napikey: {KEY}\r\n\r\n").into_bytes()
}

/// Runs `tidegate config db_import` with the settings of a node, and the configuration in its folder.
pub fn import(node: &Command, folder: &Path) -> BenchResult<ProcessCost> {
    command::run(node, &["config".as_ref(), "db_import".as_ref(), folder.join("tidegate.json").as_os_str()])
}
