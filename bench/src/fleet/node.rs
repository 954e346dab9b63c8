//! A node of the fleet: a process with its own loopback address and folder.

use std::fs::File;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;
use tidegate_bench::BenchResult;
use tidegate_bench::client::{self, Response};
use tidegate_bench::cpu;
use tidegate_bench::gateway::tidegate::CLUSTER_SECRET;

/// Scheduling priority of the nodes, below that of the relay. Otherwise the relay would wait for a core together with
/// all nodes, and delay packets far longer than the network that it simulates.
const NICENESS: &str = "5";

/// A node. Its process is killed when this is dropped.
pub struct FleetNode {
    pub name: String,
    /// UDP address on which the node listens for other nodes.
    pub cluster: SocketAddr,
    pub admin: SocketAddr,
    pub proxy: SocketAddr,
    status: SocketAddr,
    child: Option<Child>,
    folder: TempDir,
    log: PathBuf,
}

/// The cluster as one node sees it.
pub struct NodeView {
    /// Names of the alive nodes, including the node itself.
    pub alive: Vec<String>,
    /// Number of peers with a working connection.
    pub connected: usize,
    /// Whether all alive nodes have applied the same changes.
    pub is_converged: bool,
}

impl FleetNode {
    /// Chooses free ports on 127.0.1.1 for node 0, on 127.0.1.2 for node 1, and so on. Does not start the process.
    pub fn new(number: usize, logs: Option<&Path>) -> BenchResult<Self> {
        let ip = IpAddr::from([127, 0, 1, u8::try_from(number + 1)?]);
        // Bound at the same time, so that no two ports are equal.
        let listeners = [TcpListener::bind((ip, 0))?, TcpListener::bind((ip, 0))?, TcpListener::bind((ip, 0))?];
        let [admin, proxy, status] = listeners.each_ref().map(TcpListener::local_addr);
        let (name, folder) = (format!("node-{number}"), tempfile::tempdir()?);
        let log = logs.unwrap_or(folder.path()).join(format!("{name}.log"));
        let cluster = UdpSocket::bind((ip, 0))?.local_addr()?;
        Ok(Self { name, cluster, admin: admin?, proxy: proxy?, status: status?, child: None, folder, log })
    }

    /// Starts the process. The kernel kills it if this program ends without stopping it.
    pub fn start(&mut self, program: &Path, advertise: SocketAddr, seed: SocketAddr) -> BenchResult<()> {
        let log = File::create(&self.log)?;
        let settings = [
            ("PREFIX", self.folder.path().join("data").display().to_string()),
            ("NODE_ID", self.name.clone()),
            ("REGION", self.name.clone()),
            ("NGINX_WORKER_PROCESSES", "1".to_owned()),
            ("PROXY_LISTEN", self.proxy.to_string()),
            ("ADMIN_LISTEN", self.admin.to_string()),
            ("STATUS_LISTEN", self.status.to_string()),
            ("PROXY_ACCESS_LOG", "off".to_owned()),
            ("ADMIN_ACCESS_LOG", "off".to_owned()),
            ("CLUSTER_LISTEN", self.cluster.to_string()),
            ("CLUSTER_ADVERTISE", advertise.to_string()),
            ("CLUSTER_SEEDS", seed.to_string()),
            ("CLUSTER_SECRET", CLUSTER_SECRET.to_owned()),
        ];
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--", "nice", "-n", NICENESS]).arg(program).arg("start");
        command.stdin(Stdio::null());
        command.envs(settings.map(|(name, value)| (format!("TIDEGATE_{name}"), value)));
        self.child = Some(command.stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    /// Returns the id of the process; `None` if it was not started or was killed.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the CPU time of the process in seconds.
    pub fn cpu_s(&self) -> f64 {
        self.pid().map_or(0.0, cpu::spent_us) / 1e6
    }

    /// Sends a request to the Admin API. Returns an error unless the status is 2xx.
    pub fn admin(&self, method: &str, path: &str, body: &Value) -> BenchResult<()> {
        let response =
            client::send_request(&mut client::connect(self.admin)?, method, path, body.to_string().as_bytes())?;
        if !(200..300).contains(&response.status) {
            let text = String::from_utf8_lossy(&response.body);
            return Err(format!("{}: {method} {path}: {} {text}", self.name, response.status).into());
        }
        Ok(())
    }

    /// Returns the cluster as the node sees it. Fails if the node does not respond.
    pub fn view(&self) -> BenchResult<NodeView> {
        let Response { status, body } =
            client::send_request(&mut client::connect(self.status)?, "GET", "/cluster", b"")?;
        if status != 200 {
            return Err(format!("{}: GET /cluster: {status}", self.name).into());
        }
        Ok(NodeView::parse(&serde_json::from_slice(&body)?))
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Drop for FleetNode {
    fn drop(&mut self) {
        self.kill();
    }
}

impl NodeView {
    fn parse(document: &Value) -> Self {
        let nodes = document["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
        let alive = nodes.iter().filter(|node| node["state"] == "alive");
        let alive = alive.filter_map(|node| Some(node["node_id"].as_str()?.to_owned())).collect();
        let is_connected = |node: &&Value| node["reachable"] == "direct" && node["node_id"] != document["self"];
        Self {
            alive,
            connected: nodes.iter().filter(is_connected).count(),
            is_converged: document["converged"] == true,
        }
    }
}
