//! Counts the instructions of one workload in one process.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use tidegate_bench::gateway::tidegate::{self, WAIT_MAX};
use tidegate_bench::scenario::client::Client;
use tidegate_bench::workload::Workload;
use tidegate_bench::{BenchResult, event_loop};

use crate::callgrind::{self, Callgrind};

/// Instructions per request.
#[derive(Clone, Copy)]
pub struct RequestCost {
    pub worker: f64,
    /// Those of all other threads. Most of them depend on the elapsed time, not on requests.
    pub others: f64,
}

/// `profile`: path for the worker's profile of the last 2N requests.
pub fn per_request(
    program: &Path,
    workload: Workload,
    requests: usize,
    profile: Option<&Path>,
) -> BenchResult<RequestCost> {
    let backend = event_loop::spawn_backend(workload.response_len())?;
    let mut node = tidegate::for_workload(program, workload, backend)?;
    let dumps = tempfile::tempdir()?;
    let prefix = dumps.path().join("counts");
    tidegate::run_under(&mut node, &callgrind::tool(&prefix));
    tidegate::start(&mut node)?;

    let callgrind = Callgrind::of(node.pid(), prefix);
    let mut client = Client::new(node.proxy, false);
    let mut count = |requests| {
        let sent = if workload == Workload::H2 {
            tidegate::wait_until_it_listens(node.pid(), node.proxytls)?;
            send_by_http2(node.proxytls, requests)
        } else {
            send(&mut client, workload, requests)
        };
        sent.map_err(|error| format!("{error}; the node's log:\n{}", node.log()))?;
        callgrind.dump()
    };
    count(1)?;
    // The worker is the thread with the most instructions during the warm-up. This works for all builds, whatever the
    // name of the thread.
    let thread = count(requests)?.busiest().ok_or("callgrind wrote no counts")?;
    let once = count(requests)?;
    let twice = count(2 * requests)?;
    if let Some(profile) = profile {
        callgrind.keep(&twice, thread, profile)?;
    }
    tidegate::abort(node);

    let each = |once: u64, twice: u64| (twice as f64 - once as f64) / requests as f64;
    let worker = each(once.of(thread), twice.of(thread));
    if worker <= 0.0 {
        return Err("invalid count: twice the requests took no more instructions".into());
    }
    Ok(RequestCost { worker, others: each(once.total(), twice.total()) - worker })
}

fn send(client: &mut Client, workload: Workload, requests: usize) -> BenchResult<()> {
    let path = workload.path();
    let headers = workload.headers();
    for _ in 0..requests {
        let response = client.request(workload.method(), &path, &headers, workload.body(), WAIT_MAX);
        let response = response.map_err(|error| error.text)?;
        if response.status != 200 || response.body.len() != workload.response_len() {
            return Err(format!("a response has status {} and {} bytes", response.status, response.body.len()).into());
        }
    }
    Ok(())
}

fn send_by_http2(address: SocketAddr, requests: usize) -> BenchResult<()> {
    let output = Command::new("h2load")
        .args(["--clients=1", "--max-concurrent-streams=1", &format!("--requests={requests}")])
        .arg(format!("https://{address}{}", Workload::H2.path()))
        .output()
        .map_err(|error| format!("cannot run h2load: {error}: install the package nghttp2-client"))?;
    let report = String::from_utf8_lossy(&output.stdout);
    if !report.contains(&format!(", {requests} succeeded,")) {
        return Err(format!("h2load did not complete {requests} requests:\n{report}").into());
    }
    Ok(())
}
