//! State of one peer, and the rules that decide whether it is alive, suspect or dead, or has left.

use tidegate_proto::Revision;
use tidegate_proto::frame::{Hello, extension};

use crate::core::members::connection::PeerConnection;
use crate::core::members::destination::Destination;
use crate::core::members::reports::PeerReport;
use crate::core::view::{HOSTNAME, Member, MemberState, Reachability};

/// Time in ms without a frame after which a peer is suspect.
pub const SUSPECT_MS: u64 = 5_000;
/// Time in ms without a frame after which a peer is considered dead.
pub const DEAD_MS: u64 = 8_000;
/// Time in ms without a frame after which this node asks other members about a peer.
pub const UNHEARD_MS: u64 = 4_000;
/// Time in ms without any sign of life after which this node no longer asks about a peer.
pub const UNHEARD_UNTIL_MS: u64 = 10_000;
/// Time in ms in which a directly reachable peer has to send a frame after another member reported its departure.
/// Otherwise the peer counts as left. Longer than two round trips.
const REFUTATION_MS: u64 = 700;

/// State of a peer.
#[derive(Debug)]
pub struct KnownPeer {
    /// Description of the newest known incarnation, from the peer itself or from gossip.
    pub hello: Hello,
    /// Time at which this incarnation became known.
    pub known_since_ms: u64,
    /// Time of the last received frame.
    pub last_frame_ms: Option<u64>,
    /// Time at which another member last received a frame, as far as reported.
    reported_ms: Option<u64>,
    /// (start, end) in ms of the latest period in which gossip reported the peer as running. A gap longer than
    /// `UNHEARD_UNTIL_MS` starts a new period.
    pub gossip_ms: (u64, u64),
    /// Time at which this node learned that the peer has left the cluster.
    pub left_ms: Option<u64>,
    /// Whether the peer itself sent `Leave`. Otherwise a frame from the peer clears `left_ms`.
    pub has_sent_leave: bool,
    /// Time at which a reported departure takes effect, unless a frame from the peer arrives before.
    refute_by_ms: Option<u64>,
    /// Open connection; possibly to an earlier incarnation than that in `hello`.
    pub connection: Option<PeerConnection>,
    /// Revision, digest of the version vector, and `draining` in the last heartbeat.
    pub revision: Revision,
    pub digest: u64,
    pub draining: bool,
    /// Round-trip time; `None` before the first measurement.
    pub rtt_ms: Option<f64>,
    /// Earliest time of the next connection attempt.
    pub next_dial_ms: u64,
    /// Number of connection attempts since the last connection.
    pub failed_dials: u32,
    /// Routes to the peer through other members.
    pub destination: Destination,
}

impl KnownPeer {
    pub fn new(hello: Hello, now_ms: u64) -> Self {
        Self {
            hello,
            known_since_ms: now_ms,
            last_frame_ms: None,
            reported_ms: None,
            gossip_ms: (now_ms, now_ms),
            left_ms: None,
            has_sent_leave: false,
            refute_by_ms: None,
            connection: None,
            revision: Revision::default(),
            digest: 0,
            draining: false,
            rtt_ms: None,
            next_dial_ms: 0,
            failed_dials: 0,
            destination: Destination::default(),
        }
    }

    /// Records a newer incarnation. The state of the previous process does not apply to it.
    pub fn restarted(&mut self, hello: Hello, now_ms: u64) {
        let connection = self.connection.take();
        let destination = self.destination.restarted();
        // The last frame may be hours old if only other members reached the previous process.
        let last_frame_ms = self.last_frame_ms.filter(|_| self.last_frame_ms >= self.reported_ms);
        *self = Self { connection, destination, last_frame_ms, ..Self::new(hello, now_ms) };
    }

    /// Whether the peer has not left, and the connection is to its newest known incarnation.
    pub fn is_current(&self) -> bool {
        self.is_connected() && self.left_ms.is_none()
    }

    /// Records a frame from the peer, unless it comes from an earlier incarnation or follows the peer's `Leave`.
    pub fn frame_received(&mut self, now_ms: u64) {
        if self.is_connected() && !self.has_sent_leave {
            self.last_frame_ms = Some(now_ms);
            self.left_ms = None;
            self.refute_by_ms = None;
        }
    }

    /// Applies what another member reported about the peer. Returns whether the peer has to refute a reported departure.
    pub fn report_received(&mut self, report: &PeerReport, now_ms: u64) -> bool {
        if self.hello.incarnation != report.incarnation || self.left_ms.is_some() {
            return false;
        }
        match (report.heard_ms, self.is_heard(now_ms)) {
            (None, true) if self.refute_by_ms.is_none() => {
                self.refute_by_ms = Some(now_ms + REFUTATION_MS);
                return true;
            }
            (_, true) => {}
            (None, false) => self.left_ms = Some(now_ms),
            (Some(age_ms), false) => {
                let at_ms = Some(now_ms.saturating_sub(u64::from(age_ms)));
                // Members receive a change of the peer at different times, so a later report may be outdated.
                if at_ms > self.reported_ms || report.revision > self.revision {
                    self.revision = report.revision;
                    self.digest = report.digest;
                }
                self.reported_ms = self.reported_ms.max(at_ms);
            }
        }
        false
    }

