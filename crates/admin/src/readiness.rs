//! The reasons why a node is not ready that can end again while the process runs.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;

/// State that `GET /status/ready` reads besides `AdminHandles`.
#[derive(Debug, Default)]
pub struct Readiness {
    /// Set and cleared by `POST /status/ready`.
    pub is_drain_requested: AtomicBool,
    /// Why the node has not joined its cluster; `None` once it may serve.
    pub join_obstacle: Mutex<Option<String>>,
}
