//! Load without a common pace: each gateway has a process of wrk, which sends a request as soon as it has a response.

use std::process::{Child, Command, Stdio};

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;
use tidegate_bench::load::{Load, LoadDestination, LoadResult};

/// Runs a load on several gateways at once, and serves the backend at the same time. The results have no latencies.
pub fn send_to_all(
    destinations: &[LoadDestination],
    load: &Load<'_>,
    event_loop: &mut EventLoop,
) -> BenchResult<Vec<LoadResult>> {
    let mut clients =
        destinations.iter().map(|destination| start(destination, load)).collect::<BenchResult<Vec<_>>>()?;
    event_loop.serve_until(|| clients.iter_mut().try_fold(true, |all, it| Ok(all && it.try_wait()?.is_some())))?;
    let result = |client: Child| {
        let report = String::from_utf8(client.wait_with_output()?.stdout)?;
        result_of(&report).ok_or_else(|| format!("wrk has sent no request: {report}").into())
    };
    clients.into_iter().map(result).collect()
}

fn start(destination: &LoadDestination, load: &Load<'_>) -> BenchResult<Child> {
    let is_plain = destination.http2.is_none() && !load.connection_per_request;
    let head = match load.requests {
        [request] if is_plain => str::from_utf8(request)?.strip_suffix("\r\n\r\n"),
        _ => None,
    };
    let mut lines = head.unwrap_or_default().lines();
    let path = lines.next().and_then(|line| line.strip_prefix("GET ")?.strip_suffix(" HTTP/1.1"));
    let path =
        path.ok_or("--free-running needs a workload with one GET of HTTP/1.1, such as plain, limited or typical")?;
    let mut wrk = Command::new("wrk");
    wrk.args(["--threads=1", &format!("--connections={}", load.connections)]);
    wrk.arg(format!("--duration={:.0}", load.duration.as_secs_f64().ceil()));
    wrk.args(lines.flat_map(|line| ["--header", line])).arg(format!("http://{}{path}", destination.address));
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
