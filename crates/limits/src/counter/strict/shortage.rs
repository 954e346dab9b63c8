//! What a client can still get of a strict limit whose rights are not all within reach.

use tidegate_base::lock::Lock;

use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::AnyWindow;
use crate::counter::keys::key_of;
use crate::counter::limit::AnyLimit;
use crate::counter::strict::StrictCounters;
use crate::counter::strict::account::RightProspect;
use crate::counter::strict::family::StrictSubject;
use crate::counter::strict::share::Share;

impl StrictCounters {
    /// Sets the unshifted periods in which the connected nodes lack shares, with the places that the peers have.
    pub(crate) fn set_shortages(&self, shortages: &[(AnyPeriod, u32)]) {
        for shard in &self.shards {
            let mut shard = shard.locked();
            if shard.shortages == shortages {
                return;
            }
            shard.shortages = shortages.to_vec();
            // Responses show rights that have come back as remaining.
            for counter in shard.counters.values_mut() {
                counter.refused_in = None;
            }
        }
    }

    /// Returns the most rights that peers can give to a counter; `u64::MAX` if nothing is known to be missing.
    /// `may_return`: whether requests at peers hold rights that they may give back.
    pub(crate) fn at_peers(&self, subject: StrictSubject, limit: AnyLimit, may_return: bool, unix_ms: u64) -> u64 {
        let window = AnyWindow::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
        let shard = self.shard_of(subject.hash);
        let counter = shard.counters.get(&key_of(subject.hash, limit.period));
        let is_exhausted = counter.is_some_and(|counter| counter.exhausted_in == Some(window.number));
        let shortage = shard.shortages.iter().find(|(period, _)| *period == limit.period.unshifted());
        match (shard.prospect, shortage) {
            (RightProspect::None, _) => 0,
            (RightProspect::FromPeers, _) if is_exhausted && (shortage.is_some() || !may_return) => 0,
            (RightProspect::FromPeers, Some((_, places))) => Share::new(0, *places).rights(limit.max_requests()),
            (RightProspect::FromPeers, None) | (RightProspect::FromShare, _) => u64::MAX,
        }
    }
}
