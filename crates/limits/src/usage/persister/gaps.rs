//! The problem texts for parts of which this node, or a peer, has no usable copy.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::usage::head::PartId;
use crate::usage::persister::calls::CallPlanner;
use crate::usage::persister::stock::Stock;
use crate::usage::segments::SegmentStore;

pub(super) fn disk_problem(segments: &SegmentStore) -> Option<String> {
    segments.failure.clone().or_else(|| segments.files.failure()).map(|error| {
        format!("cannot write to the folder 'usage' under prefix: {error}: repair the disk, or reports are incomplete")
    })
}

pub(super) fn damage_problem(stock: &Stock) -> Option<String> {
    let SegmentStore { damaged, lost, .. } = &stock.segments;
    let Some(last) = damaged.last() else { return loss_sentence(lost, &(0..=u32::MAX)) };
    let sentence = damage_sentence(*last, &stock.own.next.node_id);
    Some(if damaged.len() > 1 { format!("{sentence}; the log names further files") } else { sentence })
}

/// Returns a problem text for each failing disk or damaged file that keeps these days from being final.
pub(super) fn in_days(stock: &Stock, calls: &CallPlanner, days: &RangeInclusive<u32>) -> Vec<String> {
    let Stock { segments, own, .. } = stock;
    let mut pending = Vec::new();
    if !own.is_written() || segments.files.failure().is_some() {
        pending.extend(disk_problem(segments));
    }
    if let Some(error) = &segments.list_failure {
        pending.push(format!("cannot read the folder 'usage' under prefix: {error}: repair the disk"));
    }

    let is_lacking = |id: &&PartId| days.contains(&id.day) && segments.head(**id).is_none();
    pending.extend(segments.damaged.iter().filter(is_lacking).map(|id| damage_sentence(*id, &own.next.node_id)));
    pending.extend(loss_sentence(&segments.lost, days));
    for peer in &calls.members {
        let first = calls.copy_of(peer).and_then(|copy| copy.damaged.iter().find(is_lacking));
        pending.extend(first.map(|id| damage_sentence(*id, &peer.node_id)));
    }
    pending
}

fn damage_sentence(id: PartId, node_id: &str) -> String {
    format!(
        "the file usage/{} of the node {node_id} is damaged or gone, so its day is incomplete: unless a peer or the \
         database supplies it, restore it from a backup and restart that node",
        id.file_name()
    )
}

/// Returns a problem text for the operator if the database has lost evicted parts of these days.
fn loss_sentence(lost: &BTreeSet<PartId>, days: &RangeInclusive<u32>) -> Option<String> {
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
