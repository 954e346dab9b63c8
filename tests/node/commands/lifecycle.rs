//! Start, signals and shutdown of a node: which ports are open, and what happens to running requests.

use std::io::{BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Stdio;
use std::sync::{Mutex, mpsc};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, free_address, settings_of};
use crate::harness::signal::{self, Signal};
use crate::harness::tcp_relay::{Break, TcpRelay};
use crate::harness::time_limits::WAIT_MAX;

const NO_SETTINGS: [(&str, &str); 0] = [];

/// A backend that reports each request and holds its response until the test releases it.
struct PausedBackend {
    backend: Backend,
    requests: mpsc::Receiver<()>,
    release: mpsc::Sender<()>,
}

impl PausedBackend {
    fn start() -> Self {
        let ((request_sender, requests), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        let (request_sender, released) = (Mutex::new(request_sender), Mutex::new(released));
        let backend = Backend::with_handler(move |mut stream| {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            while read_head(&mut reader).is_some() {
                let _ = request_sender.lock().unwrap().send(());
                if released.lock().unwrap().recv().is_err() {
                    return;
                }
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
            }
        });
        Self { backend, requests, release }
    }
}

/// Starts a node whose route `/r` leads to a [`PausedBackend`], and sends one request that waits for its response.
fn node_with_running_request() -> (Node, PausedBackend, TcpStream) {
    let (node, backend) = (Node::started(NO_SETTINGS), PausedBackend::start());
    add_route(&node, &backend.backend.url());
    let mut running = connect(node.proxy).unwrap();
    running.write_all(b"GET /r HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    backend.requests.recv_timeout(WAIT_MAX).unwrap();
    (node, backend, running)
}

fn add_route(node: &Node, url: &str) {
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": url}));
    node.admin_ok("POST", "/services/s/routes", &json!({"name": "r", "paths": ["/r"]}));
}

fn connect(address: SocketAddr) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect_timeout(&address, WAIT_MAX)?;
    stream.set_read_timeout(Some(WAIT_MAX))?;
    Ok(stream)
}

fn status(node: &Node, address: SocketAddr, path: &str) -> Option<u16> {
    node.get(address, path).ok().map(|response| response.status)
}

fn wait_until_proxy_closed(node: &mut Node) {
    node.wait_for("the proxy still accepts", WAIT_MAX, |node| connect(node.proxy).is_err());
}

#[test]
fn a_prefix_can_run_one_node_and_health_reports_it() {
    let mut node = Node::new(NO_SETTINGS);
    let run = |node: &Node, words: &str| {
        let output = node.command(words).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    assert_eq!(run(&node, "health").0, Some(1));
    node.start_ready();
    assert_eq!(run(&node, "health").0, Some(0));
    let (code, again) = run(&node, "start");
    assert!(code == Some(1) && again.starts_with("Error: tidegate is already running in "), "{again}");
    let (code, export) = run(&node, "config db_export -");
    assert!(code == Some(0) && export.contains("from the node at"), "{export}");
    assert_eq!(run(&node, "stop").0, Some(0));
    assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
    assert_eq!(run(&node, "health").0, Some(1));
}

#[test]
fn sigterm_finishes_running_requests_and_accepts_no_new_ones() {
    let (mut node, backend, mut running) = node_with_running_request();
    node.signal(Signal::TERM);
    wait_until_proxy_closed(&mut node);
    backend.release.send(()).unwrap();
    let mut response = String::new();
    running.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200 OK") && response.ends_with("ok"), "{response}");
    assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
}

#[test]
fn a_second_signal_ends_the_node_at_once() {
    let (mut node, _backend, _running) = node_with_running_request();
    node.signal(Signal::TERM);
    wait_until_proxy_closed(&mut node);
    node.signal(Signal::INT);
    assert_eq!(
        node.wait_for_exit(WAIT_MAX),
        Some(0),
        "the second signal must end the node although a request is running"
    );
}

#[test]
fn a_second_signal_ends_the_wait_for_a_database_that_hangs() {
    let (database, backend) = (Server::shared().create_database(), Backend::responding_ok());
    let distance = TcpRelay::to(database.port);
    let mut node = Node::started(settings_of(&Database { port: distance.port, name: database.name.clone() }));
    add_route(&node, &backend.url());
    node.admin_ok("POST", "/plugins", &json!({"name": "rate-limiting", "config": {"day": 9, "policy": "cluster"}}));
    assert_eq!(node.stop(WAIT_MAX), Some(0));

    // The node waits for these counts, and cannot store its own before it has them.
    distance.break_at(&["SELECT id, book FROM counts"], Break::Silence);
    node.change_setting("pg_timeout", "600000");
    node.change_setting("drain_timeout", "600");
    node.start();
    node.wait_for("the node does not read the counts", WAIT_MAX, |_| distance.has_broken());
    node.wait_ready(WAIT_MAX);
    assert_eq!(status(&node, node.proxy, "/r"), Some(200));

    node.signal(Signal::TERM);
    wait_until_proxy_closed(&mut node);
    node.signal(Signal::INT);
    assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
    node.wait_for_log("second stop signal");
    node.wait_for_log("keep this node's disk");
}

#[test]
fn a_draining_node_serves_requests_and_reports_not_ready() {
    let mut node = Node::started([("drain_delay", "600")]);
    node.signal(Signal::QUIT);
    node.watch("the node does not report that it is draining", WAIT_MAX, |node| {
        status(node, node.status, "/status/ready") == Some(503)
    });
    assert_eq!(status(&node, node.proxy, "/nothing"), Some(404));
    assert_eq!(node.stop(WAIT_MAX), Some(0));
}

#[test]
fn log_files_are_reopened_on_sighup() {
    let logs = [("proxy_error_log", "logs/error.log"), ("proxy_access_log", "logs/access.log")];
    let mut node = Node::started(logs);
    let folder = node.prefix().join("logs");
    for name in ["access.log", "error.log"] {
        std::fs::rename(folder.join(name), folder.join(format!("{name}.1"))).unwrap();
    }
    node.signal(Signal::HUP);
    node.wait_for("the log files are not created again", WAIT_MAX, |node| {
        let _ = node.get(node.proxy, "/after");
        let text = |name| std::fs::read_to_string(folder.join(name)).unwrap_or_default();
        text("error.log").contains("opened again") && text("access.log").contains("GET /after")
    });
}

/// The signals of nginx that neither stop a node nor reopen its logs.
const IGNORED_SIGNALS: [Signal; 5] = [Signal::USR2, Signal::WINCH, Signal::ALARM, Signal::IO, Signal::PIPE];

#[test]
fn sigusr1_reopens_the_logs_and_other_signals_end_neither_a_node_nor_its_drain() {
    let settings = [("proxy_error_log", "error.log"), ("proxy_access_log", "access.log"), ("drain_delay", "600")];
    let mut node = Node::started(settings);
    let logs = ["access.log", "error.log"].map(|name| node.prefix().join(name));
    for readiness in [200, 503] {
        node.wait_for("the readiness is wrong", WAIT_MAX, |node| {
            status(node, node.status, "/status/ready") == Some(readiness)
        });
        for log in &logs {
            std::fs::remove_file(log).unwrap();
        }

        for signal in IGNORED_SIGNALS.into_iter().chain([Signal::USR1]) {
            node.signal(signal);
        }
        node.wait_for("the logs are not created again", WAIT_MAX, |_| logs.iter().all(|log| log.exists()));
        assert_eq!(status(&node, node.proxy, "/"), Some(404));
        node.signal(Signal::TERM);
    }
    assert_eq!(node.wait_for_exit(WAIT_MAX), Some(0));
}

#[test]
fn the_signals_of_nginx_do_not_end_a_start() {
    let database = TcpListener::bind(free_address()).unwrap();
    let port = database.local_addr().unwrap().port().to_string();
    let node = Node::new([("database", "postgres"), ("pg_port", &port), ("pg_timeout", "60000")]);
    let mut start = node.command("start --run-migrations").stderr(Stdio::null()).spawn().unwrap();

    let connection = database.accept().unwrap();
    for sent in IGNORED_SIGNALS.into_iter().chain([Signal::USR1, Signal::HUP]) {
        signal::send(start.id(), sent);
    }
    drop((database, connection));
    assert_eq!(start.wait().unwrap().code(), Some(1), "the start ends with the error about its database");
}

#[test]
fn a_declarative_configuration_survives_a_restart() {
    let mut node = Node::new([("database", "off")]);
    let text = "_format_version: '3.0'\nservices:\n- {name: s, url: 'http://127.0.0.1:1', routes: [{paths: [/r]}]}\n";
    let mut first = node.command("start");
    let mut first = first.env("TIDEGATE_DECLARATIVE_CONFIG_STRING", text).stderr(Stdio::null()).spawn().unwrap();
    node.wait_ready(WAIT_MAX);
    assert_eq!(status(&node, node.proxy, "/r"), Some(502));
    assert_eq!(node.admin("POST", "/consumers", &json!({"username": "a"})).unwrap().status, 405);
    first.kill().unwrap();
    first.wait().unwrap();

    node.start_ready();
    assert_eq!(status(&node, node.proxy, "/r"), Some(502), "the last configuration must be served again");
}

#[test]
fn the_proxy_stays_closed_without_a_configuration() {
    let unused_port = free_address().port().to_string();
    // With a timeout of an hour, a write that waited for the database would get no response.
    let mut node = Node::new([("database", "postgres"), ("pg_port", &unused_port), ("pg_timeout", "3600000")]);
    node.start();
    node.wait_for("the log does not name the reason", WAIT_MAX, |node| node.log().contains("the database is away"));
    assert_eq!(status(&node, node.status, "/status/ready"), Some(503));
    assert!(connect(node.proxy).is_err());
    assert_eq!(node.admin("POST", "/consumers", &json!({"username": "a"})).unwrap().status, 503);
    assert_eq!(node.stop(WAIT_MAX), Some(0));
}

#[test]
fn a_route_written_on_one_node_is_served_by_another() {
    let settings = settings_of(&Server::shared().create_database());
    let (one, mut two) = (Node::started(settings.clone()), Node::started(settings));
    add_route(&one, &Backend::responding_ok().url());
    two.wait_for("the route is not active", WAIT_MAX, |two| status(two, two.proxy, "/r") == Some(200));
}

#[test]
fn secrets_are_neither_logged_nor_returned() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(secret.path(), "hush-hush\n").unwrap();
    let path = secret.path().to_str().unwrap();
    let settings = [
        ("admin_token", "a-token-of-mine"),
        ("database", "embedded"),
        ("pg_password_file", path),
        ("log_level", "debug"),
    ];
    let mut node = Node::started(settings);
    assert_eq!(node.admin("GET", "/", &Value::Null).unwrap().status, 401);
    let mut stream = connect(node.admin).unwrap();
    stream
        .write_all(
            b"GET / HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nKong-Admin-Token: a-token-of-mine\r\n\r\n",
        )
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(
        response.contains("\"pg_password\":\"******\"") && response.contains("\"admin_token\":\"******\""),
        "{response}"
    );
    node.wait_for("nothing is logged", WAIT_MAX, |node| node.log().contains("serves"));
    let log = node.log();
    assert!(!log.contains("hush-hush") && !log.contains("a-token-of-mine"), "{log}");
}
