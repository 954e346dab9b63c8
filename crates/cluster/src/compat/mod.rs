//! Items of earlier releases that the program no longer uses.

pub mod moved;
#[cfg(feature = "snapshot")]
pub mod start;
