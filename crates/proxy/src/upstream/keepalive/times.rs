//! What a node has learned about one server: how long connecting takes, and when it closes idle connections.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tidegate_base::lock::Lock;

use crate::upstream::keepalive::strain::Strain;

/// A server is far if connecting to it takes longer than this.
const FAR: Duration = Duration::from_millis(20);
/// The idle time that a server is assumed to allow before the first request, until a spare has lasted longer. No
/// common server allows less.
const SPARE_TIME_ASSUMED: Duration = Duration::from_secs(2);
/// Upper bound of the safety margin, which is otherwise a quarter of the idle time.
const MARGIN_MAX: Duration = Duration::from_secs(1);
/// Number of measurements of each kind that are kept.
const SAMPLES: usize = 8;
/// Maximum number of servers in a `ServerTable`.
const SERVERS_MAX: usize = 4_096;

/// The times of the servers that the workers of a node have used, by address and TLS server name.
#[derive(Clone, Default)]
pub(crate) struct ServerTable(Arc<Mutex<HashMap<ServerId, SharedTimes, RandomState>>>);

type ServerId = (SocketAddr, Box<str>);

pub(in crate::upstream) type SharedTimes = Arc<Mutex<ServerTimes>>;

/// The measurements of one server.
#[derive(Debug)]
pub(in crate::upstream) struct ServerTimes {
    round_trips: Samples,
    connects: Samples,
    /// For connections that the server closed after a response: the longest idle time at which each was seen open.
    closes: Samples,
    /// The idle timeout that the server last announced in a `Keep-Alive` header.
    announced: Option<Duration>,
    /// The idle time that a spare is known to last. Servers have another timer for the first request.
    spare_time: Duration,
    pub strain: Strain,
    /// Each HTTP/2 spare of the node holds a clone, so the number of references counts them.
    pub http2_spares: Arc<()>,
}

/// How long the connections to a server may be used.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct UsableTimes {
    pub after_response: Duration,
    pub spare: Duration,
    /// Whether spares may last much longer than is known.
    pub is_spare_time_open: bool,
    /// The time that connecting takes; `None` unless the server is far.
    pub far: Option<Duration>,
}

/// How long the opening of a connection took.
#[derive(Clone, Copy, Debug)]
pub(in crate::upstream) struct ConnectTime {
    /// The handshake of TCP.
    pub round_trip: Duration,
    /// All handshakes.
    pub whole: Duration,
}

/// The latest measurements, the newest first.
#[derive(Debug, Default)]
struct Samples([Option<Duration>; SAMPLES]);

impl ServerTable {
    /// Returns the times of a server. A full table first drops the servers to which no worker is connected; if that
    /// makes no room, the result is not shared.
    pub(in crate::upstream) fn times_of(&self, address: SocketAddr, name: &str) -> SharedTimes {
        let mut servers = self.0.locked();
        let id = (address, Box::from(name));
        if servers.len() >= SERVERS_MAX && !servers.contains_key(&id) {
            servers.retain(|_, times| Arc::strong_count(times) > 1);
            if servers.len() >= SERVERS_MAX {
                return SharedTimes::default();
            }
        }
        Arc::clone(servers.entry(id).or_default())
    }
}

impl Default for ServerTimes {
    fn default() -> Self {
        let (round_trips, connects, closes) = Default::default();
        Self {
            round_trips,
            connects,
            closes,
            announced: None,
            spare_time: SPARE_TIME_ASSUMED,
            strain: Strain::default(),
            http2_spares: Arc::default(),
        }
    }
}

impl ServerTimes {
    pub fn record_connect(&mut self, time: ConnectTime) {
        self.round_trips.push(time.round_trip);
        self.connects.push(time.whole);
    }

    /// Records the idle time that the first response on a connection announced, if any.
    pub fn record_announced(&mut self, time: Option<Duration>) {
        self.announced = time;
    }

    /// Records that a connection was open after this idle time. That disproves much earlier closes, such as those of a
    /// restart. Slightly earlier ones remain, because many servers check their timers only once a second.
    pub(super) fn record_open(&mut self, idle: Duration, is_spare: bool) {
        if is_spare {
            self.spare_time = self.spare_time.max(idle);
        } else {
            self.closes.retain(|closed| idle < 2 * closed + Duration::from_secs(1));
        }
    }

