//! Starts the compared gateways on their core.

use std::any::Any;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use tidegate_bench::BenchResult;
use tidegate_bench::cores::GATEWAY_CORE;
use tidegate_bench::gateway::peers::{self, PeerOptions};
use tidegate_bench::gateway::{certificates, tidegate};
use tidegate_bench::harness::process::free_address;
use tidegate_bench::load::LoadDestination;
use tidegate_bench::workload::Workload;

pub struct GatewayProgram {
    /// `nginx`, `haproxy`, or any other name for a build of tidegate.
    pub name: &'static str,
    pub path: PathBuf,
}

pub struct RunningGateway {
    pub pid: u32,
    pub destination: LoadDestination,
    /// Kills the process and deletes its files when it is dropped.
    _process: Box<dyn Any>,
}

struct KilledOnDrop(Child);

impl GatewayProgram {
    pub fn version(&self) -> BenchResult<String> {
        let argument = if matches!(self.name, "nginx" | "haproxy") { "-v" } else { "version" };
        let output = Command::new(&self.path).arg(argument).output()?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok(text.lines().next().unwrap_or_default().to_owned())
    }

    pub fn start(&self, workload: Workload, backend: SocketAddr) -> BenchResult<RunningGateway> {
        match self.name {
            "nginx" => start_peer(peers::nginx, workload, backend),
            "haproxy" => start_peer(peers::haproxy, workload, backend),
            _ => start_node(&self.path, workload, backend),
        }
    }
}

impl Drop for KilledOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn start_node(program: &Path, workload: Workload, backend: SocketAddr) -> BenchResult<RunningGateway> {
    let mut node = tidegate::for_workload(program, workload, backend)?;
    tidegate::start(&mut node)?;
    let address = if workload == Workload::H2 { node.proxytls } else { node.proxy };
    let destination = destination(node.pid(), address, workload, node.prefix())?;
    Ok(RunningGateway { pid: node.pid(), destination, _process: Box::new(node) })
}

fn start_peer(
    prepare: fn(&PeerOptions<'_>) -> BenchResult<Command>,
    workload: Workload,
    backend: SocketAddr,
) -> BenchResult<RunningGateway> {
    let folder = tempfile::tempdir()?;
    let address = free_address();
    let command = prepare(&PeerOptions { folder: folder.path(), address, backend, workload })?;

    let mut pinned = Command::new("taskset");
    pinned.args(["-c", GATEWAY_CORE]).arg(command.get_program()).args(command.get_args());
    let child = KilledOnDrop(pinned.spawn()?);
    let pid = child.0.id();
    let destination = destination(pid, address, workload, folder.path())?;
    Ok(RunningGateway { pid, destination, _process: Box::new((child, folder)) })
}

/// Waits until a gateway's listener is open, and returns it.
fn destination(pid: u32, address: SocketAddr, workload: Workload, folder: &Path) -> BenchResult<LoadDestination> {
    tidegate::wait_until_it_listens(pid, address)?;
    let http2 = if workload == Workload::H2 { Some(certificates::http2_client(folder)?) } else { None };
    Ok(LoadDestination { address, http2 })
}
