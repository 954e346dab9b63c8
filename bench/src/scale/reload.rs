//! Measures latencies while a large configuration is replaced, and while one of its routes changes.
//!
//! Requests are sent at a fixed rate far below the node's maximum. Latencies are measured from the time at which a
//! request was due. The measurement ends as soon as requests see the change, so that no time without a change affects
//! the percentiles.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_bench::BenchResult;
use tidegate_bench::client;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::load::{LoadPace, LoadResult};

use crate::node::{self, ConfigurationSize, MeasuredNode, NodeStore};
use crate::table::ReloadResult;

/// Requests per second.
pub const RATE: f64 = 2_000.0;
/// Number of changes in a measurement of single changes. During one change, only about a hundred requests are sent,
/// which are too few for a 99th percentile.
const CHANGES: usize = 20;
/// Duration of the load before the changes, and of that after them.
const QUIET: Duration = Duration::from_secs(5);
/// Maximum time until the proxy applies a change.
const CHANGED_MAX: Duration = Duration::from_secs(120);

/// Replaces the whole configuration with `POST /config`, with one changed route.
pub fn replace_configuration(program: &Path, routes: usize) -> BenchResult<ReloadResult> {
    let size = ConfigurationSize { routes, ..ConfigurationSize::default() };
    let mut event_loop = EventLoop::open(node::RESPONSE_LEN)?;
    let (node, _) =
        MeasuredNode::start(program, NodeStore::Off, false, &node::configuration(size, event_loop.backend, "a"))?;
    let next = node::configuration(size, event_loop.backend, "b").to_string();
    measure_phases(&node, &mut event_loop, 1, || {
        match client::send_request(&mut client::connect(node.admin)?, "POST", "/config", next.as_bytes())?.status {
            201 => wait_until_served(node.gateway.address, "b"),
            status => Err(format!("unexpected status {status} for POST /config").into()),
        }
    })
}

/// Changes one route [`CHANGES`] times through the Admin API.
pub fn change_routes(program: &Path, routes: usize) -> BenchResult<ReloadResult> {
    let size = ConfigurationSize { routes, ..ConfigurationSize::default() };
    let mut event_loop = EventLoop::open(node::RESPONSE_LEN)?;
    let (node, _) =
        MeasuredNode::start(program, NodeStore::Embedded, false, &node::configuration(size, event_loop.backend, "a"))?;
    measure_phases(&node, &mut event_loop, CHANGES, || {
        let mut admin = client::connect(node.admin)?;
        for change in 0..CHANGES {
            let body = json!({"paths": [format!("/changed-{change}")]}).to_string();
            match client::send_request(&mut admin, "PATCH", "/routes/changed", body.as_bytes())?.status {
                200 => wait_until_served(node.gateway.address, &change.to_string())?,
                status => return Err(format!("unexpected status {status} for PATCH /routes/changed").into()),
            }
        }
        Ok(())
    })
}

fn measure_phases(
    node: &MeasuredNode,
    event_loop: &mut EventLoop,
    changes: usize,
    change: impl Fn() -> BenchResult<()> + Send + Sync,
) -> BenchResult<ReloadResult> {
    node.warm_up(event_loop)?;
    let requests = [node::request("/plain/x")];
    let quiet = node::load(&requests, LoadPace::Rate(RATE), QUIET);
    let before = event_loop.send(node.gateway.address, &quiet)?;
    let is_over = AtomicBool::new(false);
    let (during, took) = std::thread::scope(|scope| {
        let changing = scope.spawn(|| {
            let start = Instant::now();
            let changed = change().map_err(|error| error.to_string());
            is_over.store(true, Ordering::Relaxed);
            changed.map(|()| start.elapsed())
        });
        let mut load = node::load(&requests, LoadPace::Rate(RATE), CHANGED_MAX);
        load.stop = Some(&is_over);
        let during = event_loop.send(node.gateway.address, &load);
        let took = changing.join().map_err(|_| "the thread that changes the configuration panicked")??;
        Ok::<(LoadResult, Duration), Box<dyn std::error::Error>>((during?, took))
    })?;
    let after = event_loop.send(node.gateway.address, &quiet)?;
    Ok(ReloadResult { before, during, after, took_each: took / u32::try_from(changes)? })
}

/// Waits until the proxy serves the changed route at its new path.
fn wait_until_served(address: SocketAddr, changed: &str) -> BenchResult<()> {
    let start = Instant::now();
    let mut stream = client::connect(address)?;
    loop {
        match client::send_request(&mut stream, "GET", &format!("/changed-{changed}/x"), &[])?.status {
            200 => return Ok(()),
            404 if start.elapsed() < CHANGED_MAX => std::thread::sleep(Duration::from_millis(2)),
            status => return Err(format!("unexpected status {status} for the changed route").into()),
        }
    }
}
