//! Decides which node writes the first weights of strict limits into the embedded store.
//!
//! The first weights divide the windows that have already begun, and the store does not order the writes of different
//! nodes. Two writers that cannot reach each other would each give out the whole limit. Two that can would overwrite
//! each other, and the weights that replace theirs apply only to later windows. So the member with the lowest id is the
//! only writer, and only while no node that should run is out of contact.

use crate::core::view::{Attendance, MemberState, SeedState};

/// Returns why a node must not ask for the first weights now, and the way out.
pub fn obstacle(attendance: &Attendance) -> Option<String> {
    let mut members = attendance.view.nodes.iter();
    if let Some(node) = members.find(|node| matches!(node.state, MemberState::Suspect | MemberState::Dead)) {
        let state = node.state.name();
        return Some(format!("the node {} is {state}; start it, or run 'tidegate cluster remove'", node.node_id));
    }

    // The seed may be a node that has never been in contact with this one.
    let seed = attendance.seeds_in(SeedState::Unknown).chain(attendance.seeds_in(SeedState::Missing)).next()?;
    Some(format!(
        "the seed {seed} has not answered, and may have weights of its own; start it or let UDP reach it, or if no \
         node belongs there, correct cluster_seeds"
    ))
}

/// Returns the ids of the peers that take precedence over this node as the writer, the lowest first.
pub fn preceding_writers(attendance: &Attendance) -> Vec<String> {
    let view = &attendance.view;
    let preceding = view.nodes.iter().filter(|node| node.state == MemberState::Alive && node.node_id < view.me);
    preceding.map(|node| node.node_id.clone()).collect()
}
