//! Load without a common pace: each gateway has a process of wrk, which sends a request as soon as it has a response.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::load::{LoadDestination, LoadResult};
use tidegate_bench::workload::Workload;

/// Runs a load on several gateways at once, and serves the backend at the same time. The results have no latencies.
pub fn send(
    destinations: &[LoadDestination],
    workload: Workload,
    duration: Duration,
    event_loop: &mut EventLoop,
) -> BenchResult<Vec<LoadResult>> {
    let mut clients = destinations
        .iter()
        .map(|destination| start(destination, workload, duration))
        .collect::<BenchResult<Vec<_>>>()?;
    event_loop.serve_until(|| clients.iter_mut().try_fold(true, |all, it| Ok(all && it.try_wait()?.is_some())))?;
    let result = |client: Child| {
        let report = String::from_utf8(client.wait_with_output()?.stdout)?;
        result_of(&report).ok_or_else(|| format!("wrk has sent no request: {report}").into())
    };
    clients.into_iter().map(result).collect()
}

fn start(destination: &LoadDestination, workload: Workload, duration: Duration) -> BenchResult<Child> {
    if matches!(workload, Workload::H2 | Workload::Connect) || !workload.body().is_empty() {
        return Err("--free-running needs GET requests on lasting connections of HTTP/1.1, as in plain".into());
    }
    let mut wrk = Command::new("wrk");
    wrk.args(["--threads=1", &format!("--connections={}", workload.connections())]);
    wrk.arg(format!("--duration={:.0}", duration.as_secs_f64().ceil()));
    for (name, value) in workload.headers() {
        wrk.arg("--header").arg(format!("{name}: {value}"));
    }
    wrk.arg(format!("http://{}{}", destination.address, workload.path()));
    let started = wrk.stdout(Stdio::piped()).spawn();
    Ok(started.map_err(|error| format!("cannot run wrk: {error}: install it with `apt-get install wrk`"))?)
}

/// Reads the report of wrk.
fn result_of(report: &str) -> Option<LoadResult> {
    let numbers = |marker: &'static str| {
        let lines = report.lines().filter_map(move |line| line.split_once(marker));
        lines.flat_map(|(before, after)| [before, after]).flat_map(|text| text.split([' ', ',']).flat_map(str::parse))
    };
    let answered: usize = numbers(" requests in ").next()?;
    let refused: usize = numbers("Non-2xx or 3xx responses:").sum();
    let failed = refused + numbers("Socket errors:").sum::<usize>();
    Some(LoadResult { succeeded: answered.checked_sub(refused)?, failed, ..LoadResult::default() })
}

#[test]
fn failures_are_not_counted_as_answers() {
    let report = "  900 requests in 1.00s, 1.10MB read\n  Socket errors: connect 0, read 2, write 1, timeout 0\n  \
                  Non-2xx or 3xx responses: 40\nRequests/sec:    900.00\n";
    assert_eq!(result_of(report).map(|result| (result.succeeded, result.failed)), Some((860, 43)));
    assert!(result_of("unable to connect").is_none());
}
