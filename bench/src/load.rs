//! The description of a load, and its result.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use rustls::ClientConfig;

/// The requests that each gateway receives, and their pace.
#[derive(Clone, Copy)]
pub struct Load<'l> {
    /// The requests of HTTP/1, sent in turn.
    pub requests: &'l [Vec<u8>],
    /// Expected length of each response body in bytes.
    pub response_len: usize,
    /// Number of connections to each gateway.
    pub connections: usize,
    /// Whether each request has its own connection. The request is complete when the gateway has closed the connection.
    pub connection_per_request: bool,
    /// Whether a connection is reused only after a response with `Connection: keep-alive`, as HTTP/1.0 clients do.
    pub requires_keep_alive_header: bool,
    pub pace: LoadPace,
    pub duration: Duration,
    /// Ends the load before its duration is over, when it becomes true.
    pub stop: Option<&'l AtomicBool>,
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
    pub seconds: f64,
    /// Latencies in microseconds, sorted. Each is measured from the time at which the request was due.
    pub latencies_us: Vec<u32>,
}

impl LoadResult {
    /// Returns the latency that the given fraction of the requests does not exceed, or NaN if there were no requests.
    pub fn percentile_us(&self, share: f64) -> f64 {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a position in a list")]
        let at = (self.latencies_us.len() as f64 * share) as usize;
        self.latencies_us.get(at).or(self.latencies_us.last()).copied().map_or(f64::NAN, f64::from)
    }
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
