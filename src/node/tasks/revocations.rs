//! Puts revocations into effect while the publisher builds a snapshot that takes long, such as one with a large OpenAPI
//! document.
//!
//! The snapshot in use is then replaced by a copy with the revocations, which keeps its revision. The finished snapshot
//! gets the later revocations too before it is published, so that nothing revoked works again.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::pace;
use tidegate_entity::Change;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::build::revocations::RevocationBuilder;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_snapshot::live::LiveSnapshot;
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;

use crate::node::rollouts::candidate::Candidates;

/// Time for which revocations wait for a running build. Most builds end sooner, and then cost nothing more.
const BUILD_WAIT: Duration = Duration::from_millis(50);

/// A finished build, to whose snapshot revocations can be applied.
pub(super) struct RevocationBase {
    own: RevocationBuilder,
    of_rollout: Option<RevocationBuilder>,
    /// Up to where the build has read the catalog's changes.
    position: JournalPosition,
}

/// All changes after a build, up to a revision.
pub(super) struct LaterChanges {
    changes: Vec<Change>,
    pub revision: Revision,
}

impl RevocationBase {
    pub(super) fn new(builder: &SnapshotBuilder, candidates: Option<&Candidates>, position: JournalPosition) -> Self {
        let of_rollout = candidates.and_then(Candidates::revocations);
        Self { own: RevocationBuilder::new(builder), of_rollout, position }
    }

    /// Returns `None` if the catalog's journal no longer has all of them.
    pub(super) fn later_changes(&self, ledger: &Ledger) -> Option<LaterChanges> {
        ledger.read(|catalog| {
            Some(LaterChanges { changes: catalog.changes_since(&self.position)?, revision: catalog.revision() })
        })
    }

    /// Returns the snapshot of the build with the revocations among `later`; `None` if there are none.
    pub(super) fn apply(&self, snapshot: &Snapshot, later: &LaterChanges) -> Option<Snapshot> {
        self.own.apply(snapshot, self.of_rollout.as_ref(), &later.changes)
    }
}

/// Publishes revocations until the caller drops this future. `base` receives the build of the snapshot in use, unless the
/// running build is a quick one. `published` gets the changes whose revocations are in effect.
pub(super) async fn publish_during_build(
    base: oneshot::Receiver<RevocationBase>,
    ledger: &Arc<Ledger>,
    live: &LiveSnapshot,
    published: &mut Option<LaterChanges>,
) {
    tokio::time::sleep(BUILD_WAIT).await;
    let Ok(base) = base.await.map(Arc::new) else { return };
    let mut revisions = ledger.revisions();
    while let Some(snapshot) = live.load().filter(|snapshot| snapshot.has_customers()) {
        let base = Arc::clone(&base);
        let ledger = Arc::clone(ledger);
        let apply = move || base.later_changes(&ledger).map(|later| (base.apply(&snapshot, &later), later));
        let Ok(Some((revoked, later))) = pace::run_in_background(apply).await else { return };

        live.publish_revocations(revoked, later.revision);
        *published = Some(later);
        if revisions.changed().await.is_err() {
            return;
        }
    }
}
