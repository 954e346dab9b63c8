//! The description of a load, and its result.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};
use rustls::ClientConfig;

use crate::workload::Workload;

/// The requests that each gateway receives.
pub struct Load {
    /// The requests of HTTP/1, sent in turn or by a schedule.
    pub requests: Vec<Vec<u8>>,
    /// Expected length of each response body in bytes.
    pub response_len: usize,
    /// Number of connections to each gateway. With a schedule, the maximum of busy ones to all gateways.
    pub connections: usize,
    /// Whether each request has its own connection. The request is complete when the gateway has closed the connection.
    pub connection_per_request: bool,
}

impl Load {
    pub fn of(workload: Workload) -> Self {
        Self {
            requests: vec![workload.request()],
            response_len: workload.response_len(),
            connections: workload.connections(),
            connection_per_request: workload == Workload::Connect,
        }
    }
}

/// An entry of a schedule.
pub struct Arrival {
    /// Time since the start of the schedule.
    pub due: Duration,
    /// Index in the destinations.
    pub destination: usize,
    /// Index in the requests of the load.
    pub request: usize,
}

/// When the next request is due.
#[derive(Clone, Copy, PartialEq)]
pub enum LoadPace {
    /// Each connection sends its next request when it has received the response.
    Closed,
    /// All connections send a request when all gateways have answered all earlier ones. So each gateway receives the
    /// same number of requests in bursts of the same size. In a closed load, more requests queue up at a slower gateway,
    /// which then pays for fewer wake-ups.
    Volleys,
    /// This number of requests per second. A request that finds no idle connection waits, and its latency includes the
    /// wait.
    Rate(f64),
}

/// The listener of a gateway that receives a load.
#[derive(Clone)]
pub struct LoadDestination {
    pub address: SocketAddr,
    /// The TLS configuration for HTTP/2. `None`: HTTP/1 without TLS.
    pub http2: Option<Arc<ClientConfig>>,
}

impl From<SocketAddr> for LoadDestination {
    fn from(address: SocketAddr) -> Self {
        Self { address, http2: None }
    }
}

#[derive(Default)]
pub struct LoadResult {
    /// Number of requests with the expected response.
    pub succeeded: usize,
    /// Number of requests without a valid response of status 200 and the expected body length.
    pub failed: usize,
    /// The statuses other than 200.
    pub refusals: BTreeSet<u16>,
    pub seconds: f64,
    /// Each is measured from the time at which the request was due.
    pub latencies_ms: Vec<f64>,
}

/// Allows this process and its children as many connections as the hard limit of open files does.
pub fn raise_file_limit() -> std::io::Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(setrlimit(Resource::Nofile, limit)?)
}

/// Returns the order in which `count` gateways receive the volley with this number. Over `2 * count` volleys, each
/// gateway has each position equally often, and follows both of its neighbours equally often.
pub(crate) fn volley_order(number: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |at| (number + if (number / count).is_multiple_of(2) { at } else { count - at }) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volleys_rotate_in_both_directions() {
        let orders: Vec<Vec<usize>> = (0..6).map(|number| volley_order(number, 3).collect()).collect();
        assert_eq!(orders, [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 2, 1], [1, 0, 2], [2, 1, 0]]);
    }
}
