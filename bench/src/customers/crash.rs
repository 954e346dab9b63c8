//! The part `crash`: how many requests a limit admits in a window in which a node is killed and restarted.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;
use tidegate_bench::{BenchResult, interrupt};

use crate::bounds::Bounds;
use crate::clients::Clients;
use crate::cluster::CustomerCluster;
use crate::options::CustomersOptions;
use crate::schedule;
use crate::store::StoreTemplate;
use crate::workloads::rate_limiting;

const NODES: usize = 3;
/// The node that is killed. It is not the seed.
const KILLED: usize = NODES - 1;
/// Requests per minute.
const LIMIT: usize = 600;
const ADMITTED_MAX: f64 = 620.0;

/// Requests per second before the crash.
const RATE: usize = 120;
const BEFORE_CRASH_S: usize = 3;
/// Requests per second after the restart.
const OVERLOAD_RATE: usize = 300;
const OVERLOAD_S: usize = 5;
/// Latest second of a minute in which the measurement starts.
const START_MAX_S: u64 = 35;

pub fn measure(
    program: &Path,
    backend: SocketAddr,
    options: &CustomersOptions,
    bounds: &mut Bounds,
) -> BenchResult<()> {
    let template = StoreTemplate::new(program, 1, options.postgres)?;
    let mut cluster = CustomerCluster::new(&template, NODES, backend)?;
    cluster.start()?;
    cluster.add_service("customers", &[json!({"name": "key-auth"}), rate_limiting(json!({"minute": LIMIT}))])?;

    // Waits for the start of a minute. Second 0 is skipped, because the clock of a node may lag behind.
    while !(1..=START_MAX_S).contains(&(unix_s()? % 60)) {
        interrupt::sleep(Duration::from_millis(100))?;
    }
    let minute = unix_s()? / 60;
    let before = admitted(&cluster, RATE, BEFORE_CRASH_S)?;
    cluster.fleet.nodes[KILLED].kill();
    cluster.start_again(KILLED)?;
    let after = admitted(&cluster, OVERLOAD_RATE, OVERLOAD_S)?;
    if unix_s()? / 60 != minute {
        return Err("the window ended during the measurement; repeat it on a less busy machine".into());
    }

    println!("minute={LIMIT}: {before} admitted before the crash, and {after} after it");
    bounds.require("admitted in the window", (before + after) as f64, ADMITTED_MAX);
    Ok(())
}

/// Sends `rate` requests a second to the nodes in turn. Returns how many were admitted.
fn admitted(cluster: &CustomerCluster, rate: usize, seconds: usize) -> BenchResult<usize> {
    let mut clients = Clients::new(schedule::RUNNING_MAX)?;
    schedule::send(&mut clients, &schedule::steady(&cluster.proxies(), rate, seconds))?;
    let statuses = clients.finish()?;
    statuses.require(&[200, 429])?;
    Ok(statuses.of(200))
}

fn unix_s() -> BenchResult<u64> {
    Ok(UNIX_EPOCH.elapsed()?.as_secs())
}
