//! The commands that start a node, and those that instruct the running one.

pub(super) mod control;
pub(super) mod process;
pub(super) mod restart;
