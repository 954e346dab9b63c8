//! The problem texts for parts of which this node, or a peer, has no usable copy.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::usage::head::PartId;

pub(super) fn damage_sentence(id: PartId, node_id: &str) -> String {
    format!(
        "the file usage/{} of the node {node_id} is damaged or gone, so its day is incomplete: unless a peer or the \
         database supplies it, restore it from a backup and restart that node",
        id.file_name()
    )
}

/// Returns a problem text for the operator if the database has lost evicted parts of these days.
pub(super) fn loss_sentence(lost: &BTreeSet<PartId>, days: &RangeInclusive<u32>) -> Option<String> {
    let mut lost = lost.iter().filter(|id| days.contains(&id.day));
    let first = lost.next()?;
    let last = lost.next_back().unwrap_or(first);
    Some(format!(
        "the database has lost usage of the days from {} to {}, which this node had left to it, so these days are \
         incomplete: unless a peer supplies the usage, restore a later backup of the database",
        first.date(),
        last.date()
    ))
}
