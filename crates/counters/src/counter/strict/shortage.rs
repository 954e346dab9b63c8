//! Bounds the permits that a node can still obtain from peers. In a *shortage*, part of a limit belongs to no connected
//! node, for example because a peer is down.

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
    /// Sets the unshifted periods in which part of the limit belongs to no connected node. Each comes with the combined
    /// size of the connected peers' shares, out of `SHARE_PLACES`.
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

    /// Returns an upper bound of the permits that peers can give to a counter; `u64::MAX` if no bound is known.
    /// `may_return` is whether requests at peers may give reserved permits back.
    pub(crate) fn at_peers(&self, subject: StrictSubject, limit: AnyLimit, may_return: bool, unix_ms: u64) -> u64 {
        let window = AnyWindow::at(limit.period, self.cluster_ms(unix_ms) / 1_000);
        let shard = self.shard_of(subject.hash);
        if shard.is_out_of_reach(key_of(subject.hash, limit.period), window, may_return) {
            return 0;
        }
        let places = shard.shortage(limit.period).filter(|_| shard.prospect == PermitProspect::FromPeers);
        places.map_or(u64::MAX, |places| Share::new(0, places).rights(limit.max_requests()))
    }

    /// Returns whether this node spends no permit in a window of a subject, and whether it expects none from a peer.
    pub(crate) fn hindrances(&self, subject: u64, window: AnyWindow) -> (bool, bool) {
        let key = key_of(subject, window.period);
        let shard = self.shard_of(subject);
        let is_full = !shard.contains(key) && shard.counters.len() >= shard.capacity;
        let is_unscheduled = window.start_s() >= shard.schedule.until_s && shard.permits(key, window).is_none();
        (shard.suspended || is_full || is_unscheduled, shard.is_out_of_reach(key, window, true))
    }
}

impl StrictShard {
    /// Whether no permit can be expected from a peer. With `may_return`, running requests can give reserved permits
    /// back, so peers that have none now may have some soon. That chance is ignored while a node's share is missing.
    pub(super) fn is_out_of_reach(&self, key: u64, window: AnyWindow, may_return: bool) -> bool {
        let is_exhausted = || self.counters.get(&key).is_some_and(|it| it.exhausted_in == Some(window.number));
        match self.prospect {
            PermitProspect::None => true,
            PermitProspect::FromShare => false,
            PermitProspect::FromPeers => (!may_return || self.shortage(window.period).is_some()) && is_exhausted(),
        }
    }

    /// Returns the combined size of the connected peers' shares, if part of the limit belongs to no connected node in
    /// this period.
    fn shortage(&self, period: AnyPeriod) -> Option<u32> {
        self.shortages.iter().find(|(short, _)| *short == period.unshifted()).map(|(_, places)| *places)
    }
}
