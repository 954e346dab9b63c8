//! The embedded store: a redb file under `prefix`, owned by one thread.
//!
//! The thread executes one job at a time, because redb blocks on disk I/O. An open transaction only holds a lock in
//! memory. Its commit is a redb transaction, which syncs the file, so a confirmed write is on disk. No redb transaction
//! is open from `begin` to `commit`, because it would block the thread while the caller decides on the changes.
//!
//! After an I/O error redb cannot use its file any more. The file is then reopened for the next job, so no restart is
//! needed after the disk was full for a while.
//!
//! Each node of a cluster has its own file. An operator may replace it by an older copy: the node then receives the
//! missing changes from its peers (`tidegate_cluster::core::writer`). The node never replaces a damaged file by an
//! empty one.

mod disk;
mod file;
mod scan;

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use futures_util::future::BoxFuture;
use redb::Database;
use tidegate_entity::Change;
use tidegate_proto::Revision;
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, oneshot};

use crate::embedded::disk::DatabaseFile;
use crate::{MergeCommit, Store, StoreContents, StoreError, StoreUpdates, Transaction};

/// Name of the store's file in the prefix.
pub const STORE_FILE: &str = "tidegate.redb";
/// Maximum number of jobs in the thread's queue; further callers wait until there is room.
const JOBS_MAX: usize = 64;

/// The store in a redb file.
pub struct EmbeddedStore {
    jobs: mpsc::Sender<Job>,
    /// Held by the open transaction, until its commit is on disk.
    write_lock: Arc<Mutex<LastCommit>>,
}

/// Revision of the file after the last commit. `None` before the first commit and after a failed one.
type LastCommit = Option<Revision>;

/// A job for the thread. It is executed even if the caller does not wait any more.
type Job = Box<dyn FnOnce(&mut DatabaseFile) + Send>;

/// An open transaction.
struct EmbeddedTransaction {
    /// What was committed after the revision that the caller knows. `None` once `updates` has returned it.
    updates: Option<StoreUpdates>,
    jobs: mpsc::Sender<Job>,
    write_lock: OwnedMutexGuard<LastCommit>,
}

impl EmbeddedStore {
    /// Opens the file `tidegate.redb` in `directory`. Creates the directory and the file if they do not exist. A new
    /// file gets an origin that contains `node_id`.
    ///
    /// Blocks, and reads the contents on the calling thread. That thread can then reuse the memory that only reading
    /// needed; the allocator keeps free memory per thread.
    pub fn open_and_load(directory: &Path, node_id: &str) -> Result<(Self, StoreContents), StoreError> {
        let path = directory.join(STORE_FILE);
        std::fs::create_dir_all(directory).map_err(|error| broken(&error))?;
        file::create_if_missing(&path)?;
        let file = path.clone();
        Self::start(path, node_id, move || file::open(&file))
    }

    /// Returns the store of a file that another process has open. `Store::claim` opens it.
    pub fn unclaimed(directory: &Path, node_id: &str) -> Result<Self, StoreError> {
        let path = directory.join(STORE_FILE);
        let opened = path.clone();
        let is_first = Cell::new(true);
        let open = move || if is_first.replace(false) { file::open_released(&opened) } else { file::open(&opened) };
        Self::on_thread(DatabaseFile { database: None, open: Box::new(open), node_id: node_id.to_owned(), path })
    }

    /// Creates a store in memory, for tests.
    #[cfg(test)]
    pub fn in_memory(node_id: &str) -> Result<Self, StoreError> {
        let open = || Ok(Database::builder().create_with_backend(redb::backends::InMemoryBackend::new())?);
        Self::start(PathBuf::new(), node_id, open).map(|(store, _)| store)
    }

    /// Loads the file that `open` opens, and starts its thread.
    fn start(
        path: PathBuf,
        node_id: &str,
        open: impl Fn() -> Result<Database, redb::Error> + Send + 'static,
    ) -> Result<(Self, StoreContents), StoreError> {
        let mut file = DatabaseFile { database: None, open: Box::new(open), node_id: node_id.to_owned(), path };
        let contents = file.load_first()?;
        Ok((Self::on_thread(file)?, contents))
    }

    fn on_thread(mut file: DatabaseFile) -> Result<Self, StoreError> {
        let (jobs, mut queue) = mpsc::channel::<Job>(JOBS_MAX);
        let run = move || {
            while let Some(job) = queue.blocking_recv() {
                job(&mut file);
            }
        };
        thread::Builder::new().name("store".into()).spawn(run).map_err(|error| broken(&error))?;
        Ok(Self { jobs, write_lock: Arc::default() })
    }
}

impl Store for EmbeddedStore {
    fn load(&self) -> BoxFuture<'_, Result<StoreContents, StoreError>> {
        Box::pin(run_job(self.jobs.clone(), |file| file.run(disk::load)))
    }

    fn begin(&self, seen: Revision) -> BoxFuture<'_, Result<Box<dyn Transaction>, StoreError>> {
        Box::pin(async move {
            let write_lock = self.write_lock.clone().lock_owned().await;
            let updates = Some(if *write_lock == Some(seen) {
                StoreUpdates::Changes { changes: Vec::new(), revision: seen }
            } else {
                self.since(seen).await?
            });
            Ok(Box::new(EmbeddedTransaction { updates, jobs: self.jobs.clone(), write_lock }) as Box<dyn Transaction>)
        })
    }

    fn since(&self, seen: Revision) -> BoxFuture<'_, Result<StoreUpdates, StoreError>> {
        Box::pin(run_job(self.jobs.clone(), move |file| file.run(|database| disk::since(database, seen))))
    }

    fn remove_leftovers(&self, erasures: u64) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(run_job(self.jobs.clone(), move |file| file.remove_leftovers(erasures)))
    }

    fn release(&self) -> BoxFuture<'_, ()> {
        let close = |file: &mut DatabaseFile| {
            file.open = Box::new(|| Err(redb::Error::DatabaseAlreadyOpen));
            file.database = None;
            Ok(())
        };
        Box::pin(async move { drop(run_job(self.jobs.clone(), close).await) })
    }

    fn claim(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async {
            run_job(self.jobs.clone(), |file| file.run(|_| Ok(()))).await?;
            // Not awaited, because it may copy the whole file.
            let _ = self.jobs.send(Box::new(DatabaseFile::remove_old_keys)).await;
            Ok(())
        })
    }

    fn name(&self) -> &'static str {
        "embedded"
    }
}

