//! The rule that gives a sudden burst the limit once, and not once for each node.
//!
//! A node's *claim* is what it has taken of a limit, plus what its waiting requests want. A claim is *confirmed* when
//! every peer has received it, and has reported its own. Beyond its confirmed claim, a node admits only its *part* of the
//! room that is left ([`RegionLayout::part`]). Further requests wait until they are confirmed, which takes a round trip.
//!
//! Counters and concurrency slots both follow this rule. `tidegate_limits::sync` exchanges the claims of counters, and
//! `tidegate_limits::in_flight` those of slots.

mod announcements;
mod layout;

pub use crate::burst::announcements::{Announcements, answer_timeout_ms};
pub use crate::burst::layout::{BurstRole, RegionLayout};
