//! The requests that a persister sends to a peer or to the database, and their responses. Both get the same requests.

use prost::{Message, Oneof};

use crate::usage::head::{PartId, PartRank};

#[derive(Clone, PartialEq, Oneof)]
pub enum UsageQuestion {
    /// Pushes new usage to the receiver. The database answers with the versions that it then has of the offered parts.
    #[prost(message, tag = "1")]
    Offer(UsageOffer),
    /// Asks for the versions of the receiver's parts, in the spans of days whose digests differ from the sender's.
    #[prost(message, tag = "2")]
    Survey(UsageSurvey),
    /// Asks for the increments or whole parts that bring the sender's versions up to date.
    #[prost(message, tag = "3")]
    Fetch(UsageFetch),
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageOffer {
    #[prost(message, repeated, tag = "1")]
    pub pieces: Vec<UsagePiece>,
    /// The versions of the latest parts of the sending process. If `pieces` do not bring the peer up to these versions,
    /// it fetches the rest.
    #[prost(message, repeated, tag = "2")]
    pub versions: Vec<PartVersion>,
    /// Whether the receiver should compare its parts with the sender's, by sending a survey back.
    #[prost(bool, tag = "3")]
    pub invites: bool,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageSurvey {
    /// The first day of each span of days to compare, ascending. The last span has no end.
    #[prost(uint32, repeated, tag = "1")]
    pub days: Vec<u32>,
    /// The digest of the sender's versions in each span. A span without a digest counts as different.
    #[prost(fixed64, repeated, tag = "2")]
    pub digests: Vec<u64>,
    /// Whether a report waits for the answer. The peer then first adds the latest counts of its meter to its parts.
    #[prost(bool, tag = "3")]
    pub is_for_report: bool,
    /// For the database: remove the parts that are older than this many days. 0: none.
    #[prost(uint32, tag = "4")]
    pub retention_days: u32,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageFetch {
    /// The parts to fetch, each with the version that the sender has, or 0. An entry with `has_details` set asks for
    /// the whole part instead of increments.
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<PartVersion>,
}

#[derive(Clone, PartialEq, Message)]
pub struct UsageAnswer {
    #[prost(message, repeated, tag = "1")]
    pub versions: Vec<PartVersion>,
    #[prost(message, repeated, tag = "2")]
    pub pieces: Vec<UsagePiece>,
    /// For a fetch: how many of the requested parts, from the first on, the answer covers. The others did not fit.
    /// For an offer or a survey: 1 if the peer does not need each increment of the sender at once.
    #[prost(uint32, tag = "3")]
    pub served: u32,
    /// The peer adds nothing more to the hours before this Unix time in seconds.
    #[prost(uint64, tag = "4")]
    pub closed_s: u64,
    /// For an offer: whether the answering peer still has to survey the sender, or to fetch parts from it.
    #[prost(bool, tag = "5")]
    pub is_behind: bool,
}

/// The unit in which usage is transferred: an encoded `PartIncrement`, or with `is_whole` an encoded whole part.
#[derive(Clone, PartialEq, Message)]
pub struct UsagePiece {
    #[prost(bytes = "vec", tag = "1")]
    pub bytes: Vec<u8>,
    #[prost(bool, tag = "2")]
    pub is_whole: bool,
}

/// The id of a part, and the version of it that one node or the database has.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PartVersion {
    #[prost(uint32, tag = "1")]
    pub day: u32,
    #[prost(fixed64, tag = "2")]
    pub process: u64,
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// Set only by the database: whether the hourly totals of its copy were summed up (folded).
    #[prost(bool, tag = "4")]
    pub is_folded: bool,
    /// Bits 0 to 29, set only by the database: the number of increments that it stores on top of the whole part. Bit 31
    /// is the flag `has_details`, and bit 30 is the flag `asks_for_stub`.
    #[prost(uint32, tag = "5")]
    pub increments: u32,
}

/// The flag `has_details` in `PartVersion::increments`. Not a field of its own, because a new field would break
/// programs that construct `PartVersion` with a struct literal.
const DETAILS_BIT: u32 = 1 << 31;
const STUB_BIT: u32 = 1 << 30;
/// The version with which the answer to a survey lists a part whose file is damaged.
pub(super) const DAMAGED_VERSION: u64 = 0;
/// Size limit in bytes of an answer, or of an offer to the database. No further part is added once the pieces reach it.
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

    /// Returns the id of the asking node, and its question; `None` if this release cannot decode the bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<(String, Self)> {
        let QuestionMessage { question, sender } = QuestionMessage::decode(bytes).ok()?;
        Some((sender, question?))
    }
}

impl UsageAnswer {
    /// Whether the peer that has answered an offer or a survey does not need each increment at once. Not a field of its
    /// own, because a new field would break programs that construct `UsageAnswer` with a struct literal.
    pub(super) fn can_wait(&self) -> bool {
        self.served == 1
    }

    #[must_use]
    pub(super) fn with_can_wait(self, can_wait: bool) -> Self {
        Self { served: can_wait.into(), ..self }
    }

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

    /// Sets the flag `has_details`: whether the copy of the part has all details (`PartDetails::are_complete`).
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
