//! A tidegate node as a child process, on free loopback ports.

use std::ffi::OsString;
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::harness::claim;
use crate::harness::clock::Clock;
use crate::harness::gauges::{self, Memory};
use crate::harness::postgres::Database;
use crate::harness::signal::{self, Signal};
use crate::harness::time_limits::{PAUSE_MAX, PAUSE_MIN, WAIT_MAX, becomes_true, in_time};
use crate::scenario::client::{Client, RequestError, Response};

/// Environment variable with the path of another build of the program, such as a release build. Nodes then run it
/// instead of the build that belongs to the tests.
const PROGRAM: &str = "NODE_PROGRAM";
/// Maximum time until a started node is ready.
pub const START_LIMIT: Duration = Duration::from_secs(60);

/// Returns the program that the environment names, if any.
pub fn other_program() -> Option<OsString> {
    std::env::var_os(PROGRAM)
}

/// Returns the path of the program under test.
pub fn program() -> OsString {
    other_program().or(option_env!("CARGO_BIN_EXE_tidegate").map(OsString::from)).expect("a program to run")
}

/// Returns the path of the last release's program.
pub fn released_program() -> OsString {
    std::env::var_os("RELEASED_PROGRAM")
        .expect("RELEASED_PROGRAM is not set: `tests/run.sh upgrade` builds that program")
}

/// A node with its settings and ports. Its process may be stopped.
pub struct Node {
    /// First, so that the process ends before its files are removed.
    child: Option<Running>,
    settings: Vec<(String, String)>,
    pub admin: SocketAddr,
    pub proxy: SocketAddr,
    /// The proxy's TLS listener.
    pub proxytls: SocketAddr,
    pub status: SocketAddr,
    /// A shell command such as `ulimit -n 256` that limits the process's resources.
    pub limits: Option<String>,
    /// The program to run instead of the one under test.
    pub program: Option<OsString>,
    pub clock: Clock,
    /// The node's directory.
    prefix: TempDir,
}

impl Node {
    /// Creates a node without starting it. `settings` are names and values of settings.
    pub fn new<N: Into<String>, V: Into<String>>(settings: impl IntoIterator<Item = (N, V)>) -> Self {
        let settings = settings.into_iter().map(|(name, value)| (name.into(), value.into())).collect();
        let prefix = tempfile::tempdir().expect("a temporary directory");
        Self {
            settings,
            admin: free_address(),
            proxy: free_address(),
            proxytls: free_address(),
            status: free_address(),
            limits: None,
            program: None,
            clock: Clock::default(),
            prefix,
            child: None,
        }
    }

    /// Creates and starts a node, and waits until it is ready.
    pub fn started<N: Into<String>, V: Into<String>>(settings: impl IntoIterator<Item = (N, V)>) -> Self {
        Self::new(settings).into_ready()
    }

    /// Starts the node, and waits until it is ready.
    pub fn start_ready(&mut self) {
        self.start();
        self.wait_ready(START_LIMIT);
    }

    pub fn into_ready(mut self) -> Self {
        self.start_ready();
        self
    }

    /// Stops the node, changes a setting that `new` received, and starts the node again.
    pub fn restart_with(&mut self, name: &str, value: &str) {
        self.stop(START_LIMIT);
        self.change_setting(name, value);
        self.start_ready();
    }

    /// Changes a setting for the next start.
    pub fn change_setting(&mut self, name: &str, value: &str) {
        self.settings.retain(|(other, _)| other != name);
        self.settings.push((name.to_owned(), value.to_owned()));
    }

    pub fn prefix(&self) -> &Path {
        self.prefix.path()
    }

    pub fn log_path(&self) -> PathBuf {
        self.prefix.path().join("test.log")
    }

