//! Sends requests while a large configuration is replaced, and while one of its routes changes.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::{self, EventLoop};
use tidegate_bench::gateway::tidegate;
use tidegate_bench::harness::process::Node;
use tidegate_bench::load::{Load, LoadPace};
use tidegate_bench::scenario::client::Client;
use tidegate_bench::workload::{RESPONSE_LEN, Workload};

use crate::configuration::{self, ConfigurationSize};

const ROUTES: usize = 10_000;
/// Number of changes of a single route.
const CHANGES: usize = 20;
/// Far below the node's maximum, because it builds configurations at a low priority.
const PACE: LoadPace = LoadPace::Rate(2_000.0);
/// Duration of the load between two checks for the end of the changes.
const SLICE: Duration = Duration::from_millis(500);

pub fn fails_no_request(program: &Path) -> BenchResult<bool> {
    let backend = event_loop::spawn_backend(RESPONSE_LEN)?;
    let [old, new] = ["/old", "/new"].map(|path| ConfigurationSize::routes(ROUTES).generate(backend, path));

    let failed_in_post = failed_during("POST /config", tidegate::declarative(program, &old)?, |node| {
        configuration::write(node, "POST", "/config", &new)?;
        tidegate::wait_for_route(&mut Client::new(node.proxy, false), "/new", 200)
    })?;

    let (imported, _) = tidegate::imported(program, &old)?;
    let failed_in_patches = failed_during("changes of a route", imported, |node| {
        for change in 0..CHANGES {
            let path = format!("/new-{change}/");
            configuration::write(node, "PATCH", "/routes/changed", &json!({"paths": [path]}))?;
            tidegate::wait_for_route(&mut Client::new(node.proxy, false), &path, 200)?;
        }
        Ok(())
    })?;
    Ok(failed_in_post + failed_in_patches == 0)
}

/// Returns the number of requests that fail before, during and after a change, on the same connections.
fn failed_during(name: &str, mut node: Node, change: impl Fn(&Node) -> BenchResult<()> + Sync) -> BenchResult<usize> {
    tidegate::start(&mut node)?;
    let load = Load::of(Workload::Plain);
    let mut clients = EventLoop::open(RESPONSE_LEN)?;
    let mut send = || clients.send(&[node.proxy.into()], &load, PACE, SLICE);

    let mut results = send()?;
    std::thread::scope(|scope| {
        let changing = scope.spawn(|| change(&node));
        while !changing.is_finished() {
            results.extend(send()?);
        }
        changing.join().map_err(|_| "the thread that changes the configuration panicked")?
    })?;
    results.extend(send()?);

    let succeeded: usize = results.iter().map(|result| result.succeeded).sum();
    let failed = results.iter().map(|result| result.failed).sum();
    println!(
        "requests around {name}: {succeeded} succeeded, {failed} failed: {}",
        if failed == 0 { "ok" } else { "FAILED" }
    );
    Ok(failed)
}
