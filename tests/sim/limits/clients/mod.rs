//! Well-behaved clients in a connected cluster: those that stay below their limit, and those that obey `Retry-After`.
//! Also clients that suddenly send several times their limit.
//!
//! `table` and `bursts` list the scenarios. `run` sends the requests of one, `plugin` decides them as the plugins do, and `outcome`
//! compares the answers with exact counts.

pub mod bursts;
pub mod outcome;
pub mod plugin;
pub mod run;
pub mod scenario;
pub mod table;
