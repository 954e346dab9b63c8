//! Which consumer sends a request to which node, and when. A seed determines all three.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tidegate_base::random::Random;
use tidegate_bench::{BenchResult, interrupt};

use crate::clients::Clients;
use crate::store;

/// Maximum number of running requests. A load reaches it only if nodes stall, and then falls behind its schedule.
pub const RUNNING_MAX: usize = 1024;

/// A request of a schedule.
pub struct Arrival {
    /// Time since the start of the schedule.
    due: Duration,
    proxy: SocketAddr,
    consumer: usize,
}

/// Consumers that are divided equally among the regions. Each node is a region.
pub struct Population {
    /// Sums of the weights of the first 1, 2, … consumers of a region. By Zipf's law, the nth has the weight 1/n.
    cumulative_weights: Vec<f64>,
    /// Whether each request goes to a random node, instead of that of the consumer's region.
    roams: bool,
}

impl Population {
    pub fn new(consumers_per_region: usize, roams: bool) -> Self {
        let mut cumulative_weights = Vec::new();
        let mut sum = 0.0;
        for rank in 1..=consumers_per_region {
            sum += 1.0 / rank as f64;
            cumulative_weights.push(sum);
        }
        Self { cumulative_weights, roams }
    }

    /// Returns `rate` requests a second to each cluster, ordered by time. A cluster is given by its proxies.
    ///
    /// The times are independent and uniform, which is a Poisson process with a fixed number of arrivals. Each cluster
    /// has times of its own, so that none always runs with the caches that another one has warmed.
    pub fn schedule(&self, clusters: &[Vec<SocketAddr>], rate: usize, seconds: u64, seed: u64) -> Vec<Arrival> {
        let mut random = Random(seed);
        let mut arrivals = Vec::new();
        for proxies in clusters {
            for _ in 0..rate as u64 * seconds {
                let due = Duration::from_secs_f64(seconds as f64 * random.unit());
                let region = random.below(proxies.len());
                let consumer = self.rank(&mut random) * proxies.len() + region;
                let proxy = if self.roams { random.pick(proxies) } else { proxies[region] };
                arrivals.push(Arrival { due, proxy, consumer });
            }
        }
        arrivals.sort_unstable_by_key(|arrival| arrival.due);
        arrivals
    }

    /// Returns the position of a random consumer within its region, from 0.
    fn rank(&self, random: &mut Random) -> usize {
        let total = self.cumulative_weights.last().copied().unwrap_or_default();
        let point = total * random.unit();
        self.cumulative_weights.partition_point(|sum| *sum < point)
    }
}

/// Returns `rate` requests a second of the first consumer, at equal intervals and to the proxies in turn.
pub fn steady(proxies: &[SocketAddr], rate: usize, seconds: usize) -> Vec<Arrival> {
    let arrival = |number: usize| Arrival {
        due: Duration::from_secs_f64(number as f64 / rate as f64),
        proxy: proxies[number % proxies.len()],
        consumer: 0,
    };
    (0..rate * seconds).map(arrival).collect()
}

/// Sends each request when it is due, whether or not the earlier ones have responses. Returns the 99th percentile of
/// the delays with which they were sent.
pub fn send(clients: &mut Clients, arrivals: &[Arrival]) -> BenchResult<Duration> {
    let mut delays = Vec::with_capacity(arrivals.len());
    let start = Instant::now();
    for arrival in arrivals {
        let key = store::key(arrival.consumer);
        let request = format!("GET /customers HTTP/1.1\r\nHost: bench.test\r\napikey: {key}\r\n\r\n");
        interrupt::sleep(arrival.due.saturating_sub(start.elapsed()))?;
        clients.send(arrival.proxy, &request)?;
        delays.push(start.elapsed().saturating_sub(arrival.due));
    }
    let (_, percentile, _) = delays.select_nth_unstable(arrivals.len() * 99 / 100);
    Ok(*percentile)
}
