//! What a connected peer has applied, and how reliably it answers pulls (requests for missing transactions).

use tidegate_base::backoff::Backoff;
use tidegate_proto::frame::{Heartbeat, extension};
use tidegate_proto::{Revision, VersionVector};

use crate::core::members::RELAY_REQUEST;

/// Time in ms for which the version vector of a peer with a smaller revision has to differ from this node's before this
/// node pulls from that peer. With several writers, such a peer may still have transactions that this node lacks.
const DIFFERENCE_MS: u64 = 1_500;
/// Maximum number of pulls of one peer that are answered per second.
pub const PULLS_PER_S_MAX: u32 = 50;
/// The pauses before the next pull after a failed one.
const BACKOFF: Backoff = Backoff::from_ms(250, 8_000);
/// Maximum time in ms for which a peer can refuse pulls with one `Busy` frame.
const BUSY_MAX_MS: u32 = 10_000;
/// Response time in ms assumed for a peer that has not answered a pull yet.
const RESPONSE_MS: u64 = 100;

/// State of a connected peer.
#[derive(Debug, Default)]
pub struct ReplicaPeer {
    /// Revision and digest of the newest version vector that the peer reported.
    revision: Revision,
    digest: u64,
    /// That version vector itself, if a frame contained it.
    vector: Option<VersionVector>,
    /// Sequence number and revision of the last applied heartbeat.
    heartbeat_sequence: u64,
    heartbeat_revision: Revision,
    wants_relay: bool,
    /// Time since which the peer has had another version vector than this node, with a smaller revision.
    differs_since_ms: Option<u64>,
    /// Earliest time of the next pull from this peer.
    next_pull_ms: u64,
    /// Failed pulls in a row.
    failures: u32,
    /// Useless answers in a row.
    useless_answers: u32,
    /// Time at which the last pull was sent to the peer.
    pulled_ms: u64,
    /// Revision that the peer had reported when the last pull was sent.
    revision_at_pull: Revision,
    /// Time that the peer took for its last answer to a pull; `None` before the first.
    response_ms: Option<u64>,
    /// Second of the last received pull, and the number of pulls in that second.
    received_pulls: (u64, u32),
}

impl ReplicaPeer {
    /// Applies a heartbeat. `own` is the revision of this node, and `is_own` returns whether a digest is that of its
    /// present or an earlier version vector. Returns `false` if the peer's revision decreased, which violates the
    /// protocol.
    pub fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        own: Revision,
        is_own: impl Fn(u64) -> bool,
        now_ms: u64,
    ) -> bool {
        if heartbeat.sequence <= self.heartbeat_sequence {
            return true;
        }
        if heartbeat.revision < self.heartbeat_revision {
            return false;
        }
        self.heartbeat_sequence = heartbeat.sequence;
        self.heartbeat_revision = heartbeat.revision;
        self.wants_relay = extension(&heartbeat.extensions, RELAY_REQUEST).is_some();
        // A version vector that arrived over another stream may be newer than this heartbeat.
        if heartbeat.revision >= self.revision && heartbeat.digest != self.digest {
            self.revision = heartbeat.revision;
            self.digest = heartbeat.digest;
            self.vector = None;
        }
        let differs = self.revision < own && self.vector.is_none() && !is_own(self.digest);
        self.differs_since_ms = if differs { self.differs_since_ms.or(Some(now_ms)) } else { None };
        true
    }

    /// Returns the digest of the newest version vector that the peer reported.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Applies the version vector that a frame of the peer contained, unless a newer one is known.
    pub fn set_vector(&mut self, vector: &VersionVector) {
        let revision = vector.revision();
        if revision >= self.revision {
            self.revision = revision;
            self.digest = vector.digest();
            self.vector = Some(vector.clone());
            self.differs_since_ms = None;
        }
    }

    /// Whether the peer has transactions that are missing in `own`, this node's version vector. `revision` and `digest`
    /// are those of `own`.
    pub fn is_ahead(&self, (own, revision, digest): (&VersionVector, Revision, u64), now_ms: u64) -> bool {
        if self.digest == digest {
            return false;
        }
        if let Some(vector) = &self.vector {
            return !own.covers(vector);
        }
        if self.revision.epoch != revision.epoch {
            return self.revision.epoch > revision.epoch;
        }
        let differs_for_long = self.differs_since_ms.is_some_and(|since_ms| now_ms >= since_ms + DIFFERENCE_MS);
        self.heartbeat_sequence > 0 && (self.revision.number >= revision.number || differs_for_long)
    }

    /// Returns the time from which `is_ahead` treats a lasting difference as missing transactions.
    pub fn difference_due_ms(&self) -> Option<u64> {
        self.differs_since_ms.map(|since_ms| since_ms + DIFFERENCE_MS)
    }

    /// Whether the peer asked this node to relay new transactions.
    pub fn wants_relay(&self) -> bool {
        self.wants_relay
    }

    /// Whether the peer is known to have applied `count` transactions of a writer, or everything in a version vector
    /// with this digest.
    pub fn has_applied(&self, origin: &str, count: u64, digest: u64) -> bool {
        self.digest == digest || self.vector.as_ref().is_some_and(|vector| vector.count(origin) >= count)
    }

    /// Counts a received pull, and returns whether to answer it: at most `PULLS_PER_S_MAX` are answered per second.
    pub fn allow_pull(&mut self, now_ms: u64) -> bool {
        let second = now_ms / 1_000;
        if self.received_pulls.0 != second {
            self.received_pulls = (second, 0);
        }
        self.received_pulls.1 += 1;
        self.received_pulls.1 <= PULLS_PER_S_MAX
    }

    /// Records that a pull was sent to the peer.
    pub fn pull_sent(&mut self, now_ms: u64) {
        self.pulled_ms = now_ms;
        self.revision_at_pull = self.revision;
    }

    pub fn revision_at_pull(&self) -> Revision {
        self.revision_at_pull
    }

    /// Records the response to a pull. `useful`: whether it contained transactions that this node lacked. Returns the
    /// number of responses in a row that did not.
    pub fn pull_answered(&mut self, useful: bool, now_ms: u64) -> u32 {
        self.response_ms = Some(now_ms.saturating_sub(self.pulled_ms));
        if useful {
            self.failures = 0;
            self.useless_answers = 0;
        } else {
            self.pull_failed(now_ms);
            self.useless_answers += 1;
        }
        self.useless_answers
    }

    /// Delays the next pull from this peer.
    pub fn pull_failed(&mut self, now_ms: u64) {
        let backoff_ms = BACKOFF.pause_ms(self.failures);
        self.failures = self.failures.saturating_add(1);
        // The peer may have demanded a longer delay.
        self.next_pull_ms = self.next_pull_ms.max(now_ms + backoff_ms);
    }

    /// Delays the next pull by the time that the peer demanded.
    pub fn set_busy(&mut self, retry_after_ms: u32, now_ms: u64) {
        self.next_pull_ms = self.next_pull_ms.max(now_ms + u64::from(retry_after_ms.clamp(10, BUSY_MAX_MS)));
    }

    /// Returns the earliest time of the next pull from this peer.
    pub fn next_pull_ms(&self) -> u64 {
        self.next_pull_ms
    }

    /// Returns the sort key for choosing the peer to pull from: fewest failures first, then the fastest.
    pub fn rank(&self) -> (u32, u64) {
        (self.failures, self.response_ms.unwrap_or(RESPONSE_MS))
    }
}
