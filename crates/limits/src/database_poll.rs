//! What the node's regular poll of the database shows of the counts and the usage.
//!
//! A persister that gets these polls has no timer of its own for the database, so one statement serves the
//! configuration, the counts and the usage, and a database that is polled seldom can sleep.

/// The result of the latest successful poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabasePoll {
    /// Grows with each poll. 0 before the first one, when the other fields have no meaning.
    pub number: u64,
    /// Changes when the database is restarted, restored or replaced.
    pub instance: u64,
    /// The greatest id of a row of counts, or 0.
    pub last_count_id: i64,
    /// Changes with the parts of the last two days that have usage.
    pub usage_digest: u64,
}

impl DatabasePoll {
    /// Whether the database may have lost anything since an earlier poll.
    pub(crate) fn has_other_instance_than(self, earlier: Self) -> bool {
        earlier.number > 0 && earlier.instance != self.instance
    }
}
