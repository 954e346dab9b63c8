//! One request at one counter: its input and outcome, what other requests hold, and the rule that decides it.

pub(crate) mod alert;
pub(crate) mod check;
pub(crate) mod held;
pub(crate) mod hit;
pub(crate) mod needs;
pub(crate) mod owners;
pub(crate) mod questions;
pub(crate) mod retry_queues;
pub(crate) mod running;
