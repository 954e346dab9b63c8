//! Reads the usage of limits, for a plugin that compares it with the limits itself.

use std::sync::Arc;

use smallvec::SmallVec;

use crate::counter::Counters;
use crate::counter::decision::asking::{Grant, SuccessorWait};
use crate::counter::decision::message::Question;
use crate::counter::limit::Limit;
use crate::counter::period::Consistency;

/// The usage of each limit, in the order of the limits.
type Usage = SmallVec<[u64; 6]>;

impl Counters {
    /// Returns the usage of each limit in its current window, and counts nothing. Not for strict limits.
    pub fn read_usage(
        self: &Arc<Self>,
        subject: u64,
        consistency: Consistency,
        limits: &[Limit],
        unix_ms: u64,
    ) -> Result<Usage, Box<SuccessorWait<Usage>>> {
        if !self.has_successor() {
            return Ok(self.usage(subject, consistency, limits, unix_ms));
        }

        // If the successor process does not answer, report every limit as reached.
        let unanswered = Usage::from_iter(limits.iter().map(Limit::max_requests));
        let question = Question::Usage { subject, consistency, limits: limits.iter().map(Limit::any).collect() };
        Err(Box::new(self.ask(question, move |Grant { answer, .. }| {
            if answer.usage.len() == unanswered.len() { answer.usage.into() } else { unanswered }
        })))
    }
}
