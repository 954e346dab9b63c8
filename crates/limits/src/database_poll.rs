//! The results of the node's regular poll of the database, as far as they concern counts and usage.
//!
//! A persister that receives these results does not query the database on a timer of its own. So one SQL statement
//! detects changes of the configuration, the counts and the usage, and a database that is seldom polled can sleep.

/// The result of the latest successful poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DatabasePoll {
    /// Grows with each poll. 0 before the first one, when the other fields have no meaning.
    pub number: u64,
    /// Changes when the database is restarted, restored or replaced.
    pub instance: u64,
    /// The greatest id of a row of counts, or 0.
    pub last_count_id: i64,
    /// A digest of the stored usage parts of the last two days that have any. It changes when one of these parts does.
    pub usage_digest: u64,
}

impl DatabasePoll {
    /// Whether the database was restarted, restored or replaced since an earlier poll, and so may have lost data.
    pub(crate) fn has_other_instance_than(self, earlier: Self) -> bool {
        earlier.number > 0 && earlier.instance != self.instance
    }
}
