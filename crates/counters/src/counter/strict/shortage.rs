//! What a client can still get of a strict limit whose permits are not all within reach.

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::limit::AnyLimit;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::PermitProspect;
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::shard::StrictShard;
use crate::counter::strict::share::Share;

impl StrictCounters {
    /// Sets the unshifted periods in which the connected nodes lack shares, with the places that the peers have.
    #[doc(hidden)]
    pub fn set_shortages(&self, shortages: &[(AnyPeriod, u32)]) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            if shard.shortages == shortages {
                return;
            }
            shard.shortages = shortages.to_vec();
        }
    }

    /// Returns the most permits that peers can give to a counter; `u64::MAX` if nothing is known to be missing.
    /// `may_return`: whether requests at peers hold permits that they may give back.
    pub(crate) fn at_peers(&self, subject: StrictSubject, limit: AnyLimit, may_return: bool, unix_ms: u64) -> u64 {
        let window = AnyWindow::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
        let shard = self.shard_of(subject.hash);
        if shard.is_out_of_reach(key_of(subject.hash, limit.period), window, may_return) {
            return 0;
        }
        let places = shard.shortage(limit.period).filter(|_| shard.prospect == PermitProspect::FromPeers);
        places.map_or(u64::MAX, |places| Share::new(0, places).rights(limit.max_requests()))
    }
}

impl StrictShard {
    /// Whether it is useless to wait for a permit from a peer. `may_return`: running requests can give reserved permits
    /// back, so peers that have none now may have some soon. That is not awaited while a node's share is missing.
    pub(super) fn is_out_of_reach(&self, key: u64, window: AnyWindow, may_return: bool) -> bool {
        let is_exhausted = || self.counters.get(&key).is_some_and(|it| it.exhausted_in == Some(window.number));
        match self.prospect {
            PermitProspect::None => true,
            PermitProspect::FromShare => false,
            PermitProspect::FromPeers => (!may_return || self.shortage(window.period).is_some()) && is_exhausted(),
        }
    }

    /// Returns the places that the peers have in a period in which shares are missing.
    fn shortage(&self, period: AnyPeriod) -> Option<u32> {
        self.shortages.iter().find(|(short, _)| *short == period.unshifted()).map(|(_, places)| *places)
    }
}