    /// Returns the output of all processes of this node so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Starts the process. Call [`Node::wait_ready`] to wait until it serves requests.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "the node runs already");
        let log = File::options().create(true).append(true).open(self.log_path()).expect("a log file");
        let child = self.command("start").stdout(log.try_clone().expect("a log file")).stderr(log).spawn();
        self.child = Some(Running(child.expect("the program starts")));
    }

    /// Returns a command of the `tidegate` program with this node's settings.
    pub fn command(&self, words: &str) -> Command {
        let program = self.program.clone().unwrap_or_else(program);
        let mut command = Command::new(if self.limits.is_some() { "sh".into() } else { program.clone() });
        if let Some(limits) = &self.limits {
            command.args(["-c", &format!("{limits}; exec \"$0\" \"$@\"")]).arg(program);
        }
        command.env_clear().envs(std::env::vars().filter(|(name, _)| !is_setting_of_machine(name)));
        command.envs([self.clock.variable()]).args(words.split(' ')).stdin(Stdio::null());
        let defaults = [
            ("prefix", self.prefix.path().display().to_string()),
            ("admin_listen", self.admin.to_string()),
            ("proxy_listen", format!("{}, {} ssl http2", self.proxy, self.proxytls)),
            ("status_listen", self.status.to_string()),
            ("nginx_worker_processes", "2".to_owned()),
            ("proxy_access_log", "off".to_owned()),
            ("admin_access_log", "off".to_owned()),
        ];
        for (name, value) in defaults {
            command.env(format!("TIDEGATE_{}", name.to_uppercase()), value);
        }
        for (name, value) in &self.settings {
            command.env(format!("TIDEGATE_{}", name.to_uppercase()), value);
        }
        command
    }

    /// Waits until the node reports that it is ready and its proxy port is open. Returns the time taken.
    pub fn wait_ready(&mut self, limit: Duration) -> Duration {
        let start = Instant::now();
        loop {
            let ready = self.get(self.status, "/status/ready").is_ok_and(|response| response.status == 200);
            if ready && std::net::TcpStream::connect_timeout(&self.proxy, Duration::from_secs(1)).is_ok() {
                return start.elapsed();
            }
            let ended = self.child.as_mut().is_some_and(|child| matches!(child.0.try_wait(), Ok(Some(_))));
            assert!(!ended, "the node ended:\n{}", self.log());
            assert!(in_time(start.elapsed(), limit), "the node is not ready within {limit:?}:\n{}", self.log());
            sleep(Duration::from_millis(5));
        }
    }

    /// Sends a GET request on a new connection.
    pub fn get(&self, address: SocketAddr, path: &str) -> Result<Response, RequestError> {
        Client::new(address, false).request("GET", path, &[], b"", Duration::from_secs(5))
    }

    /// Sends an Admin API request with a JSON body on a new connection.
    pub fn admin(&self, method: &str, path: &str, body: &serde_json::Value) -> Result<Response, RequestError> {
        let kind = [("Content-Type".to_owned(), "application/json".to_owned())];
        let (headers, body) = match body {
            serde_json::Value::Null => (&[][..], Vec::new()),
            body => (&kind[..], body.to_string().into_bytes()),
        };
        Client::new(self.admin, false).request(method, path, headers, &body, WAIT_MAX)
    }

    /// Like [`Node::admin`], but panics unless the status is 2xx.
    pub fn admin_ok(&self, method: &str, path: &str, body: &serde_json::Value) -> serde_json::Value {
        let response = self.admin(method, path, body).expect("the Admin API responds");
        assert!((200..300).contains(&response.status), "{method} {path}: {} {}", response.status, response.text());
        response.json().unwrap_or_default()
    }

    /// Like [`Node::admin_ok`], but returns only when the write is in effect on all nodes.
    pub fn write_everywhere(&self, method: &str, path: &str, body: serde_json::Value) -> serde_json::Value {
        self.admin_ok(method, &format!("{path}?wait=all&timeout_ms=50000"), &body)
    }

    /// Returns the answer of the Admin API to a GET request, which must succeed.
    pub fn read(&self, target: &str) -> serde_json::Value {
        self.admin_ok("GET", target, &serde_json::Value::Null)
    }

    /// Returns the status of a GET request to the proxy.
    pub fn status_of(&self, target: &str) -> u16 {
        Client::new(self.proxy, false).call("GET", target, &[], "").status
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn run(&self, words: &str) -> String {
        let output = self.command(words).output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Imports a declarative configuration into the node's store.
    pub fn import(&self, configuration: &str) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, configuration).unwrap();
        self.run(&format!("config db_import {}", file.path().display()));
    }

    /// Writes this declarative configuration to a file, which the node loads at its next start.
    pub fn declare(&mut self, configuration: &serde_json::Value) {
        let file = self.prefix().join("declared.json");
        std::fs::write(&file, configuration.to_string()).unwrap();
        self.change_setting("declarative_config", file.to_str().unwrap());
    }

    /// Returns the page `/metrics`.
    pub fn metrics(&self) -> String {
        self.get(self.status, "/metrics").unwrap().text()
    }

    /// Returns the value of a metric. `sample`: its name with its labels, such as `frames_total{kind="spans"}`.
    pub fn metric(&self, sample: &str) -> Option<f64> {
        self.metrics().lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok())
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").0.id()
    }

    pub fn memory(&self) -> Memory {
        gauges::memory(self.pid()).expect("the node runs")
    }

    /// Makes the next process return freed memory to the system at once, so that its resident memory is what it uses.
    pub fn return_freed_memory(&mut self) {
        self.limits = Some("export MALLOC_CONF=dirty_decay_ms:0,muzzy_decay_ms:0".to_owned());
    }

    /// Kills the process (SIGKILL) and waits for its end.
    pub fn kill(&mut self) {
        self.child = None;
    }

    pub fn signal(&self, signal: Signal) {
        signal::send(self.pid(), signal);
    }

    /// Sends SIGTERM, waits for the end of the process, and returns its exit code.
    pub fn stop(&mut self, limit: Duration) -> Option<i32> {
        self.signal(Signal::TERM);
        self.wait_for_exit(limit)
    }

    /// Waits for the end of the process and returns its exit code.
    pub fn wait_for_exit(&mut self, limit: Duration) -> Option<i32> {
        let mut status = None;
        self.wait_for("the node did not stop", limit, |node| {
            status = node.child.as_mut().expect("the node runs").0.try_wait().expect("the process can be asked");
            status.is_some()
        });
        self.child = None;
        status?.code()
    }

    /// Waits until the log contains `text`, and returns the log. A node writes its log in a thread of its own, so a line
    /// may appear later than what it reports.
    pub fn wait_for_log(&self, text: &str) -> String {
        let is_logged = becomes_true(WAIT_MAX, PAUSE_MAX, || self.log().contains(text));
        assert!(is_logged, "the log does not contain {text:?}:\n{}", self.log());
        self.log()
    }

    /// Waits until `condition` is true. Panics with `complaint` and the node's log after `limit`.
    pub fn wait_for(&mut self, complaint: &str, limit: Duration, mut condition: impl FnMut(&mut Self) -> bool) {
        assert!(becomes_true(limit, PAUSE_MAX, || condition(self)), "{complaint} within {limit:?}:\n{}", self.log());
    }

    /// Like [`Node::wait_for`], with checks in close succession. For a test that must see a short state, or act at once.
    pub fn watch(&mut self, complaint: &str, limit: Duration, mut condition: impl FnMut(&mut Self) -> bool) {
        assert!(becomes_true(limit, PAUSE_MIN, || condition(self)), "{complaint} within {limit:?}:\n{}", self.log());
    }
}

