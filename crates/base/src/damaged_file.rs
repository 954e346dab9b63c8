//! Keeps the content of a file that a node could not use as `NAME.damaged`, which is a problem until it is deleted.

use std::io;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::watch::Sender;
use tokio::time::sleep;

use crate::problem_codes::DAMAGED_FILE;
use crate::problems::ProblemBoard;
use crate::{durable_file, write_watch};

const EXTENSION: &str = "damaged";
/// Interval at which the node checks whether the operator has deleted a copy.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

static COPIED: LazyLock<Sender<()>> = LazyLock::new(Sender::default);

/// Stores the content of the file at `path` beside it. After a failure, the caller must not replace the file.
pub fn keep(path: &Path, content: &[u8]) -> io::Result<()> {
    let copy = path.with_added_extension(EXTENSION);
    durable_file::replace(&copy, content).inspect_err(|_| write_watch::dismiss(&copy))?;
    COPIED.send_replace(());
    Ok(())
}

/// Reports the copies of the files with these names in `prefix`. Never returns.
pub async fn report(prefix: &Path, names: &[&str], problems: &ProblemBoard) {
    let mut copied = COPIED.subscribe();
    loop {
        let mut copies = Vec::new();
        for name in names {
            let copy = format!("{name}.{EXTENSION}");
            if tokio::fs::metadata(prefix.join(&copy)).await.is_ok() {
                copies.push(copy);
            }
        }

        if copies.is_empty() {
            problems.clear(DAMAGED_FILE);
            let _ = copied.changed().await;
        } else {
            let sentence = format!(
                "this node has replaced a damaged or unreadable file, and may lack entries that no peer had: {} in its \
                 prefix may be their only copy, so see docs/reference/problems.md before you delete it",
                copies.join(", ")
            );
            problems.set(DAMAGED_FILE, sentence);
            sleep(CHECK_INTERVAL).await;
        }
    }
}