    /// Records that the server closed a connection, which was last seen open after this idle time.
    pub(super) fn record_close(&mut self, idle: Duration, is_spare: bool) {
        if is_spare {
            self.spare_time = idle;
        } else {
            self.closes.push(idle);
        }
    }

    /// Returns the time that connecting takes if the server is far. One slow connection is no evidence: a packet may
    /// have been lost, or the node busy.
    pub fn far_connect_time(&self) -> Option<Duration> {
        let [latest, earlier, ..] = self.connects.0;
        latest.filter(|_| earlier.is_some() && self.connects.min().is_some_and(|fastest| fastest > FAR))
    }

    /// Returns the shortest idle time that the server has announced or shown.
    pub(super) fn idle_time(&self) -> Option<Duration> {
        self.announced.into_iter().chain(self.closes.min()).min()
    }

    pub(super) fn round_trip(&self) -> Duration {
        self.round_trips.min().unwrap_or_default()
    }

    /// Returns by how much an opening took longer than the fastest one.
    pub(super) fn connect_delay(&self, time: ConnectTime) -> Duration {
        time.whole.saturating_sub(self.connects.min().unwrap_or(time.whole))
    }

    pub(super) fn spare_time(&self) -> Duration {
        self.spare_time
    }

    /// Returns how long a connection may be used that is closed after `idle_time`.
    ///
    /// The server's timer starts half a round trip before its response arrives, and a request needs another half.
    pub(super) fn usable_time(&self, idle_time: Duration) -> Duration {
        idle_time.saturating_sub(self.round_trip() + MARGIN_MAX.min(idle_time / 4))
    }
}

impl ConnectTime {
    /// Whether the server may be far.
    pub fn is_long(self) -> bool {
        self.whole > FAR
    }
}

impl Samples {
    fn push(&mut self, sample: Duration) {
        self.0.rotate_right(1);
        self.0[0] = Some(sample);
    }

    fn retain(&mut self, is_kept: impl Fn(Duration) -> bool) {
        self.0 = self.0.map(|sample| sample.filter(|sample| is_kept(*sample)));
    }

    fn min(&self) -> Option<Duration> {
        self.0.iter().flatten().min().copied()
    }
}

/// Returns the idle timeout that a `Keep-Alive` header announces: 5 s for `timeout=5, max=100`. Ignores `timeout=0`,
/// which some servers use for "no limit".
pub(in crate::upstream) fn announced_time(value: &[u8]) -> Option<Duration> {
    let timeout = |parameter: &str| {
        let (_, seconds) = parameter.split_once('=').filter(|(name, _)| name.trim().eq_ignore_ascii_case("timeout"))?;
        seconds.trim().trim_matches('"').parse::<u32>().ok().filter(|seconds| *seconds > 0)
    };
    let seconds = std::str::from_utf8(value).ok()?.split([',', ';']).filter_map(timeout).min()?;
    Some(Duration::from_secs(seconds.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_is_read_in_its_usual_spellings() {
        let table = [
            ("timeout=5", Some(5)),
            ("timeout=5, max=100", Some(5)),
            ("max=100,Timeout = \"20\"", Some(20)),
            ("timeout=9; timeout=3", Some(3)),
            ("timeout=0", None),
            ("timeout=-1", None),
            ("timeout=99999999999999999999", None),
            ("300", None),
        ];
        for (value, seconds) in table {
            assert_eq!(announced_time(value.as_bytes()), seconds.map(Duration::from_secs), "{value}");
        }
    }

    #[test]
    fn a_server_is_far_after_two_slow_connections_and_no_fast_one() {
        let is_far = |connects_ms: &[u64]| {
            let mut times = ServerTimes::default();
            for whole in connects_ms.iter().copied().map(Duration::from_millis) {
                times.record_connect(ConnectTime { round_trip: whole, whole });
            }
            times.far_connect_time().is_some()
        };
        let connects: [&[u64]; 5] = [&[], &[1_000], &[21, 21], &[20, 20], &[1, 1_000, 1_000]];
        assert_eq!(connects.map(is_far), [false, false, true, false, false]);
    }

    #[test]
    fn the_table_is_bounded_and_keeps_the_servers_in_use() {
        let (table, address) = (ServerTable::default(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let used = table.times_of(address, "used");
        (0..2 * SERVERS_MAX).for_each(|number| drop(table.times_of(address, &number.to_string())));
        assert!(table.0.locked().len() <= SERVERS_MAX);
        assert!(Arc::ptr_eq(&used, &table.times_of(address, "used")));
    }
}
