//! The review of a write, which runs after the commit. It yields only warnings and can take seconds, so neither the write
//! nor any other one waits for it. Only the response does.

use std::sync::Arc;
use std::time::Duration;

use tidegate_access::effects::review;
use tidegate_admin_http::reply::{self, Reply, RevokingWrite};
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::catalog::frozen::FrozenDraft;
use tidegate_store::ledger::Ledger;

use crate::background::BackgroundLane;
use crate::caller::Caller;

/// Maximum time for which a response waits for its review. With the wait for the snapshot, it stays below the minute
/// after which many load balancers give up.
const WAIT_MAX: Duration = Duration::from_secs(25);

const NOT_FINISHED: &str = "the review of this write has not finished, so requests may lose a protection without a \
                            warning: check the result with 'tidegate routes'";

pub(crate) static REVIEWS: BackgroundLane = BackgroundLane::new(2);
/// The response to a revocation waits for the reviews of no other writes.
static REVIEWS_OF_REVOCATIONS: BackgroundLane = BackgroundLane::new(2);

/// An extension of the response to a write.
struct PendingReview {
    caller: Caller,
    /// The configuration with the edits, for a write whose edits are not in the catalog.
    state: FrozenDraft,
    edits: Vec<EntityEdit>,
}

/// Adds the review of the `edits` to a response, if they need one. `draft` has them already.
pub(crate) fn attach(reply: &mut Reply, caller: &Caller, edits: &[EntityEdit], draft: &Draft<'_>) {
    if caller.gets_reviews() && review::is_needed(draft, edits) {
        let pending = PendingReview { caller: caller.clone(), state: FrozenDraft::of(draft), edits: edits.to_vec() };
        reply.extensions_mut().insert(Arc::new(pending));
    }
}

/// Runs the review that a response has, and adds its warnings.
pub(crate) async fn finish(mut reply: Reply, ledger: &Ledger) -> Reply {
    let Some(pending) = reply.extensions_mut().remove::<Arc<PendingReview>>() else { return reply };
    let is_revocation = reply.extensions().get::<RevokingWrite>().is_some();
    let lane = if is_revocation { &REVIEWS_OF_REVOCATIONS } else { &REVIEWS };

    // A write is decided without those that run at the same time, but two writes together can open what neither does.
    let catalog = ledger.view();
    let reviewing = lane.run(move || {
        let PendingReview { caller, state, edits } = &*pending;
        let is_stored = |edit: &EntityEdit| catalog.get(edit.kind, edit.id) == edit.after.as_ref();
        let is_present = caller.rollout.is_none() && edits.iter().all(is_stored);
        let draft = if is_present { Draft::new(&catalog, unix_s()) } else { state.draft() };
        review::warnings(caller.route_order, &draft, edits, caller.identity.scope())
    });
    match tokio::time::timeout(WAIT_MAX, reviewing).await {
        Ok(Ok(warnings)) => reply::with_notices(reply, &warnings),
        Ok(Err(panic)) => {
            tracing::error!(%panic, "cannot review a write");
            reply::with_notices(reply, &[NOT_FINISHED])
        }
        Err(_) => reply::with_notices(reply, &[NOT_FINISHED]),
    }
}
