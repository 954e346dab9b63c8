//! Background tasks of plugins.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::plugin::tools::sessions::replica::{SessionOptions, SessionReplica};

/// Creates the future of a task. The token is cancelled when the node stops. Five seconds later, a task that has not
/// ended is dropped.
pub type BackgroundTask = Box<dyn FnOnce(CancellationToken) -> BoxFuture<'static, ()> + Send>;

/// Starts background tasks on the node's main runtime.
pub trait Tasks: Send + Sync {
    /// Starts a task. A panic ends only this task and is logged with `name`.
    fn spawn(&self, name: &'static str, task: BackgroundTask) -> Result<(), TasksEnded>;

    /// Returns the node's `prefix`, in which tasks keep files for the next start; `None` if there is no such directory.
    fn directory(&self) -> Option<&Path> {
        None
    }

    /// Returns the sessions that the cluster keeps. Without a node, each call returns an empty replica.
    fn sessions(&self) -> Arc<SessionReplica> {
        SessionReplica::new(SessionOptions::default(), None)
    }
}

/// The task was not started, because the node is stopping or was never running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TasksEnded;

impl fmt::Display for TasksEnded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("background tasks have ended")
    }
}

impl std::error::Error for TasksEnded {}
