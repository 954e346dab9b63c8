//! Frames: the messages that nodes of a cluster exchange. `README.md` is the specification; `codec` encodes and
//! decodes.
//!
//! Almost every body ends with `extensions`: numbered fields that later protocol versions add. A node skips the numbers
//! that it does not support. The decoder enforces the bounds named in the attributes below, so the memory for a frame
//! is a small multiple of its encoded length.
//!
//! A body has no optional fields at its end, because bincode cannot distinguish a missing field from a truncated frame.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::bounded::{bytes, cursor, elements, extensions, name, optional_document, spans, text, write_bytes};
use crate::revision::Revision;
use crate::vector::VersionVector;

pub use crate::counts::{COUNT_MAX, Counts, PERIODS, Slot, SlotGroup};
pub use crate::extensions::{Extensions, extension};
pub use crate::frame_error::FrameError;
pub use crate::kind::FrameKind;
pub use crate::sizes::{
    EXTENSIONS_MAX, FRAME_LEN_MAX, KINDS_MAX, NAME_LEN_MAX, RECORDS_LEN_MAX, SPANS_MAX, TEXT_LEN_MAX,
};
pub use crate::versions::{VERSION, VERSION_OLDEST, VersionRange};

/// One message between nodes.
#[derive(Clone, Debug, PartialEq)]
pub enum Frame {
    /// First frame on a connection, in both directions: identity and supported protocol versions.
    Hello(Hello),
    /// Sent once a second, and soon after the sender's configuration changed.
    Heartbeat(Heartbeat),
    /// Configuration transactions: pushed by the node that committed them, or the answer to a `Pull`.
    Spans(Spans),
    /// Request for the transactions that are missing from the sender's version vector.
    Pull(Pull),
    /// Answer to a `Pull` for transactions that are no longer kept: the peer has to `Fetch` the full configuration.
    FullSyncRequired(FullSyncRequired),
    /// Request for the full configuration; answered by `Chunk` frames on the same stream.
    Fetch(Fetch),
    /// Part of the full configuration.
    Chunk(Chunk),
    /// Message of the membership protocol, opaque to this crate.
    Gossip(Gossip),
    /// The sender leaves the cluster in an orderly shutdown.
    Leave(Leave),
    /// Rejection of a `Pull` or `Fetch` because of load, with a time to wait before the next attempt.
    Busy(Busy),
    /// Hits that nodes counted for rate limits.
    Counts(Counts),
    /// Request for the counts of processes that no longer run. A process sends it after its start.
    CountsPull(CountsPull),
    /// Request for rights: permission to admit hits under a strict rate limit.
    RightsRequest(RightsRequest),
    /// Transfer of rights from the sender to the receiver.
    RightsGrant(RightsGrant),
    /// Health of upstream targets that was set through the Admin API.
    TargetHealth(TargetHealth),
    /// Addresses of upstream targets whose health check failed.
    ProbeFailures(ProbeFailures),
    /// Question about data that only the receiver has, such as its traffic; answered by `Report` frames on the same
    /// stream.
    Query(Query),
    /// Part of the answer to a `Query`.
    Report(Report),
    /// Frame kind of a fictitious later version, for the compatibility tests.
    #[cfg(test)]
    Probe(Probe),
}

/// Identity of the sender and the protocol versions that it reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Hello {
    /// Id of the cluster: a UUID, or a fingerprint of the cluster's certificate authority.
    #[serde(deserialize_with = "text")]
    pub cluster_id: String,
    #[serde(deserialize_with = "name")]
    pub node_id: String,
    #[serde(deserialize_with = "text")]
    pub region: String,
    /// Number of the sender's process: Unix time in ms at its start, and always greater than that of the process
    /// before.
    pub incarnation: u64,
    /// Address that peers dial, `IP:PORT`.
    #[serde(deserialize_with = "text")]
    pub address: String,
    /// Version of the program.
    #[serde(deserialize_with = "text")]
    pub version: String,
    /// Oldest protocol version that the sender reads.
    pub oldest: u8,
    /// Newest protocol version that the sender reads.
    pub newest: u8,
    /// `postgres` or `embedded`. Nodes with different stores reject each other.
    #[serde(deserialize_with = "name")]
    pub store: String,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Liveness signal with a summary of the sender's configuration and clock.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// Greater than in all earlier heartbeats of the sending process, on any connection.
    pub sequence: u64,
    /// Revision of the sender's configuration.
    pub revision: Revision,
    /// Digest of the sender's version vector. Nodes with equal digests have the same transactions.
    pub digest: u64,
    /// Unix time of the sender in ms.
    pub time_ms: u64,
    /// The last `time_ms` that the sender received from the receiver; 0 if none. With `echo_age_ms`, the receiver
    /// computes the round trip and the clock offset.
    pub echo_ms: u64,
    /// Time in ms since the sender received the heartbeat with `echo_ms`.
    pub echo_age_ms: u32,
    /// Whether the sender is draining: it reports that it is not ready, so that load balancers send it no new requests,
    /// but it still serves those that arrive.
    pub draining: bool,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// One configuration transaction, or several consecutive ones, of one origin.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Span {
    /// Number of the configuration's history, as in `VersionVector`.
    pub epoch: u64,
    /// Name of the writer that numbered the transactions; empty for the PostgreSQL database.
    #[serde(deserialize_with = "name")]
    pub origin: String,
    /// Number of transactions of `origin` that precede this span. A node applies the span if it has at least `after`
    /// and fewer than `upto` transactions of `origin`.
    pub after: u64,
    /// Number of the last transaction in this span.
    pub upto: u64,
    #[serde(deserialize_with = "elements")]
    pub changes: Vec<EntityChange>,
}

