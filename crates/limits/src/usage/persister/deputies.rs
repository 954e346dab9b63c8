//! Decides which peers get each increment of this process, and from which peer a growing part is fetched.
//!
//! Usage needs copies, not broadcasts. The *deputies* of a process get each of its increments at once: the peers that
//! need them all, and further ones until there are `DEPUTIES_MIN`. The nodes that keep connections to the database need
//! them all, and so do nodes of 0.5.0. The other peers *can wait*. They fetch the increments when the process *announces*
//! its versions (`backlog`), or when a report needs them.

use std::collections::{BTreeMap, BTreeSet};

use crate::usage::copies::UsageCopy;
use crate::usage::head::PartId;
use crate::usage::persister::backlog::ANNOUNCEMENT_INTERVAL_MS;

/// Minimum number of working deputies. With the node's own disk, usage then outlasts the loss of any two nodes.
const DEPUTIES_MIN: usize = 2;
/// Time in ms after a peer's last offer from which its next announcement is overdue.
const OVERDUE_MS: u64 = ANNOUNCEMENT_INTERVAL_MS + 10_000;

/// The peers by node id, and the database under `None`.
type Copies = BTreeMap<Option<String>, UsageCopy>;

/// Sets `is_deputy` of all peers. The further deputies are those whose ids follow `me` in a ring, so that each node has
/// about as many processes to copy.
pub(super) fn choose(copies: &mut Copies, me: &str) {
    let peers = copies.iter_mut().filter_map(|(id, copy)| Some((id.as_deref()?, copy)));
    let (later, earlier): (Vec<_>, Vec<_>) = peers.partition(|(id, _)| *id > me);
    let ring = Vec::from_iter(later.into_iter().chain(earlier).map(|(_, copy)| copy));

    let mut working = ring.iter().filter(|copy| !copy.can_wait && copy.takes_offers()).count();
    for copy in ring {
        let is_needed = copy.can_wait && working < DEPUTIES_MIN;
        copy.is_deputy = is_needed || !copy.can_wait;
        // A deputy that fails stays one, because only the next offer shows whether it works again.
        if is_needed && copy.takes_offers() {
            working += 1;
        }
    }
}

/// Returns the growing parts whose next versions their own processes will announce. The regular surveys leave them out.
pub(super) fn announced_parts(copies: &Copies, now_ms: u64) -> BTreeSet<PartId> {
    let announcing = copies.values().filter(|copy| now_ms < copy.announced_ms + OVERDUE_MS);
    announcing.filter_map(|copy| copy.growing).collect()
}

/// Returns the growing parts that their own processes are about to send. No other copy is asked for them meanwhile,
/// because only that process has the latest version, and merges the increments.
pub(super) fn awaited_parts(copies: &Copies, now_ms: u64) -> BTreeSet<PartId> {
    let awaited = |copy: &UsageCopy| {
        let id = copy.growing?;
        let answers = !copy.is_older && !copy.survey.has_failed() && !copy.fetch.has_failed();
        (answers && (copy.is_surveying(now_ms) || copy.wanted.contains_key(&id))).then_some(id)
    };
    copies.values().filter_map(awaited).collect()
}
