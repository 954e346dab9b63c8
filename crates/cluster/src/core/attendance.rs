//! The problems that follow from comparing the cluster with what it should be, each with the command that mends it.

use std::net::SocketAddr;

use tidegate_base::problem_codes::{LINK_BROKEN, NODES_DEAD, SEEDS_MISSING};

use crate::core::view::{Attendance, ClusterView, MemberState, SeedState};

/// Maximum number of nodes, addresses or links that a sentence names.
const NAMED_MAX: usize = 5;

impl From<ClusterView> for Attendance {
    /// Expects only the members in the view.
    fn from(view: ClusterView) -> Self {
        Self { view, seeds: None, broken_links: Vec::new() }
    }
}

impl Attendance {
    /// Returns the problems as (code, sentence).
    pub fn problems(&self) -> Vec<(&'static str, String)> {
        let dead = self.dead_nodes().map(|sentence| (NODES_DEAD, sentence));
        let seeds = self.missing_seeds().map(|sentence| (SEEDS_MISSING, sentence));
        let links = self.links().map(|sentence| (LINK_BROKEN, sentence));
        [dead, seeds, links].into_iter().flatten().collect()
    }

    /// Returns the addresses of the seeds in this state.
    pub fn seeds_in(&self, state: SeedState) -> impl Iterator<Item = SocketAddr> {
        self.seeds.iter().flatten().filter(move |(_, found)| **found == state).map(|(address, _)| *address)
    }

    /// Returns the ids of the alive nodes to which the link of this node is broken.
    pub fn unlinked_peers(&self, node_id: &str) -> Vec<String> {
        let links = self.broken_links.iter().filter(|ends| ends.iter().any(|end| end == node_id));
        links.flatten().filter(|end| *end != node_id).cloned().collect()
    }

    fn dead_nodes(&self) -> Option<String> {
        let dead = self.view.nodes.iter().filter(|member| member.state == MemberState::Dead);
        let dead: Vec<String> = dead.map(|member| member.node_id.clone()).collect();
        let commands = removals(&dead);
        match &dead[..] {
            [] => None,
            [id] => Some(format!(
                "the node {id} is dead: start it or repair its network; if it is gone for good, run {commands}"
            )),
            _ => Some(format!(
                "{} nodes are dead: start them or repair their network; for those that are gone for good, run {commands}",
                dead.len()
            )),
        }
    }

    fn missing_seeds(&self) -> Option<String> {
        let missing: Vec<String> = self.seeds_in(SeedState::Missing).map(|address| address.to_string()).collect();
        (!missing.is_empty()).then(|| {
            format!(
                "cluster_seeds lists {}, where no member answers, so the cluster may be split: start the node or let \
                 UDP reach it; if no node belongs there, correct the seeds or their DNS records, or run {}",
                listed(&missing, String::clone),
                removals(&missing)
            )
        })
    }

    fn links(&self) -> Option<String> {
        let [_, last] = self.broken_links.first()?;
        let end = |node_id: &String| match self.view.nodes.iter().find(|member| member.node_id == *node_id) {
            Some(member) => format!("{node_id} ({})", member.address),
            None => node_id.clone(),
        };
        let links = listed(&self.broken_links, |[one, other]| format!("between {} and {}", end(one), end(other)));
        Some(format!(
            "the link is broken {links}: the nodes run, and others forward their changes and counts; let UDP pass in \
             both directions, or take one end out of service, as with 'tidegate cluster leave' on {last}"
        ))
    }
}

fn removals(names: &[String]) -> String {
    // A shell would take the brackets of an IPv6 address for a pattern.
    listed(names, |name| match name.starts_with('[') {
        true => format!("'tidegate cluster remove \"{name}\"'"),
        false => format!("'tidegate cluster remove {name}'"),
    })
}

fn listed<T>(items: &[T], describe: impl Fn(&T) -> String) -> String {
    let named = items.iter().take(NAMED_MAX).map(describe).collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