    /// Marks the peer as left if it has not refuted its reported departure in time.
    pub fn check_departure(&mut self, now_ms: u64) {
        if self.refute_by_ms.take_if(|by_ms| *by_ms <= now_ms).is_some() {
            self.left_ms.get_or_insert(now_ms);
        }
    }

    pub fn state(&self, now_ms: u64) -> MemberState {
        match (self.left_ms, self.since_last_heard_ms(now_ms)) {
            (Some(_), _) => MemberState::Left,
            (None, silent) if silent > DEAD_MS => MemberState::Dead,
            (None, silent) if silent > SUSPECT_MS || self.last_heard_ms().is_none() => MemberState::Suspect,
            (None, _) => MemberState::Alive,
        }
    }

    /// Returns the report for other members: the peer's departure, or the age of its last frame. `None` if no frame
    /// arrived within `DEAD_MS`.
    pub fn report(&self, now_ms: u64) -> Option<PeerReport> {
        let age_ms = now_ms.saturating_sub(self.last_frame_ms.unwrap_or(0));
        if self.left_ms.is_none() && (self.last_frame_ms.is_none() || age_ms > DEAD_MS) {
            return None;
        }
        Some(PeerReport {
            node_id: self.hello.node_id.clone(),
            incarnation: self.hello.incarnation,
            heard_ms: self.left_ms.is_none().then_some(u32::try_from(age_ms).unwrap_or(u32::MAX)),
            revision: self.revision,
            digest: self.digest,
        })
    }

    pub fn reachability(&self, now_ms: u64) -> Reachability {
        let is_recent = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= SUSPECT_MS);
        if self.is_current() && is_recent(self.last_frame_ms) {
            Reachability::Direct
        } else if self.left_ms.is_none() && is_recent(self.reported_ms) {
            Reachability::Indirect
        } else {
            Reachability::None
        }
    }

    pub fn to_member(&self, now_ms: u64) -> Member {
        let hello = &self.hello;
        let reachable = self.reachability(now_ms);
        let route_rtt_ms = self.destination.route().map(|(_, route)| f64::from(route.rtt_ms));
        Member {
            node_id: hello.node_id.clone(),
            region: hello.region.clone(),
            address: hello.address.clone(),
            state: self.state(now_ms),
            incarnation: hello.incarnation,
            version: hello.version.clone(),
            revision: self.revision,
            digest: self.digest,
            rtt_ms: if reachable == Reachability::Indirect { route_rtt_ms } else { self.rtt_ms },
            since_last_heard_ms: self.since_last_heard_ms(now_ms),
            reachable,
            hostname: hostname(hello),
            draining: self.draining,
        }
    }

    /// Whether the open connection belongs to an earlier process of the node.
    pub fn has_stale_connection(&self) -> bool {
        self.connection.is_some() && !self.is_connected()
    }

    /// Whether a connection attempt is due. A peer whose departure only other members reported is dialled until it is
    /// removed from the table, because the report may be wrong.
    pub fn is_due_to_dial(&self, now_ms: u64) -> bool {
        !self.is_connected() && !self.has_sent_leave && now_ms >= self.next_dial_ms
    }

    /// Whether there is a connection to the newest known incarnation.
    pub fn is_connected(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.incarnation == self.hello.incarnation)
    }

    /// Records that gossip has shown that the peer runs.
    pub fn gossip_received(&mut self, now_ms: u64) {
        let (since_ms, last_ms) = self.gossip_ms;
        let is_new = now_ms.saturating_sub(last_ms.max(self.last_heard_ms().unwrap_or(0))) > UNHEARD_UNTIL_MS;
        self.gossip_ms = (if is_new { now_ms } else { since_ms }, now_ms);
    }

    /// Whether frames from the peer arrive regularly.
    pub fn is_heard(&self, now_ms: u64) -> bool {
        self.is_current() && self.since_last_frame_ms(now_ms) <= UNHEARD_MS
    }

    /// Whether frames pass regularly in both directions.
    pub fn has_link(&self, now_ms: u64) -> bool {
        self.is_heard(now_ms) && self.connection.as_ref().is_some_and(|connection| !connection.is_one_way)
    }

    /// Whether this node or another member received a frame within the last `duration_ms`.
    pub fn was_heard_within(&self, duration_ms: u64, now_ms: u64) -> bool {
        self.last_heard_ms().is_some() && self.since_last_heard_ms(now_ms) < duration_ms
    }

    /// Returns the time at which this node or another member last received a frame.
    pub fn last_heard_ms(&self) -> Option<u64> {
        self.last_frame_ms.max(self.reported_ms)
    }

    /// Returns the time in ms since any member received a frame, or since the peer became known.
    pub fn since_last_heard_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_heard_ms().unwrap_or(self.known_since_ms))
    }

    /// Returns the time in ms since this node received a frame, or since the peer became known.
    pub fn since_last_frame_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.last_frame_ms.unwrap_or(self.known_since_ms))
    }
}

fn hostname(hello: &Hello) -> String {
    extension(&hello.extensions, HOSTNAME).map(|name| String::from_utf8_lossy(name).into_owned()).unwrap_or_default()
}
