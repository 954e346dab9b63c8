//! The stored form of an *account*: the permits that a process has given to and received from each peer, in one window
//! of one counter. The next process uses it to complete the transfers that the restart has interrupted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::counter::{AnyPeriod, AnyWindow};

/// For each process of a peer, as (node id, incarnation): the number of permits given to it, or received from it.
type Totals = BTreeMap<(String, u64), u64>;

/// The permits that one process has given and received in one window of one counter, as stored in `strict.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SavedAccount {
    pub incarnation: u64,
    key: u64,
    /// `AnyPeriod::code`.
    period: u32,
    window: u32,
    pub given: Vec<PartnerTotal>,
    received: Vec<PartnerTotal>,
}

/// The permits that have moved in one direction between a process and one process of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PartnerTotal {
    pub node_id: String,
    pub incarnation: u64,
    pub total: u64,
}

impl SavedAccount {
    pub fn new(incarnation: u64, (key, window): (u64, AnyWindow), given: &Totals, received: &Totals) -> Self {
        Self {
            incarnation,
            key,
            period: window.period.code(),
            window: window.number,
            given: PartnerTotal::list(given),
            received: PartnerTotal::list(received),
        }
    }

    /// Returns the key of the counter and the window.
    pub fn id(&self) -> Option<(u64, AnyWindow)> {
        Some((self.key, AnyWindow { period: AnyPeriod::from_code(self.period)?, number: self.window }))
    }

    /// Returns the total received from a peer's process, and adds an entry of 0 if there is none. `None` if the entry
    /// is missing and the list already has `len_max` entries.
    pub fn received_from(&mut self, peer: &str, incarnation: u64, len_max: usize) -> Option<&mut u64> {
        let is_donor = |partner: &PartnerTotal| partner.node_id == peer && partner.incarnation == incarnation;
        if !self.received.iter().any(is_donor) && self.received.len() < len_max {
            self.received.push(PartnerTotal { node_id: peer.to_owned(), incarnation, total: 0 });
        }
        self.received.iter_mut().find(|partner| is_donor(partner)).map(|partner| &mut partner.total)
    }
}

impl PartnerTotal {
    fn list(totals: &Totals) -> Vec<Self> {
        let moved = totals.iter().filter(|(_, total)| **total > 0);
        let partner = |((node_id, incarnation), total): (&(String, u64), &u64)| Self {
            node_id: node_id.clone(),
            incarnation: *incarnation,
            total: *total,
        };
        moved.map(partner).collect()
    }
}
