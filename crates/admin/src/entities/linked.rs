//! The hashes of linked entities, such as the consumers of a consumer group, for the `ETag` of their owner.

use std::sync::Arc;

use tidegate_entity::Entity;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::linked::{LinkedDigests, LinkedEntities};
use tidegate_store::ledger::Ledger;

use crate::background::BackgroundLane;

static DIGESTS: LinkedDigests = LinkedDigests::new();
static SUMMING: BackgroundLane = BackgroundLane::new(1);

/// Returns the sum of the hashes of the entities that are linked to `owner`.
pub(crate) fn digest(owner: &Entity, draft: &Draft<'_>) -> u128 {
    LinkedEntities::of(owner).map_or(0, |list| DIGESTS.digest(list, draft))
}

/// Returns the list of `owner`, if it is too long to be read at once.
pub(crate) fn long_list(owner: &Entity, draft: &Draft<'_>) -> Option<LinkedEntities> {
    LinkedEntities::of(owner).filter(|list| list.is_long(draft))
}

/// Does the work of `digest` for a long list in the background, with many brief locks of the catalog.
pub(crate) async fn prepare_digest(ledger: &Arc<Ledger>, list: LinkedEntities) {
    let ledger = Arc::clone(ledger);
    let prepare = move || {
        for bucket in 0..=u8::MAX {
            ledger.read(|catalog| DIGESTS.prepare(list, catalog, bucket));
        }
    };
    // After a failure, `digest` does the work itself.
    let _ = SUMMING.run(prepare).await;
}
