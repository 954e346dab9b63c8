//! Keeps the share of a stopped node usable until the weights of an embedded store no longer list that node.
//!
//! The weights cannot change while another node is absent, and change only once for all nodes that stop together.
//! Until then, the holder of a freed share (`retirement`) *continues* it: the holder inherits the share in the windows
//! that start before its own *floor*. No promise of a node applies before its floor, and no share grows without the
//! promise of each node that has one. So nobody else can get the freed share in these windows.
//!
//! A database lets shares grow without the promises of absent nodes. There, the holder inherits the freed share only
//! after it has written the weights.

use crate::counter::strict::SavedPermits;
use crate::counter::strict::share::Share;
use crate::escrow::Escrow;
use crate::escrow::assignment::AssignmentVersion;

impl Escrow {
    /// Moves the peers that can continue this node's freed share to the front of `heirs`. Keeps the order if the node
    /// has no freed share, or has written its departure itself.
    pub fn prefer_continuing(&self, heirs: Vec<String>) -> Vec<String> {
        if self.shares.own_freed_share.as_ref().is_none_or(|freed| freed.is_retiring) {
            return heirs;
        }

        let continues = |heir: &String| self.peers.iter().any(|peer| peer.node_id == *heir && peer.continues_shares());
        let (first, others): (Vec<_>, Vec<_>) = heirs.into_iter().partition(continues);
        [first, others].concat()
    }

    /// Returns the version of this node's last promise, if the node can continue freed shares. That needs a share of
    /// its own, because later weights might otherwise not wait for its promise.
    pub(super) fn continuing_promise(&self) -> Option<AssignmentVersion> {
        let persisted = self.shares.persisted();
        let is_automatic = persisted.history.is_automatic && !persisted.standalone;
        if self.has_database || !is_automatic || !self.is_holding() || self.shares.share(u64::MAX) == Share::EMPTY {
            return None;
        }
        Some(persisted.promised?.version)
    }

    /// Inherits the freed shares up to the floor, and makes the floor follow the windows that may be opened.
    /// `promised` is the result of `continuing_promise`, from before the write of `strict.json` if one has just ended.
    pub(super) fn continue_freed_shares(&mut self, promised: Option<AssignmentVersion>) {
        let persisted = self.shares.persisted();
        let until_s = match persisted.promised {
            Some(promise) if Some(promise.version) == promised => persisted.history.floor_s,
            // The write has promised new weights, whose shares may grow from the time of that promise on.
            Some(promise) if persisted.nodes.contains(&self.me) => persisted.history.floor_s.min(promise.from_s),
            // The new weights have removed this node, so shares may have grown without its promise.
            Some(_) | None => 0,
        };

        let mut inherited = Vec::new();
        self.shares.continues_shares = false;
        for freed in self.freed_shares.iter_mut().filter(|freed| freed.is_continued_under(promised)) {
            self.shares.continues_shares = true;
            let taken = freed.take_before(until_s);
            inherited.extend(taken.into_iter().filter_map(|share| share.within(self.shares.reclaimed_s..u64::MAX)));
        }
        if !inherited.is_empty() {
            self.add(&SavedPermits { inherited, ..SavedPermits::default() });
        }
    }
}
