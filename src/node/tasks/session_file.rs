//! Keeps the sessions and logouts of a node on its disk.
//!
//! A failed write leaves the file with its earlier logouts, and is repeated. While a logout is neither in the file nor
//! with a peer, an empty file says so, which needs no space. A node that finds it at its start ends all older sessions.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tidegate_base::clock::unix_ms;
use tidegate_base::durable_file;
use tidegate_base::problems::ProblemBoard;
use tidegate_core::plugin::tools::sessions::file::{HEADER, append};
use tidegate_core::plugin::tools::sessions::peers::SessionPeers;
use tidegate_core::plugin::tools::sessions::replica::SessionReplica;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Name of the file in the node's `prefix`.
const FILE_NAME: &str = "sessions";
/// Name of the empty file. It was modified at the time of the last logout that `FILE_NAME` lacks.
const INCOMPLETE_NAME: &str = "sessions.incomplete";
/// Pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The file is written anew when it has doubled and grown by this many bytes.
const GROWTH_MIN: u64 = 1 << 20;

#[derive(Clone)]
pub(super) struct SessionDisk {
    pub(super) replica: Arc<SessionReplica>,
    /// `None` on a node without a mesh.
    pub(super) peers: Option<Arc<dyn SessionPeers>>,
    pub(super) prefix: PathBuf,
    pub(super) problems: Arc<ProblemBoard>,
}

/// The file, as far as this process has written it.
struct SessionFile {
    file: File,
    /// Number of the last change in it.
    change: u64,
    len_max: u64,
}

impl SessionDisk {
    /// Gives the replica the records of the node's last process.
    pub(super) fn restore(&self, now_s: u64) {
        let path = self.prefix.join(FILE_NAME);
        match fs::read(&path).map(|bytes| self.replica.restore(&bytes, now_s)) {
            Ok(true) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            _ if self.peers.is_some() => {
                tracing::warn!("{} cannot be read: sessions that no peer has need a new login", path.display());
            }
            _ => {
                tracing::warn!("{} cannot be read, and may have had logouts: all users log in again", path.display());
                self.replica.end_all(now_s);
            }
        }

        if let Ok(modified) = fs::metadata(self.prefix.join(INCOMPLETE_NAME)).and_then(|data| data.modified()) {
            tracing::warn!("{} lacks a logout: users who logged in before it log in again", path.display());
            self.replica.end_all(modified.duration_since(UNIX_EPOCH).map_or(now_s, |time| time.as_secs().min(now_s)));
        }
        self.replica.report_write(self.replica.last_logout());
    }

    /// Writes each change to the file, until the node stops.
    pub(super) async fn save(&self, stop: &CancellationToken) {
        let mut changes = self.replica.changes();
        let mut file = None;
        let mut tried_logout = self.replica.last_logout();
        loop {
            let is_last = stop.is_cancelled();
            changes.mark_unchanged();
            let last_logout = self.replica.last_logout();
            let has_only_copy = last_logout > tried_logout && self.is_alone();

            let disk = self.clone();
            let open = file.take();
            let written = tokio::task::spawn_blocking(move || disk.write_or_flag(open, has_only_copy)).await;
            let written = written.unwrap_or_else(|error| Err(io::Error::other(error)));
            self.problems.update("sessions_disk", written.as_ref().err().map(problem));
            self.replica.report_write(last_logout);
            tried_logout = last_logout;
            if is_last {
                return;
            }

            if let Ok(open) = written {
                file = open;
                stop.run_until_cancelled(changes.changed()).await;
            } else {
                stop.run_until_cancelled(sleep(RETRY_PAUSE)).await;
            }
        }
    }

    fn is_alone(&self) -> bool {
        self.peers.as_ref().is_none_or(|peers| peers.connected().is_empty())
    }

    /// `has_only_copy`: whether there is a new logout that no peer has.
    fn write_or_flag(&self, open: Option<SessionFile>, has_only_copy: bool) -> io::Result<Option<SessionFile>> {
        let flag = self.prefix.join(INCOMPLETE_NAME);
        let written = write(&self.replica, &self.prefix.join(FILE_NAME), open);
        if written.is_ok() {
            let _ = fs::remove_file(flag);
        } else if has_only_copy {
            let now = UNIX_EPOCH + Duration::from_millis(unix_ms());
            if let Err(error) = durable_file::replace_with(&flag, |file| file.set_modified(now)) {
                tracing::warn!("a logout is only in memory, so a restart undoes it: {}: {error}", flag.display());
            }
        }
        written
    }
}

fn problem(error: &io::Error) -> String {
    format!(
        "this node cannot write its file '{FILE_NAME}' ({}), so a restart may lose sessions and logouts: free some \
         space, or make the volume writable",
        error.kind()
    )
}

/// Appends the changes, or else replaces the file. Returns `None` if there is nothing to keep.
fn write(replica: &SessionReplica, path: &Path, open: Option<SessionFile>) -> io::Result<Option<SessionFile>> {
    let is_short = |open: &SessionFile| open.file.metadata().is_ok_and(|data| data.len() < open.len_max);
    let open = open.filter(is_short);
    let (records, change) = replica.changed_after(open.as_ref().map_or(0, |open| open.change));
    let write_all = |file: &mut File, header: &[u8]| {
        let mut buffered = BufWriter::new(file);
        buffered.write_all(header)?;
        append(&mut buffered, &records)?;
        buffered.flush()
    };
    let written = match open {
        None if records.is_empty() && !path.exists() => return Ok(None),
        Some(mut open) => {
            write_all(&mut open.file, &[]).and_then(|()| open.file.sync_data()).map(|()| SessionFile { change, ..open })
        }
        None => durable_file::replace_with(path, |file| write_all(file, HEADER))
            .and_then(|file| Ok(SessionFile { len_max: 2 * file.metadata()?.len() + GROWTH_MIN, file, change })),
    };
    written.map(Some)
}
