//! Records which files this process fails to write, and which writes hang. `file_problems` reports both.
//!
//! The record is global like the file system, so code that writes a file needs only its path. `durable_file` and
//! `appended_file` watch their own writes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::watch::{Receiver, Sender};

use crate::lock::Lock;

/// Time without progress after which a write counts as hanging. A healthy disk syncs a file within a fraction of it.
pub const HANG_TIME: Duration = Duration::from_secs(5);
/// Maximum number of failures that are recorded for one folder. Further files of the folder are not named.
const FAILURES_PER_FOLDER_MAX: usize = 32;

static WRITES: Mutex<WriteRecord> = Mutex::new(WriteRecord { running: BTreeMap::new(), failed: BTreeMap::new() });
static CHANGES: LazyLock<Sender<()>> = LazyLock::new(Sender::default);

/// Why a file is not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WriteFault {
    Hanging,
    Failed { kind: io::ErrorKind, os_code: Option<i32> },
}

struct WriteRecord {
    running: BTreeMap<PathBuf, RunningWrites>,
    /// The files whose latest write has failed.
    failed: BTreeMap<PathBuf, WriteFault>,
}

/// The nested or concurrent writes of one file.
struct RunningWrites {
    count: usize,
    /// When the first write began, or one last made progress.
    since: Instant,
}

/// Records the end of a write when it is dropped, which includes a panic.
struct WatchedWrite<'a> {
    path: &'a Path,
    fault: Option<WriteFault>,
}

/// Runs `write`, which changes the file at `path`. A failure is recorded until the next write of the file succeeds. Of
/// nested calls for one path, the result of the outermost counts.
pub fn watch<T>(path: &Path, write: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let mut watched = WatchedWrite::begin(path);
    let result = write();
    watched.fault = result.as_ref().err().map(WriteFault::of);
    result
}

/// Records that a long write of the file at `path` does not hang.
pub fn note_progress(path: &Path) {
    if let Some(running) = WRITES.locked().running.get_mut(path) {
        running.since = Instant::now();
    }
}

/// Removes the recorded failure of a file that no longer has to be written.
pub fn dismiss(path: &Path) {
    if WRITES.locked().failed.remove(path).is_some() {
        CHANGES.send_replace(());
    }
}

/// Whether a write of this process hangs.
pub fn is_hanging() -> bool {
    WRITES.locked().running.values().any(|running| running.since.elapsed() >= HANG_TIME)
}

/// Whether a write of a file in `folder` has failed or hangs.
pub fn has_faults(folder: &Path) -> bool {
    !faults(folder, Instant::now()).is_empty()
}

/// Returns the faults of the files in `folder`, by their paths below it.
pub(crate) fn faults(folder: &Path, now: Instant) -> BTreeMap<PathBuf, WriteFault> {
    let writes = WRITES.locked();
    let failed = writes.failed.iter().map(|(path, fault)| (path, *fault));
    let hanging = writes.running.iter().filter(|(_, running)| now >= running.since + HANG_TIME);

    failed
        .chain(hanging.map(|(path, _)| (path, WriteFault::Hanging)))
        .filter_map(|(path, fault)| Some((path.strip_prefix(folder).ok()?.to_owned(), fault)))
        .collect()
}

/// Returns for how long the write of the file at `path` has made no progress; zero if there is none.
pub(crate) fn time_without_progress(path: &Path) -> Duration {
    WRITES.locked().running.get(path).map_or(Duration::ZERO, |running| running.since.elapsed())
}

/// Whether a write is in progress.
pub fn is_writing() -> bool {
    !WRITES.locked().running.is_empty()
}

/// Returns a receiver that is notified when a write begins or ends.
pub(crate) fn changes() -> Receiver<()> {
    CHANGES.subscribe()
}

impl WriteFault {
    fn of(error: &io::Error) -> Self {
        Self::Failed { kind: error.kind(), os_code: error.raw_os_error() }
    }
}

impl WriteRecord {
    fn end(&mut self, path: &Path, fault: Option<WriteFault>) {
        if let Some(running) = self.running.get_mut(path).filter(|running| running.count > 1) {
            running.count -= 1;
            running.since = Instant::now();
            return;
        }

        self.running.remove(path);
        self.failed.remove(path);
        if let Some(fault) = fault
            && self.failed.keys().filter(|other| other.parent() == path.parent()).count() < FAILURES_PER_FOLDER_MAX
        {
            self.failed.insert(path.to_owned(), fault);
        }
    }
}

impl<'a> WatchedWrite<'a> {
    fn begin(path: &'a Path) -> Self {
        let idle = RunningWrites { count: 0, since: Instant::now() };
        WRITES.locked().running.entry(path.to_owned()).or_insert(idle).count += 1;
        CHANGES.send_replace(());
        Self { path, fault: Some(WriteFault::of(&io::ErrorKind::Interrupted.into())) }
    }
}

impl Drop for WatchedWrite<'_> {
    fn drop(&mut self) {
        WRITES.locked().end(self.path, self.fault);
        CHANGES.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FULL: WriteFault = WriteFault::Failed { kind: io::ErrorKind::StorageFull, os_code: None };

    fn fail() -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }

    fn faults_after(folder: &str, time: Duration) -> Vec<WriteFault> {
        faults(Path::new(folder), Instant::now() + time).into_values().collect()
    }

    #[test]
    fn a_failure_lasts_until_the_same_file_is_written_or_dismissed() {
        let [a, b, c] = ["/failure/a", "/failure/b", "/failure/c"].map(Path::new);
        watch(a, fail).unwrap_err();
        watch(b, || watch(b, || Ok(())).and(fail())).unwrap_err();
        watch(c, || Ok(())).unwrap();
        assert_eq!(faults_after("/failure", HANG_TIME), [FULL, FULL]);
        assert_eq!(faults_after("/fail", HANG_TIME), []);

        watch(a, || Ok(())).unwrap();
        dismiss(b);
        assert_eq!(faults_after("/failure", HANG_TIME), []);
    }

    #[test]
    fn a_slow_write_hangs_until_it_ends() {
        let during = watch(Path::new("/slow/a"), || Ok(faults_after("/slow", HANG_TIME))).unwrap();
        assert_eq!(during, [WriteFault::Hanging]);
        assert_eq!(faults_after("/slow", HANG_TIME), []);
    }

    #[test]
    fn many_failures_in_one_folder_do_not_hide_those_of_another() {
        for number in 0..100 {
            watch(Path::new(&format!("/many/usage/{number}")), fail).unwrap_err();
        }
        watch(Path::new("/many/counts"), fail).unwrap_err();
        assert_eq!(faults_after("/many", HANG_TIME).len(), FAILURES_PER_FOLDER_MAX + 1);
    }
}
