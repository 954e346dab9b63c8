//! Writes the catalog to the local snapshot under `prefix`, so that the node can start while its store is unavailable.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidegate_base::pace;
use tidegate_entity::Entity;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::retention;
use tidegate_entity::rollout::keys::may_have_key;
use tidegate_entity::syntax::key_hash;
use tidegate_proto::Revision;
use tidegate_store::ledger::Ledger;
use tidegate_store::local_snapshot::LocalSnapshot;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Pause after a write, as a multiple of the duration of the write. So at most 5 % of the time is spent writing, unless
/// a write takes so long that `PAUSE_MAX` applies.
const PAUSE_FACTOR: u32 = 20;
/// Maximum pause after a write. If the node is killed during the pause and starts while its store is unavailable, it
/// lacks the latest changes.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Minimum pause after a failed write.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A pause lasts at least a millisecond for each this many bytes of history. The history grows even if the configuration is small, and
/// writing it again after each change would cost more than the change.
const HISTORY_BYTES_PER_MS: usize = 1_024;

/// What a snapshot on the disk shows: the revision, the number of rollbacks, the instances of the database, and
/// `hashed_keys`.
type WrittenState = (Revision, u64, Vec<u64>, u128);

/// Writes the latest revision after each change, with a pause between two writes, and once more when `stop` is
/// cancelled.
pub async fn run(ledger: &Arc<Ledger>, local: &LocalSnapshot, stop: &CancellationToken) {
    let mut revisions = ledger.revisions();
    let mut database = ledger.database();
    let mut written = None;
    loop {
        let begun = Instant::now();
        let is_saved = write(ledger, local, &mut written).await.is_ok();
        let history_bytes = ledger.read(|catalog| retention::size(&Draft::new(catalog, 0)));
        let for_history = Duration::from_millis((history_bytes / HISTORY_BYTES_PER_MS) as u64);
        let pause_end = Instant::now() + (begun.elapsed() * PAUSE_FACTOR).max(for_history).min(PAUSE_MAX);
        tokio::select! {
            () = stop.cancelled() => break,
            changed = revisions.changed() => if changed.is_err() { break },
            Ok(()) = database.changed() => {}
            () = tokio::time::sleep(RETRY_PAUSE), if !is_saved => {}
        }
        tokio::select! {
            () = stop.cancelled() => break,
            () = tokio::time::sleep_until(pause_end) => {}
        }
        revisions.borrow_and_update();
    }
    if let Err(error) = write(ledger, local, &mut written).await {
        tracing::error!(%error, "cannot write the local snapshot: the next start may lack the latest changes");
    }
}

/// Writes the snapshot if the catalog has changed since `written`, the state on the disk.
async fn write(ledger: &Arc<Ledger>, local: &LocalSnapshot, written: &mut Option<WrittenState>) -> io::Result<()> {
    let ledger = ledger.clone();
    let local = local.clone();
    let on_disk = written.clone();
    let save = move || {
        // Read first, so that the contents are not older than the instance.
        let database = ledger.database().borrow().clone();
        let contents = ledger.contents();
        let hashed = hashed_keys(&contents.entities);
        let state = Some((contents.revision, database.rollbacks, database.instances.clone(), hashed));
        // An empty catalog means that nothing was loaded yet. It must not replace an existing snapshot.
        if state == on_disk || contents.revision == Revision::default() {
            return Ok(on_disk);
        }
        // The second write replaces the previous snapshot, which may have a converted key in clear.
        let writes = if hashed == on_disk.map_or(0, |(.., hashed)| hashed) { 1 } else { 2 };
        (0..writes).try_for_each(|_| local.save_with_instances(&contents, &database.instances)).map(|()| state)
    };
    *written = pace::run_in_background(save).await??;
    Ok(())
}

/// Returns a number that changes with the set of the API keys that are stored as hashes, also in rollouts.
fn hashed_keys(entities: &[Arc<Entity>]) -> u128 {
    let hashed = entities.iter().filter(|entity| may_have_key(entity.kind()) && entity.contains(key_hash::PREFIX));
    hashed.fold(0, |sum, entity| sum.wrapping_add(entity.id().as_u128()))
}

#[cfg(test)]
mod tests {
    use tidegate_store::declarative::DeclarativeStore;
    use tidegate_store::{StoreContents, StoreUpdates};

    use super::*;

    fn contents(number: u64) -> StoreContents {
        StoreContents { revision: Revision::new(1, number), ..StoreContents::default() }
    }

    #[tokio::test]
    async fn latest_revision_is_written_on_shutdown() {
        let folder = tempfile::tempdir().unwrap();
        let local = LocalSnapshot::new(folder.path(), "test", "here");
        let ledger = Arc::new(Ledger::new(Arc::new(DeclarativeStore::open(folder.path(), None).0), contents(1)));
        let stop = CancellationToken::new();
        let change_and_stop = async {
            ledger.apply_updates(StoreUpdates::Full(contents(2)));
            stop.cancel();
        };
        tokio::join!(biased; run(&ledger, &local, &stop), change_and_stop);
        assert_eq!(local.load().contents.unwrap().revision, Revision::new(1, 2));
    }

    #[tokio::test]
    async fn empty_catalog_does_not_overwrite_a_snapshot() {
        let folder = tempfile::tempdir().unwrap();
        let local = LocalSnapshot::new(folder.path(), "test", "here");
        local.save_entities(Revision::new(1, 9), &[]).unwrap();
        let ledger =
            Arc::new(Ledger::new(Arc::new(DeclarativeStore::open(folder.path(), None).0), StoreContents::default()));
        let mut written = None;
        write(&ledger, &local, &mut written).await.unwrap();
        assert_eq!(written, None);
        assert_eq!(local.load().contents.unwrap().revision, Revision::new(1, 9));
    }
}
