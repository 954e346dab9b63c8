//! The requests that a persister sends to another copy of the usage, and their responses. Peers and the database get
//! the same requests.

use prost::{Message, Oneof};

use crate::usage::head::{PartId, PartRank};

#[derive(Clone, PartialEq, Oneof)]
pub enum UsageQuestion {
    /// Take these pieces. The database answers with its versions of their parts.
    #[prost(message, tag = "1")]
    Offer(UsageOffer),
    /// List the versions of the parts in the spans that differ.
    #[prost(message, tag = "2")]
    Survey(UsageSurvey),
    /// Send what follows these versions.
    #[prost(message, tag = "3")]
    Fetch(UsageFetch),
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageOffer {
    #[prost(message, repeated, tag = "1")]
    pub pieces: Vec<UsagePiece>,
    /// The latest parts of the sender's process. A peer fetches what the pieces do not give it.
    #[prost(message, repeated, tag = "2")]
    pub versions: Vec<PartVersion>,
    /// Whether the peer should survey the sender.
    #[prost(bool, tag = "3")]
    pub invites: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageSurvey {
    /// The first day of each span, ascending. The last span has no end.
    #[prost(uint32, repeated, tag = "1")]
    pub days: Vec<u32>,
    /// The digest of the sender's versions in each span. A span without one differs.
    #[prost(fixed64, repeated, tag = "2")]
    pub digests: Vec<u64>,
    /// Whether a report waits, so that the peer first collects its meter.
    #[prost(bool, tag = "3")]
    pub is_for_report: bool,
    /// For the database: remove the parts that are older than this many days. 0: none.
    #[prost(uint32, tag = "4")]
    pub retention_days: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageFetch {
    /// The versions that the sender has; 0 for a part that it lacks. One `with_details` asks for the whole part.
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<PartVersion>,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageAnswer {
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<PartVersion>,
    #[prost(message, repeated, tag = "2")]
    pub pieces: Vec<UsagePiece>,
    /// Number of the parts of a fetch that were looked at. The others did not fit.
    #[prost(uint32, tag = "3")]
    pub served: u32,
    /// The peer adds nothing more to the hours before this Unix time in seconds.
    #[prost(uint64, tag = "4")]
    pub closed_s: u64,
    /// Whether the peer has still to survey the sender, or to fetch from it.
    #[prost(bool, tag = "5")]
    pub is_behind: bool,
}

/// An encoded `Increment`, or an encoded part without increments.
#[derive(Clone, PartialEq, Message)]
pub struct UsagePiece {
    #[prost(bytes = "vec", tag = "1")]
    pub bytes: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub is_whole: bool,
}

/// The state of one copy of a part.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PartVersion {
    #[prost(uint32, tag = "1")]
    pub day: u32,
    #[prost(fixed64, tag = "2")]
    pub process: u64,
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// From the database: whether its copy is folded, and how many increments it has added to the whole part.
    #[prost(bool, tag = "4")]
    pub is_folded: bool,
    /// The highest bit is that of `with_details`, also between nodes. The next is that of `asks_for_stub`.
    #[prost(uint32, tag = "5")]
    pub increments: u32,
}

/// Not a field of its own, because programs construct `PartVersion` with all its fields.
const DETAILS_BIT: u32 = 1 << 31;
const STUB_BIT: u32 = 1 << 30;
/// The version with which the answer to a survey lists a part whose file is damaged.
pub(super) const DAMAGED_VERSION: u64 = 0;
/// Length in bytes of the pieces of an answer, or of an offer to the database, after which no further part is added.
pub const PIECES_LEN: usize = 4 << 20;

#[derive(Clone, PartialEq, Message)]
struct QuestionMessage {
    #[prost(oneof = "UsageQuestion", tags = "1, 2, 3")]
    question: Option<UsageQuestion>,
    /// The id of the node that asks.
    #[prost(string, tag = "4")]
    sender: String,
}

impl UsageQuestion {
    pub fn into_bytes(self, sender: &str) -> Vec<u8> {
        QuestionMessage { question: Some(self), sender: sender.to_owned() }.encode_to_vec()
    }

    /// Returns the id of the node that asks, and its question; `None` if the bytes are no question of this version.
    pub fn from_bytes(bytes: &[u8]) -> Option<(String, Self)> {
        let QuestionMessage { question, sender } = QuestionMessage::decode(bytes).ok()?;
        Some((sender, question?))
    }
}

impl UsageAnswer {
    pub fn to_bytes(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }
}

impl PartVersion {
    pub fn new(PartId { day, process }: PartId, version: u64) -> Self {
        Self { day, process, version, ..Self::default() }
    }

    pub fn id(&self) -> PartId {
        PartId { day: self.day, process: self.process }
    }

    /// States whether the copy has all details; see `PartDetails::are_complete`.
    #[must_use]
    pub fn with_details(self, has_details: bool) -> Self {
        Self { increments: self.added_increments() | if has_details { DETAILS_BIT } else { 0 }, ..self }
    }

    pub fn has_details(&self) -> bool {
        self.increments & DETAILS_BIT != 0
    }

    /// Whether a fetch from the database needs only the head, the periods and the notes of the whole part.
    pub fn asks_for_stub(&self) -> bool {
        self.increments & STUB_BIT != 0
    }

    pub(super) fn for_stub(id: PartId) -> Self {
        Self { increments: STUB_BIT | DETAILS_BIT, ..Self::new(id, 0) }
    }

    pub(super) fn added_increments(&self) -> u32 {
        self.increments & !DETAILS_BIT
    }

    pub(super) fn of(id: PartId, rank: PartRank) -> Self {
        Self::new(id, rank.version).with_details(rank.has_details)
    }

    pub(super) fn rank(&self) -> PartRank {
        PartRank { version: self.version, has_details: self.has_details() }
    }
}

pub(super) fn len_of(pieces: &[UsagePiece]) -> usize {
    pieces.iter().map(|piece| piece.bytes.len()).sum()
}
