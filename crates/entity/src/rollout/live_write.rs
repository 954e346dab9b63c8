//! What a write of an operator to the live configuration entails, for the rollouts and for the history.

use tidegate_base::clock::unix_ms;

use crate::catalog::draft::Draft;
use crate::history;
use crate::history::format::HistoryAuthor;
use crate::kind::Kind;
use crate::rollout::{abort_concerned, keys};

/// Adds the entry of the history for the edits of a draft, and aborts the running rollout that changes the same entities.
pub fn record(draft: &mut Draft<'_>, author: &HistoryAuthor) {
    let edits = draft.take_edits();
    abort_concerned(draft, &author.actor, &edits, unix_ms());
    keys::follow(draft, &edits);
    history::record_as(draft, author, edits);
}

/// Makes the events of all rollouts a lookup of the draft. A write that is decided before its transaction is then decided
/// again if a rollout starts in the meantime, and so aborts one that changes the same entities.
pub fn look_up_rollouts(draft: &Draft<'_>) {
    draft.digest(Kind::ROLLOUT_EVENTS);
}