/// A child process that is killed when this value is dropped.
pub struct Running(pub Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts all nodes at once, and waits until they are ready.
pub fn start_all(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::start);
    for node in nodes {
        node.wait_ready(START_LIMIT);
    }
}

/// Whether a variable of the user's environment would change what a node does.
fn is_setting_of_machine(name: &str) -> bool {
    let prefixes = ["KONG_", "TIDEGATE_", "DATABASE_URL", "FLY_", "AWS_", "LUA_"];
    prefixes.iter().any(|prefix| name.starts_with(prefix)) || name.to_lowercase().ends_with("_proxy")
}

/// Returns the settings of a node that uses this database.
pub fn settings_of(database: &Database) -> Vec<(String, String)> {
    let bare = |name: &str| name.trim_start_matches("KONG_").to_lowercase();
    database.env().into_iter().map(|(name, value)| (bare(name), value)).collect()
}

/// Returns a free loopback address whose port no other test uses.
pub fn free_address() -> SocketAddr {
    let mut addresses = std::iter::repeat_with(|| SocketAddr::from((Ipv4Addr::LOCALHOST, claim::port())));
    addresses.find(|address| TcpListener::bind(address).is_ok()).unwrap()
}

/// Returns UDP addresses for `count` nodes, 127.0.1.1 and following, whose ports no other test uses.
pub fn free_addresses(count: usize) -> Vec<SocketAddr> {
    let free = |node: usize| {
        let ip = IpAddr::from([127, 0, 1, u8::try_from(node + 1).unwrap()]);
        let mut addresses = std::iter::repeat_with(|| SocketAddr::new(ip, free_address().port()));
        addresses.find(|address| UdpSocket::bind(address).is_ok()).unwrap()
    };
    (0..count).map(free).collect()
}

/// Calls a function when it is dropped, also if a test panics. Used to stop the threads of a scope, which would block
/// the test forever otherwise.
pub struct OnDrop<F: Fn()>(pub F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}
