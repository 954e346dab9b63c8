//! One request at one counter: its input and outcome, and the rule that decides it.

pub(crate) mod check;
pub(crate) mod hit;
