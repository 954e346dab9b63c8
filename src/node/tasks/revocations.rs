//! Puts revocations into effect while the publisher builds a snapshot that takes long, such as one with a large OpenAPI
//! document.
//!
//! The snapshot in use is then replaced by a copy with the revocations, which keeps its revision. The finished snapshot
//! gets the later revocations too before it is published, so that nothing revoked works again.

use std::sync::Arc;
use std::time::Duration;

use tidegate_base::pace;
use tidegate_entity::catalog::journal::JournalPosition;
use tidegate_proto::Revision;
use tidegate_snapshot::build::SnapshotBuilder;
use tidegate_snapshot::build::revocations::{EarlyRevocations, RevocationBuilder};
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

/// The revocations that go ahead of one build.
#[derive(Clone, Default)]
pub(super) struct RevokedAhead {
    revocations: EarlyRevocations,
    /// The revision up to which there are no others.
    pub revision: Revision,
}

impl RevocationBase {
    pub(super) fn new(builder: &SnapshotBuilder, candidates: Option<&Candidates>, position: JournalPosition) -> Self {
        let of_rollout = candidates.and_then(Candidates::revocations);
        Self { own: RevocationBuilder::new(builder), of_rollout, position }
    }

    /// Adds the revocations since the build, unless the catalog's journal no longer has all changes.
    pub(super) fn collect(&self, ledger: &Ledger, revoked: &mut RevokedAhead) {
        let later = ledger.read(|catalog| Some((catalog.changes_since(&self.position)?, catalog.revision())));
        if let Some((changes, revision)) = later
            && self.own.select(&changes, &mut revoked.revocations)
        {
            revoked.revision = revision;
        }
    }

    /// Returns the snapshot of the build with the revocations; `None` if they change nothing.
    pub(super) fn apply(&self, snapshot: &Snapshot, revoked: &RevokedAhead) -> Option<Snapshot> {
        self.own.apply(snapshot, self.of_rollout.as_ref(), &revoked.revocations)
    }
}

/// Publishes revocations until the caller drops this future. `base` receives the build of the snapshot in use, unless the
/// running build is a quick one. `published` gets the revocations that are in effect.
pub(super) async fn publish_during_build(
    base: oneshot::Receiver<RevocationBase>,
    ledger: &Arc<Ledger>,
    live: &LiveSnapshot,
    published: &mut Option<RevokedAhead>,
) {
    tokio::time::sleep(BUILD_WAIT).await;
    let Ok(base) = base.await.map(Arc::new) else { return };
    let mut revisions = ledger.revisions();
    while let Some(snapshot) = live.load().filter(|snapshot| snapshot.has_customers()) {
        let base = Arc::clone(&base);
        let ledger = Arc::clone(ledger);
        let mut revoked = published.clone().unwrap_or_default();
        let apply = move || {
            base.collect(&ledger, &mut revoked);
            (base.apply(&snapshot, &revoked), revoked)
        };
        let Ok((snapshot, revoked)) = pace::run_in_background(apply).await else { return };

        live.publish_revocations(snapshot, revoked.revision);
        *published = Some(revoked);
        if revisions.changed().await.is_err() {
            return;
        }
    }
}
