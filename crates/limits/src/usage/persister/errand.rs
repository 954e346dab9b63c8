//! The calls of the usage persister, as its driver sees them.

use crate::usage::message::UsageQuestion;
use crate::usage::part::PartId;

/// A request to a peer or to the database. Pass its result, together with `errand`, to `UsagePersister::on_answer`.
#[derive(Debug)]
pub struct UsageCall {
    pub errand: UsageErrand,
    pub question: UsageQuestion,
}

/// The recipient and the purpose of a call, by which its answer is processed.
#[derive(Debug)]
pub struct UsageErrand {
    /// The id of the node; `None` for the database.
    pub peer: Option<String>,
    /// The id of this node.
    pub sender: String,
    pub(super) incarnation: u64,
    pub(super) purpose: Purpose,
}

#[derive(Debug)]
pub(super) enum Purpose {
    Offer {
        collection: u64,
        invites: bool,
    },
    /// An offer to the database.
    Write,
    Survey {
        refresh: u64,
        from_day: u32,
    },
    Fetch {
        ids: Vec<PartId>,
        are_stubs: bool,
    },
}
