//! The methods that plugins call to admit or refuse a request. There is one for each kind of limit.
//!
//! | call | decides by | module with the rule |
//! |---|---|---|
//! | `Counters::decide_rate` | the number of requests in windows | `attempt`, `strict` |
//! | `Counters::decide_quota` | a price that is taken from several limits at once | `quota` |
//! | `Counters::decide_budgets` | an amount that is known only when the request ends | `budget` |
//! | `Counters::decide_slot` | the number of requests in progress | `in_flight` |
//! | `Counters::read_usage` | nothing: the plugin compares the usage itself | `estimated` |
//!
//! # After a zero-downtime restart
//!
//! The newest process, the *owner* of the node, has the node's counts and permits. An older, *draining* process
//! (`has_successor`) decides nothing. It sends each call as a *question* to the owner (`asking`), which makes the same
//! call and returns an *answer* (`predecessors`).
//!
//! What an admitted request holds stays with the request, in the draining process. That process publishes its open
//! questions and its holds as one `DrainState`, and the owner *mirrors* the holds: it reserves the same amounts in its
//! own counters. An answer counts as a hold until its question has left the `DrainState`. So the owner keeps nothing
//! that a further restart could lose.

mod asking;
mod budget;
mod message;
mod predecessors;
mod quota;
mod rate;
mod slot;
mod usage;

pub use crate::counter::decision::asking::SuccessorWait;
pub use crate::counter::decision::budget::BudgetAnswer;
pub use crate::counter::decision::message::{DrainState, OwnerAnswers};
pub use crate::counter::decision::predecessors::Predecessors;
pub use crate::counter::decision::quota::{QuotaAnswer, SharedLimits};
pub use crate::counter::decision::rate::{RateAttempt, RateWait};
pub use crate::counter::decision::slot::{SlotAttempt, SlotWait};

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
