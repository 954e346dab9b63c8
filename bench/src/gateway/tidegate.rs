//! A single node of any build, with one worker and all its threads on the core of the gateways.

use std::fs::File;
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::BenchResult;
use crate::cores::GATEWAY_CORE;
use crate::gateway::certificates;
use crate::harness::fleet::SECRET;
use crate::harness::gauges::{self, Memory};
use crate::harness::process::{Node, free_address};
use crate::harness::signal::Signal;
use crate::scenario::client::Client;
use crate::workload::{KEY, Workload};

/// Maximum time for a start or a response; enough for 100,000 entities or valgrind on a busy machine.
pub const WAIT_MAX: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Returns `named`, or by default the `tidegate` program in the folder of this benchmark program.
pub fn program(named: Option<&Path>) -> BenchResult<PathBuf> {
    let beside = std::env::current_exe()?.with_file_name("tidegate");
    let program = named.unwrap_or(&beside);
    let missing = |_| format!("no program {}: build it with `cargo build --release --workspace`", program.display());
    Ok(program.canonicalize().map_err(missing)?)
}

/// Prepares a node without a store.
pub fn declarative(program: &Path, configuration: &Value) -> BenchResult<Node> {
    let (mut node, file) = node_with_file(program, configuration)?;
    node.change_setting("database", "off");
    node.change_setting("declarative_config", &file.to_string_lossy());
    Ok(node)
}

/// Prepares a node with the embedded store. Also returns the peak memory of `config db_import` in MB.
pub fn imported(program: &Path, configuration: &Value) -> BenchResult<(Node, f64)> {
    let (mut node, file) = node_with_file(program, configuration)?;
    node.change_setting("database", "embedded");
    let log = File::create(node.log_path())?;
    let mut import = node.command("config db_import").arg(file).stdout(log.try_clone()?).stderr(log).spawn()?;

    let mut peak_mb = 0.0;
    while let Some(memory) = gauges::memory(import.id()) {
        peak_mb = memory.peak_mb;
        std::thread::sleep(POLL_INTERVAL);
    }
    if !import.wait()?.success() {
        return Err(format!("config db_import has failed: {}", node.log()).into());
    }
    Ok((node, peak_mb))
}

/// Prepares a node for a workload. The baselines of instructions depend on these entities and settings.
pub fn for_workload(program: &Path, workload: Workload, backend: SocketAddr) -> BenchResult<Node> {
    let route = json!({"name": workload.route(), "paths": [format!("/{}", workload.route())]});
    let configuration = json!({
        "_format_version": "3.0",
        "services": [{"name": "s", "url": format!("http://{backend}"), "routes": [route], "plugins": workload.plugins()}],
        "consumers": [{
            "username": "bench",
            "keyauth_credentials": [{"key": KEY}],
            "jwt_secrets": [{"key": "bench", "secret": "bench-secret"}],
            "acls": [{"group": "bench"}],
        }],
    });

    let mut node = declarative(program, &configuration)?;
    node.change_setting("admin_listen", "off");
    if workload.is_limited() {
        node.change_setting("cluster_secret", SECRET);
        node.change_setting("cluster_listen", &free_address().to_string());
    }
    if workload == Workload::Typical {
        node.change_setting("proxy_access_log", &node.prefix().join("access.log").to_string_lossy());
    }
    if workload == Workload::H2 {
        add_tls(&mut node)?;
    }
    Ok(node)
}

/// Adds the listener for TLS and HTTP/2, with a certificate in the node's prefix.
pub fn add_tls(node: &mut Node) -> BenchResult<()> {
    let pem = certificates::create(node.prefix())?;
    node.change_setting("ssl_cert", &pem.to_string_lossy());
    node.change_setting("ssl_cert_key", &pem.to_string_lossy());
    let options = "reuseport backlog=16384";
    node.change_setting("proxy_listen", &format!("{} {options}, {} http2 ssl {options}", node.proxy, node.proxytls));
    Ok(())
}

/// Puts the words of `tool` before the node's command line.
pub fn run_under(node: &mut Node, tool: &[String]) {
    let quoted: String = tool.iter().map(|word| format!("'{}' ", word.replace('\'', r"'\''"))).collect();
    node.limits = Some(format!(r#"exec taskset -c {GATEWAY_CORE} {quoted}"$0" "$@""#));
}

/// Starts a node, and returns the time until its proxy is open.
pub fn start(node: &mut Node) -> BenchResult<Duration> {
    let start = Instant::now();
    node.start();
    wait_until_it_listens(node.pid(), node.proxy).map_err(|error| format!("{error}; its log:\n{}", node.log()))?;
    Ok(start.elapsed())
}

/// Ends a node by a signal that it does not handle. After SIGKILL, valgrind could not write its counts or delete its pipes.
pub fn abort(mut node: Node) {
    node.signal(Signal::VTALARM);
    node.wait_for_exit(WAIT_MAX);
}

/// Waits until a process accepts connections. Not `Node::wait_ready`, whose requests would add to the cost of a start.
pub fn wait_until_it_listens(pid: u32, address: SocketAddr) -> BenchResult<()> {
    let start = Instant::now();
    while TcpStream::connect(address).is_err() {
        if start.elapsed() > WAIT_MAX || gauges::memory(pid).is_none() {
            return Err("the gateway does not accept connections".into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns the memory of a node, or an error with its log if it has ended.
pub fn memory(node: &Node) -> BenchResult<Memory> {
    Ok(gauges::memory(node.pid()).ok_or_else(|| format!("the node has ended; its log:\n{}", node.log()))?)
}

/// Sends requests until the proxy has a route for `path`. The route must respond with the status `expected`.
pub fn wait_for_route(client: &mut Client, path: &str, expected: u16) -> BenchResult<()> {
    let start = Instant::now();
    loop {
        let status = client.request("GET", path, &[], b"", WAIT_MAX).map_err(|error| error.text)?.status;
        if status == expected {
            return Ok(());
        }
        if status != 404 || start.elapsed() > WAIT_MAX {
            return Err(format!("GET {path} has the status {status} instead of {expected}").into());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Returns a node, and the path of a file with `configuration` in its prefix.
fn node_with_file(program: &Path, configuration: &Value) -> BenchResult<(Node, PathBuf)> {
    let mut node = Node::new([
        ("nginx_worker_processes", "1"),
        ("nginx_http_keepalive_requests", "100000000"),
        ("upstream_keepalive_max_requests", "100000000"),
    ]);
    node.program = Some(program.into());
    node.change_setting("proxy_listen", &format!("{} reuseport backlog=16384", node.proxy));
    run_under(&mut node, &[]);

    let file = node.prefix().join("bench.json");
    std::fs::write(&file, configuration.to_string())?;
    Ok((node, file))
}