/// New state of one entity, or its deletion.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EntityChange {
    /// Internal plural name of the entity kind, such as `services`.
    #[serde(deserialize_with = "name")]
    pub kind: String,
    pub id: [u8; 16],
    /// `Stamp::time` of the write. The span has the epoch and the origin of the stamp.
    pub time: u64,
    /// The entity as JSON; `None` if it was deleted.
    #[serde(deserialize_with = "optional_document")]
    pub text: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spans {
    #[serde(deserialize_with = "spans")]
    pub spans: Vec<Span>,
    /// Version vector of the sender.
    pub vector: VersionVector,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pull {
    /// Version vector of the sender; the answer contains the transactions beyond it.
    pub vector: VersionVector,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FullSyncRequired {
    /// Version vector of the sender.
    pub vector: VersionVector,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fetch {
    /// (kind, id) of the last record received in an interrupted transfer, which resumes behind it; `None` to start
    /// over.
    #[serde(deserialize_with = "cursor")]
    pub after: Option<(String, [u8; 16])>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Part of the full configuration. Over all chunks of a transfer, records ascend by (kind, id).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Chunk {
    /// Version vector of the donor when the transfer began. The full configuration contains at least these
    /// transactions.
    pub vector: VersionVector,
    /// Encoded `Records`, compressed with zstd.
    #[serde(serialize_with = "write_bytes", deserialize_with = "bytes")]
    pub records: Vec<u8>,
    /// Length of `records` in bytes before compression.
    pub len: u32,
    /// Whether the transfer is complete with this chunk.
    pub last: bool,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Content of a chunk. Records ascend by (kind, id), compared as bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Records {
    #[serde(deserialize_with = "elements")]
    pub records: Vec<EntityRecord>,
}

/// Current state of one entity with the stamp of its last write.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EntityRecord {
    #[serde(deserialize_with = "name")]
    pub kind: String,
    pub id: [u8; 16],
    /// `Stamp::time` of the last write. The version vector of the chunk has the epoch of the stamp.
    pub time: u64,
    /// `Stamp::origin` of the last write.
    #[serde(deserialize_with = "name")]
    pub origin: String,
    /// The entity as JSON; `None` for a tombstone.
    #[serde(deserialize_with = "optional_document")]
    pub text: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Gossip {
    /// Encoded message of the library chitchat, after a byte that says whether it is compressed.
    #[serde(serialize_with = "write_bytes", deserialize_with = "bytes")]
    pub envelope: Vec<u8>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Leave {
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Busy {
    pub retry_after_ms: u32,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Request for the counts of processes that no longer run; answered by `Counts`. A process sends it after its start,
/// because the counts of its predecessor exist only at the peers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountsPull {
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Request for rights in one window of a strict limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RightsRequest {
    /// Keyed hash of the counter.
    pub key: u64,
    /// Length of the window: 0 second, 1 minute, 2 hour, 3 day, 4 month, 5 year.
    pub period: u8,
    /// Number of the window, as in `SlotGroup`.
    pub window: u32,
    /// Maximum number of hits per window, from the sender's configuration.
    pub limit: u64,
    /// Rights already granted by the receiver to the sender in this window, plus the rights that the sender needs now.
    /// Because the number is cumulative, a repeated request is not granted twice.
    pub wanted_total: u64,
    /// Incarnation of the sender.
    pub incarnation: u64,
    /// Incarnation of the receiver. A receiver with another incarnation ignores the request.
    pub donor_incarnation: u64,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Transfer of rights in one window of a strict limit.
///
/// `total` is cumulative, so repeated and reordered frames are harmless. Rights in a lost frame that no later frame
/// repeats are lost to both nodes, which keeps the limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RightsGrant {
    /// Keyed hash of the counter.
    pub key: u64,
    /// Length of the window, as in `RightsRequest`.
    pub period: u8,
    /// Number of the window, as in `SlotGroup`.
    pub window: u32,
    /// Sum of all rights that the sender's process granted to the receiver's process in this window.
    pub total: u64,
    /// Incarnation of the receiver.
    pub incarnation: u64,
    /// Incarnation of the sender.
    pub donor_incarnation: u64,
    /// Rights that the sender has left.
    pub spare: u64,
    /// Extension 0: the limit, 8 bytes, little endian. Sent by a node that leaves and hands over its rights, because
    /// the receiver may not have the counter yet.
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Manual changes of the health of upstream targets. For each target and address, the latest change wins, so the order
/// of the frames does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetHealth {
    #[serde(deserialize_with = "elements")]
    pub changes: Vec<HealthChange>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// A manual change of the health of one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthChange {
    /// UUID of the upstream.
    pub upstream: [u8; 16],
    /// UUID of the target.
    pub target: [u8; 16],
    /// `None`: all addresses of the target.
    pub address: Option<SocketAddr>,
    pub is_healthy: bool,
    /// Unix time of the change in ms.
    pub time_ms: u64,
}

/// Failed health checks. Sent to the nodes of the same region, which then check the addresses themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeFailures {
    /// UUID of the upstream, and address.
    #[serde(deserialize_with = "elements")]
    pub failures: Vec<([u8; 16], SocketAddr)>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Question about data that only the receiver has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// What the question is about, such as `traffic`. Receivers answer an unknown topic with an empty stream.
    #[serde(deserialize_with = "name")]
    pub topic: String,
    /// JSON; its form depends on the topic.
    #[serde(serialize_with = "write_bytes", deserialize_with = "bytes")]
    pub arguments: Vec<u8>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Part of the answer to a `Query`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// JSON; its form depends on the topic.
    #[serde(serialize_with = "write_bytes", deserialize_with = "bytes")]
    pub body: Vec<u8>,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

/// Body of `Frame::Probe`.
#[cfg(test)]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Probe {
    pub nonce: u64,
    #[serde(deserialize_with = "extensions")]
    pub extensions: Extensions,
}

impl Frame {
    pub fn kind(&self) -> FrameKind {
        match self {
            Self::Hello(_) => FrameKind::Hello,
            Self::Heartbeat(_) => FrameKind::Heartbeat,
            Self::Spans(_) => FrameKind::Spans,
            Self::Pull(_) => FrameKind::Pull,
            Self::FullSyncRequired(_) => FrameKind::FullSyncRequired,
            Self::Fetch(_) => FrameKind::Fetch,
            Self::Chunk(_) => FrameKind::Chunk,
            Self::Gossip(_) => FrameKind::Gossip,
            Self::Leave(_) => FrameKind::Leave,
            Self::Busy(_) => FrameKind::Busy,
            Self::Counts(_) => FrameKind::Counts,
            Self::CountsPull(_) => FrameKind::CountsPull,
            Self::RightsRequest(_) => FrameKind::RightsRequest,
            Self::RightsGrant(_) => FrameKind::RightsGrant,
            Self::TargetHealth(_) => FrameKind::TargetHealth,
            Self::ProbeFailures(_) => FrameKind::ProbeFailures,
            Self::Query(_) => FrameKind::Query,
            Self::Report(_) => FrameKind::Report,
            #[cfg(test)]
            Self::Probe(_) => FrameKind::Probe,
        }
    }
}

impl Span {
    /// Upper bound of the encoded length in bytes; limits how many spans go into a frame or a buffer.
    pub fn size(&self) -> usize {
        let changes = self.changes.iter().map(|changed| 48 + changed.kind.len() + text_len(&changed.text));
        48 + self.origin.len() + changes.sum::<usize>()
    }
}

impl EntityRecord {
    /// Upper bound of the encoded length in `Records`, in bytes.
    pub fn size(&self) -> usize {
        56 + self.kind.len() + self.origin.len() + text_len(&self.text)
    }
}

fn text_len(text: &Option<String>) -> usize {
    text.as_ref().map_or(0, String::len)
}