impl Transaction for EmbeddedTransaction {
    fn updates(&mut self) -> StoreUpdates {
        let nothing = || StoreUpdates::Changes { changes: Vec::new(), revision: Revision::default() };
        self.updates.take().unwrap_or_else(nothing)
    }

    fn commit(self: Box<Self>, changes: Vec<Change>) -> BoxFuture<'static, Result<Revision, StoreError>> {
        Box::pin(self.finish(move |database| disk::commit(database, changes)))
    }

    fn merge(self: Box<Self>, commit: MergeCommit) -> BoxFuture<'static, Result<Revision, StoreError>> {
        Box::pin(self.finish(move |database| disk::merge(database, &commit)))
    }
}

impl EmbeddedTransaction {
    /// Runs `commit` on the thread, which holds the write lock until the commit is on disk.
    fn finish(
        self,
        commit: impl FnOnce(&Database) -> Result<Revision, redb::Error> + Send + 'static,
    ) -> impl Future<Output = Result<Revision, StoreError>> {
        let Self { jobs, mut write_lock, .. } = self;
        run_job(jobs, move |file| {
            // After a failed sync, only reopening the file shows whether the changes were written.
            let committed = file.write(commit).map_err(|error| match error {
                StoreError::Unavailable(reason) => StoreError::Unknown(reason),
                other => other,
            });
            *write_lock = committed.as_ref().ok().copied();
            committed
        })
    }
}

/// Sends a job to the thread and waits for its result.
async fn run_job<T: Send + 'static>(
    jobs: mpsc::Sender<Job>,
    job: impl FnOnce(&mut DatabaseFile) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let thread_ended = || StoreError::Broken("the thread of the embedded store has ended".into());
    let (sender, reply) = oneshot::channel();
    jobs.send(Box::new(move |file| drop(sender.send(job(file))))).await.map_err(|_| thread_ended())?;
    reply.await.map_err(|_| thread_ended())?
}

fn broken(error: &dyn std::error::Error) -> StoreError {
    StoreError::Broken(error.to_string())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::io;
    use std::sync::atomic::{AtomicBool, Ordering};

    use redb::backends::FileBackend;
    use redb::{BackendError, StorageBackend};
    use tidegate_entity::{Entity, Kind};
    use uuid::Uuid;

    use super::*;

    /// A file on a simulated disk, which is full while the flag is set.
    #[derive(Debug)]
    struct FullDisk(FileBackend, Arc<AtomicBool>);

    impl FullDisk {
        fn check_space(&self) -> io::Result<()> {
            if self.1.load(Ordering::SeqCst) { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        }
    }

    impl StorageBackend for FullDisk {
        fn len(&self) -> Result<u64, BackendError> {
            self.0.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.0.read(offset, out)
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.check_space()?;
            self.0.set_len(len)
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.check_space()?;
            self.0.sync_data()
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.check_space()?;
            self.0.write(offset, data)
        }

        fn close(&self) -> Result<(), BackendError> {
            self.0.close()
        }
    }

    #[tokio::test]
    async fn a_disk_that_was_full_needs_no_restart() {
        let directory = tempfile::tempdir().unwrap();
        let (path, full) = (directory.path().join("file"), Arc::new(AtomicBool::new(false)));
        let (file, switch) = (path.clone(), full.clone());
        let open = move || {
            let file = std::fs::File::options().read(true).write(true).create(true).truncate(false).open(&file)?;
            Ok(Database::builder().create_with_backend(FullDisk(FileBackend::new(file), switch.clone()))?)
        };
        let (store, _) = EmbeddedStore::start(path, "node", open).unwrap();
        let service = |number: u128| {
            let text = format!(r#"{{"id":"{}"}}"#, Uuid::from_u128(number));
            let entity = Entity::from_text(Kind::SERVICES, &text).map(Arc::new);
            vec![Change { kind: Kind::SERVICES, id: Uuid::from_u128(number), entity }]
        };
        let first = store.begin(Revision::default()).await.unwrap().commit(service(1)).await.unwrap();
        let open_before = store.begin(first).await.unwrap();
        full.store(true, Ordering::SeqCst);
        let refused = open_before.commit(service(2)).await;
        let is_named = |reason: &str| reason.starts_with("the disk is full: cannot write ");
        assert!(matches!(&refused, Err(StoreError::Unknown(reason)) if is_named(reason)), "{refused:?}");
        let refused = store.load().await.map(|_| ());
        assert!(matches!(&refused, Err(StoreError::Unavailable(reason)) if is_named(reason)), "{refused:?}");
        assert!(store.begin(first).await.is_err(), "after a failed commit, the file has to be read again");
        full.store(false, Ordering::SeqCst);
        let contents = store.load().await.unwrap();
        assert_eq!((contents.revision, contents.entities.len()), (first, 1));
        let next = store.begin(first).await.unwrap().commit(service(3)).await.unwrap();
        assert_eq!(next, first.next());
    }
}
