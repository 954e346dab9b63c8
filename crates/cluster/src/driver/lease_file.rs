//! Reads and writes the file `leases`, which lies beside `strict.json`. `Escrow` decides what is written, and when.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;

use tidegate_base::lock::Lock;
use tidegate_base::{appended_file, durable_file};
use tidegate_limits::escrow::{Escrow, LeaseOutcome, LeaseWrite, Now, StoredLeases};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

const NAME: &str = "leases";

/// Reads the leases beside the file `shares`; `None` if there are none that can be used.
pub(super) fn load(shares: &Path) -> Option<StoredLeases> {
    let path = shares.with_file_name(NAME);
    let read = File::open(&path).and_then(|mut file| {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        StoredLeases::from_bytes(&bytes, stamp(&file)?).map_err(io::Error::other)
    });
    if let Some(error) = read.as_ref().err().filter(|error| error.kind() != io::ErrorKind::NotFound) {
        tracing::warn!(file = %path.display(), %error, "ignoring the leases of strict limits");
    }
    read.ok()
}

/// Performs the writes that `rights` decide, and notifies `changed` when they have to be polled. Never returns.
pub(super) async fn keep(shares: &Path, rights: &Mutex<Escrow>, changed: &Notify, now: impl Fn() -> Now) {
    let due = rights.locked().leases_due();
    loop {
        let next = rights.locked().poll_leases(now());
        changed.notify_one();
        let Some(next) = next else {
            due.notified().await;
            continue;
        };

        let path = shares.with_file_name(NAME);
        let outcome = spawn_blocking(move || write_or_remove(&path, &next)).await.unwrap_or(LeaseOutcome::Failed);
        rights.locked().leases_written(outcome, now());
    }
}

/// Unlike other files, this one is removed after a failure, which works on a full disk. Requests then need not be
/// refused: with outdated leases, a successor would spend their permits again.
fn write_or_remove(path: &Path, next: &LeaseWrite) -> LeaseOutcome {
    match write(path, next) {
        Ok(()) => LeaseOutcome::Written,
        Err(_) => remove(path).map_or(LeaseOutcome::Failed, |()| LeaseOutcome::Removed),
    }
}

fn write(path: &Path, next: &LeaseWrite) -> io::Result<()> {
    match next {
        LeaseWrite::Append(_) => appended_file::append_to(path, &next.to_bytes(0), true),
        LeaseWrite::Replace(_) => {
            durable_file::replace_with(path, |file| file.write_all(&next.to_bytes(stamp(file)?))).map(drop)
        }
    }
}

/// Not `durable_file::remove`, which would end the problem, and does not sync the folder.
fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    File::open(path.with_file_name("."))?.sync_all()
}

/// Returns a number that a file keeps when it is renamed or extended, and that its copies do not have: from its inode
/// and the time of its creation.
fn stamp(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    let created = metadata.created().ok().and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
    Ok(metadata.ino() ^ created.map_or(0, |since| since.as_nanos() as u64))
}
