//! Starts the task that reports the files which the node cannot write.

use std::path::Path;
use std::sync::Arc;

use tidegate_base::file_problems;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;

use crate::node::process::ownership;

pub fn start(prefix: &Path, board: &Arc<ProblemBoard>, supervisor: &Supervisor) {
    let state = (prefix.to_owned(), Arc::clone(board), ownership::unwritable(prefix));
    supervisor.spawn("files", state, |(prefix, board, if_denied)| {
        Box::pin(file_problems::report(prefix, board, if_denied.as_deref()))
    });
}

/// Reports only to the log, until the returned supervisor is stopped. A start can hang before the node has its board.
pub fn log_during_start(prefix: &Path) -> Supervisor {
    let board = Arc::<ProblemBoard>::default();
    let supervisor = Supervisor::new(Arc::clone(&board));
    start(prefix, &board, &supervisor);
    supervisor
}
