//! Finds out that a peer may have taken purges with it: its process has ended while this node was cut off from it.

use std::collections::BTreeMap;

use tidegate_limits::checkpoint::persister::{PeerPresence, PersisterPeer};

/// Number of observations in a row without contact from which on a peer counts as cut off. A regular stop can cause one.
const SILENT_MIN: u32 = 2;

#[derive(Default)]
pub(super) struct PeerContacts {
    /// The processes of the peers, by node id and incarnation, each with its number of observations without contact.
    silences: BTreeMap<(String, u64), u32>,
    /// Whether no contact has begun since the last loss. Whole processes can then run unseen behind the partition.
    is_cut_off: bool,
}

impl PeerContacts {
    /// Returns whether purges may have been lost since the last call.
    pub(super) fn observe(&mut self, peers: Vec<PersisterPeer>) -> bool {
        let mut ended = std::mem::take(&mut self.silences);
        let mut has_new_contact = false;
        for peer in peers.into_iter().filter(|peer| peer.presence != PeerPresence::Left) {
            let process = (peer.node_id, peer.incarnation);
            let before = ended.remove(&process);
            let is_in_contact = matches!(peer.presence, PeerPresence::Connected | PeerPresence::Indirect);
            has_new_contact |= is_in_contact && before != Some(0);
            self.silences.insert(process, if is_in_contact { 0 } else { before.unwrap_or(0).saturating_add(1) });
        }

        let has_lost = ended.into_values().any(|silent| silent >= SILENT_MIN);
        let has_healed = self.is_cut_off && has_new_contact;
        self.is_cut_off = (self.is_cut_off || has_lost) && !has_new_contact;
        has_lost || has_healed
    }
}

#[cfg(test)]
mod tests {
    use tidegate_limits::checkpoint::persister::PeerPresence::{Connected, Dead, Expected, Left};

    use super::*;

    #[test]
    fn only_a_process_that_ends_out_of_contact_loses_purges() {
        let losses = |course: &[(u64, PeerPresence)]| {
            let mut contacts = PeerContacts::default();
            let peer =
                |&(incarnation, presence): &_| vec![PersisterPeer { node_id: "a".into(), incarnation, presence }];
            course.iter().filter(|state| contacts.observe(peer(state))).count()
        };
        assert_eq!(losses(&[(1, Connected), (1, Expected), (1, Left), (1, Left), (2, Connected)]), 0, "a deployment");
        assert_eq!(losses(&[(1, Connected), (1, Dead), (1, Dead), (1, Connected), (1, Left)]), 0, "a partition");
        assert_eq!(losses(&[(1, Dead), (1, Dead), (1, Dead), (2, Connected)]), 1, "cut off since this node's start");
        assert_eq!(losses(&[(1, Connected), (1, Expected), (1, Dead), (2, Connected), (2, Connected)]), 1);
        assert_eq!(losses(&[(1, Connected), (1, Dead), (1, Dead), (1, Left), (1, Left)]), 1);
        assert_eq!(losses(&[(1, Dead), (1, Dead), (1, Left), (3, Connected), (4, Connected)]), 2, "2 ran unseen");
    }
}
