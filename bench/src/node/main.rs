//! `tidegate-bench-node`: counts the instructions that the proxy's worker thread executes per request, for one or two
//! builds in the same run.
//!
//! The build runs under callgrind with one worker. The program sends N requests and then 2N over one
//! connection, one at a time. The difference of the two counts, divided by N, is the cost of a request without start,
//! warm-up and dump. With one request at a time, each poll of the worker returns one event, so the counts are
//! reproducible.
#![allow(clippy::print_stdout)]

mod callgrind;
mod client;
mod options;
mod table;
mod waits;
mod workloads;

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Parser;
use tidegate_bench::baseline::Baseline;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::gateway::{GatewayOptions, GatewayProgram, RunningGateway, TlsFiles, free_address, tidegate};
use tidegate_bench::workload::{Workload, WorkloadKind};
use tidegate_bench::{BenchResult, cpu, valgrind};

use crate::callgrind::{Callgrind, InstructionCounts};
use crate::client::TestClient;
use crate::options::InstructionOptions;
use crate::table::{RequestCost, WorkloadCosts};
use crate::workloads::WORKLOADS;

fn main() -> BenchResult<ExitCode> {
    let options = InstructionOptions::parse();
    let (requests, runs) = (options.requests.get(), options.runs.get());
    cpu::pin_to(1)?;
    if options.waits {
        let is_within_limit = waits::measure(&tidegate::program(options.binary)?)?;
        return Ok(if is_within_limit { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    let mut builds = vec![tidegate::find("now", options.binary.clone())?];
    if let Some(before) = &options.before {
        builds.insert(0, tidegate::find("before", Some(before.clone()))?);
    }
    println!(
        "{}; {requests} and {} requests after {requests} to warm up, {runs} runs of each build, interleaved",
        valgrind::version()?,
        2 * requests,
    );
    let mut rows = Vec::new();
    for workload in WORKLOADS.iter().filter(|workload| options.includes(workload.name)) {
        if workload.kind == WorkloadKind::Http2 && client::h2load().is_none() {
            println!("h2load is not installed, {} is omitted: install the package nghttp2-client", workload.name);
            continue;
        }
        let mut row = WorkloadCosts { workload: workload.name, builds: builds.iter().map(|_| Vec::new()).collect() };
        for run in 0..runs {
            for (build, counts) in builds.iter().zip(&mut row.builds) {
                let profile =
                    options.keep.as_ref().map(|keep| keep.join(format!("{}-{}-{run}", workload.name, build.name)));
                let count = count(build, workload, requests, profile.as_deref());
                counts.push(count.map_err(|error| format!("{}, build {}: {error}", workload.name, build.name))?);
            }
        }
        println!("{}", row.progress());
        rows.push(row);
    }
    let is_within_limits =
        if options.baseline { compare_with_baseline(&rows, options.save)? } else { table::print(&rows) };
    Ok(if is_within_limits { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns whether the counts agree with the baseline, or have replaced it.
fn compare_with_baseline(rows: &[WorkloadCosts], save: bool) -> BenchResult<bool> {
    let counted: Vec<_> = rows.iter().map(|row| (row.workload, row.current())).collect();
    let baseline = Baseline::read("node-baseline.json")?;
    let agrees = baseline.compare(&counted, table::INCREASE_MAX);
    if save {
        baseline.save(&counted)?;
    }
    Ok(agrees || save)
}

/// Starts a build under callgrind, sends the requests of one workload, and returns the instructions per request.
/// `profile`: path for the worker's profile of the last 2N requests.
fn count(
    build: &GatewayProgram,
    workload: &Workload,
    requests: usize,
    profile: Option<&Path>,
) -> BenchResult<RequestCost> {
    let mut event_loop = EventLoop::open(workload.response_len)?;
    workload.set_response(&mut event_loop);
    let (gateway, callgrind) = start(build, workload, event_loop.backend)?;
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let backend = scope.spawn(|| {
            let served = event_loop.serve_until(|| Ok(is_over.load(Ordering::Relaxed)));
            served.map_err(|error| error.to_string())
        });
        let counted = exchange(gateway, &callgrind, workload, requests, profile);
        is_over.store(true, Ordering::Relaxed);
        backend.join().map_err(|_| "the backend panicked")??;
        counted
    })
}

/// Starts a build under callgrind, without waiting until it accepts connections.
fn start(
    build: &GatewayProgram,
    workload: &Workload,
    backend: std::net::SocketAddr,
) -> BenchResult<(RunningGateway, Callgrind)> {
    let folder = tempfile::tempdir()?;
    let address = free_address()?;
    let tls = (workload.kind == WorkloadKind::Http2).then(|| TlsFiles::create(folder.path())).transpose()?;
    let setup = GatewayOptions { folder: folder.path(), address, tls: tls.as_ref(), backend, workload };
    let command = (build.prepare)(&build.program, &setup)?;
    let prefix = folder.path().join("counts");
    let command = callgrind::under(&command, &prefix);
    let gateway = RunningGateway::launch(&command, folder, address, tls.map(|tls| tls.address))?;
    let callgrind = Callgrind::of(gateway.pid(), prefix);
    Ok((gateway, callgrind))
}

/// Sends all requests and counts the last 3N. Ends the gateway.
fn exchange(
    mut gateway: RunningGateway,
    callgrind: &Callgrind,
    workload: &Workload,
    requests: usize,
    profile: Option<&Path>,
) -> BenchResult<RequestCost> {
    gateway.wait_until_it_listens()?;
    let request = workload.requests().swap_remove(0);
    let mut client = TestClient::connect(&gateway, request)?;
    let failed = |error| format!("{error}; the node's log:\n{}", gateway.log());
    client.send(1).map_err(failed)?;
    callgrind.dump()?;
    client.send(requests).map_err(failed)?;
    // The worker is the thread with the most instructions during the warm-up. This works for all builds, whatever the
    // name of the thread.
    let worker = callgrind.dump()?.busiest().ok_or("callgrind wrote no counts")?;
    client.send(requests).map_err(failed)?;
    let once = callgrind.dump()?;
    client.send(2 * requests).map_err(failed)?;
    let twice = callgrind.dump()?;
    if let Some(profile) = profile {
        callgrind.keep(&twice, worker, profile)?;
    }
    let more = |pick: &dyn Fn(&InstructionCounts) -> u64| (pick(&twice) as f64 - pick(&once) as f64) / requests as f64;
    let worker_each = more(&|counts| counts.of(worker));
    if worker_each <= 0.0 {
        return Err("invalid count: twice the requests took no more instructions".into());
    }
    Ok(RequestCost { worker: worker_each, others: more(&|counts| counts.total() - counts.of(worker)) })
}
