//! A service that hangs exhausts a resource of the node. Its excess gets 503, and a healthy service loses nothing.

mod clients;
mod quiet_responses;
mod servers;

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::harness::process::{Node, free_address};
use crate::harness::streams::add_route;
use crate::harness::time_limits::WAIT_MAX;
use crate::proxy::isolation::clients::Clients;
use crate::proxy::isolation::servers::Server;

/// Timeout of the service that hangs; longer than any test.
const HANG_MS: u64 = 600_000;
const EVENT_STREAMS: usize = 20;

/// Returns a plugin that may call this server.
type PluginFor = fn(SocketAddr) -> Value;

#[derive(Clone, Copy, Debug)]
struct Case {
    workers: &'static str,
    memory: &'static str,
    files: Option<usize>,
    is_http2: bool,
    hung: Server,
    hung_plugin: Option<PluginFor>,
    healthy_plugin: Option<PluginFor>,
    /// Length in bytes of the bodies for the service that hangs.
    upload_bytes: usize,
    /// Requests per second to the service that hangs.
    rate: u32,
    /// Number of concurrent requests to the healthy service.
    healthy_at_once: usize,
    /// Number of rounds of such requests after the first 503.
    rounds: usize,
    /// The label of the metric, and a part of the cause.
    limit: (&'static str, &'static str),
}

const MEMORY: Case = Case {
    workers: "1",
    memory: "8m",
    files: None,
    is_http2: false,
    hung: Server::NeverAnswers,
    hung_plugin: None,
    healthy_plugin: None,
    upload_bytes: 0,
    rate: 1_000,
    healthy_at_once: 4,
    rounds: 10,
    limit: ("memory", "client_memory_max"),
};
const CONNECTIONS: Case =
    Case { memory: "64m", files: Some(512), rate: 400, limit: ("connections", "client connection"), ..MEMORY };
const SOCKETS: Case = Case { is_http2: true, limit: ("upstreams", "outgoing socket"), ..CONNECTIONS };

fn lambda(server: SocketAddr) -> Value {
    json!({"name": "aws-lambda", "config": {"host": "127.0.0.1", "port": server.port(), "disable_https": true,
        "function_name": "a", "aws_region": "a", "aws_key": "a", "aws_secret": "a", "timeout": HANG_MS}})
}

fn lua(server: SocketAddr) -> Value {
    let code = format!(
        r"local tcp = ngx.socket.connect('127.0.0.1', {})
          if not tcp then ngx.sleep(100) end
          tcp:send('GET / HTTP/1.0\r\n\r\n')
          assert(tcp:receive())",
        server.port()
    );
    json!({"name": "pre-function", "config": {"access": [code]}})
}

fn queue(_: SocketAddr) -> Value {
    json!({"name": "concurrency-limiting",
        "config": {"limit": 1, "limit_by": "service", "queue_size": 10_000, "queue_timeout": 60_000}})
}

fn add_service(node: &Node, name: &str, server: Server, plugin: Option<PluginFor>) {
    let address = server.start();
    let tags = Vec::from_iter((server == Server::NeverAnswersHttp2).then_some("http-version:2"));
    let service = json!({"url": format!("http://{address}"), "tags": tags, "connect_timeout": HANG_MS,
        "read_timeout": HANG_MS, "write_timeout": HANG_MS});
    node.admin_ok("PUT", &format!("/services/{name}"), &service);
    node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
    if let Some(plugin) = plugin {
        node.admin_ok("POST", &format!("/services/{name}/plugins"), &plugin(address));
    }
}

fn start(case: Case, stream_listen: &str) -> Node {
    let address = free_address();
    let listen = format!("{address} http2 reuseport backlog=4096");
    let mut node = Node::new([
        ("proxy_listen", &*listen),
        ("stream_listen", stream_listen),
        ("nginx_worker_processes", case.workers),
        ("client_memory_max", case.memory),
        // All requests come from one address. On a busy machine, they would be refused together for CPU time.
        ("cpu_shedding", "off"),
    ]);
    node.proxy = address;
    node.limits = case.files.map(|files| format!("ulimit -n {files}"));
    let node = node.into_ready();
    add_service(&node, "hung", case.hung, case.hung_plugin);
    add_service(&node, "healthy", Server::Healthy, case.healthy_plugin);
    add_service(&node, "streams", Server::Healthy, None);
    node
}

async fn ask_healthy(clients: Clients, case: Case) -> Result<()> {
    let body = Bytes::from(vec![b'a'; case.upload_bytes.min(100_000)]);
    let requests = (0..case.healthy_at_once).map(|_| async {
        let response = clients.send("/healthy", body.clone()).await?;
        ensure!(response.status() == 200, "{response:?}");
        ensure!(response.collect().await?.to_bytes() == "ok");
        Ok(())
    });
    timeout(WAIT_MAX, try_join_all(requests)).await?.map(drop)
}

async fn ask_hung(clients: Clients, body: Bytes) -> Result<()> {
    let response = clients.send("/hung", body).await?;
    if response.status() == 200 {
        anyhow::bail!("a response that had begun has ended: {:?}", response.collect().await.map(drop));
    }
    ensure!(response.status() == 503 && response.headers().contains_key("retry-after"), "{response:?}");
    Ok(())
}

/// Runs the traffic. Returns the largest number of requests that have waited for the service that hangs.
async fn run(clients: Clients, case: Case) -> Result<usize> {
    let mut streams = JoinSet::new();
    for _ in 0..EVENT_STREAMS {
        streams.spawn(clients.send("/streams/events", Bytes::new()).await?.collect());
    }

    let body = Bytes::from(vec![b'a'; case.upload_bytes]);
    let mut ticks = interval(Duration::from_secs(1) / case.rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut hung = JoinSet::new();
    let mut healthy = Box::pin(ask_healthy(clients.clone(), case));
    let mut waiting_max = 0;
    let mut refused = 0;
    let mut rounds = 0;
    while rounds < case.rounds {
        tokio::select! {
            _ = ticks.tick() => {
                hung.spawn(ask_hung(clients.clone(), body.clone()));
                waiting_max = waiting_max.max(hung.len());
            }
            Some(ended) = hung.join_next() => {
                ended?.with_context(|| format!("one of {waiting_max} requests to the hung service"))?;
                refused += 1;
            }
            ended = &mut healthy => {
                ended.context("a request to the healthy service")?;
                rounds += usize::from(refused > 0);
                healthy.set(ask_healthy(clients.clone(), case));
            }
            _ = streams.join_next() => anyhow::bail!("an event stream ended while {waiting_max} requests waited"),
        }
    }
    Ok(waiting_max)
}

/// Returns the node and the result of `run`.
async fn check(case: Case) -> (Node, usize) {
    let mut node = start(case, "off");
    let waiting_max = timeout(3 * WAIT_MAX, run(Clients::new(node.proxy, case.is_http2), case)).await.unwrap();
    let waiting_max = waiting_max.unwrap_or_else(|error| panic!("{error:#}\n{case:?}\n{}", node.log()));

    let (label, cause) = case.limit;
    let count = |name: &str, label: &str| node.metric(&format!("tidegate_{name}_total{{limit=\"{label}\"}}")).unwrap();
    assert!(count("requests_shed", label) > 0.0, "{}", node.log());
    assert_eq!(["memory", "upstreams"].map(|label| count("client_connections_closed", label)), [0.0; 2]);
    node.wait_for("the log does not name the service", WAIT_MAX, |node| {
        node.log().lines().any(|line| line.contains(cause) && line.contains("hung"))
    });
    node.wait_for("no failure has the cause", WAIT_MAX, |node| {
        node.read("/cluster/failures?status=503").to_string().contains("too many requests wait for the service: ")
    });
    (node, waiting_max)
}

#[tokio::test]
async fn a_service_that_never_answers_gets_the_memory_that_others_leave() {
    let (_, waiting_max) = check(MEMORY).await;
    assert!(waiting_max > 256, "half of the memory has room for 256 requests, but {waiting_max} waited");
}

#[tokio::test]
async fn shared_http2_connections_outlast_an_http2_service_that_hangs() {
    // More requests fit into this memory than into one connection.
    check(Case { is_http2: true, hung: Server::NeverAnswersHttp2, memory: "20m", rate: 500, ..MEMORY }).await;
}

#[tokio::test]
async fn uploads_that_are_never_read_block_no_others() {
    check(Case { hung: Server::NeverReads, upload_bytes: 16 << 20, rate: 100, ..MEMORY }).await;
    check(Case { is_http2: true, hung: Server::NeverAnswersHttp2, upload_bytes: 200_000, rate: 200, ..MEMORY }).await;
}

#[tokio::test]
async fn a_service_that_stalls_after_its_head_gets_no_more_requests_and_no_response_is_cut() {
    for case in [MEMORY, CONNECTIONS, SOCKETS] {
        let (node, _) = check(Case { hung: Server::Stalls, rate: 200, ..case }).await;
        node.wait_for_log("open_responses=");
    }
}

#[tokio::test]
async fn the_queue_of_a_limit_leaves_memory_for_others() {
    check(Case { hung_plugin: Some(queue), ..MEMORY }).await;
}

#[tokio::test]
async fn a_service_that_never_accepts_leaves_client_connections_for_others() {
    check(Case { hung: Server::NeverAccepts, ..CONNECTIONS }).await;
}

#[tokio::test]
async fn a_service_that_hangs_leaves_sockets_for_other_services_and_their_plugins() {
    check(Case { healthy_plugin: Some(lua), healthy_at_once: 8, ..SOCKETS }).await;
}

#[tokio::test]
async fn a_server_of_a_plugin_that_hangs_leaves_sockets_for_other_servers() {
    for plugin in [lambda as PluginFor, lua] {
        check(Case { hung_plugin: Some(plugin), healthy_plugin: Some(plugin), ..CONNECTIONS }).await;
    }
}

#[tokio::test]
async fn streams_that_cannot_connect_leave_sockets_for_requests() {
    let listener = free_address();
    let mut node = start(SOCKETS, &listener.to_string());
    let service = json!({"url": format!("tcp://{}", Server::NeverAccepts.start()), "connect_timeout": HANG_MS});
    add_route(&node, "database", "tcp", listener, service);

    // The node has 192 outgoing sockets.
    let _connecting = [(); 180].map(|()| TcpStream::connect(listener).unwrap());
    node.wait_for("streams are missing", WAIT_MAX, |node| {
        node.metrics().contains(r#"tidegate_streams_open{protocol="tcp"} 180"#)
    });
    let clients = Clients::new(node.proxy, true);
    let responses = try_join_all((0..50).map(|_| clients.send("/streams/events", Bytes::new()))).await.unwrap();
    assert!(responses.iter().all(|response| response.status() == 200));
    node.wait_for_log(r#"service="database""#);
}

/// Checks a node with the workers and the memory for clients that the Machine of `fly.toml` has.
async fn check_small_node(case: Case) {
    let (node, _) = check(Case { workers: "2", memory: "64m", rounds: 150, ..case }).await;
    let peak = node.memory().data_peak_mb;
    println!("{:?}, {} a second, HTTP/2 clients: {}: {peak:.0} MB", case.hung, case.rate, case.is_http2);
    assert!(peak < 3.0 * 64.0, "{peak} MB");
}

#[tokio::test]
#[ignore = "suite isolation: measures the memory of the release program, with 10,000 open files"]
async fn a_small_node_serves_others_however_a_service_hangs() {
    for is_http2 in [false, true] {
        let case = Case { is_http2, ..MEMORY };
        check_small_node(case).await;
        check_small_node(Case { hung: Server::NeverAccepts, ..case }).await;
        check_small_node(Case { hung: Server::NeverAnswersHttp2, ..case }).await;
        check_small_node(Case { upload_bytes: 60_000, rate: 200, ..case }).await;
        check_small_node(Case { hung_plugin: Some(lambda), healthy_plugin: Some(lambda), ..case }).await;
    }
}
