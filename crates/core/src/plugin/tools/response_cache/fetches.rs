//! Coalesces requests for the same missing response: one goes to the upstream, and the others wait for it.

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use tokio::sync::watch;

use crate::plugin::tools::response_cache::key::CacheKey;

/// Time in seconds for which requests do not wait for each other after a response could not be stored.
const NO_WAITING_S: u64 = 30;
/// Number of keys in a shard's table from which on no further `NoWaiting` is stored.
const KEYS_MAX: usize = 4_096;

/// What a request for a missing response does.
#[derive(Debug)]
pub(super) enum FetchTurn {
    /// The request goes to the upstream, and others wait until `FetchTable::end`.
    Begin,
    /// The request waits for an earlier one. The channel is closed when the earlier one has ended.
    Wait(watch::Receiver<()>),
    /// The request goes to the upstream, and no other waits for it.
    Proceed,
}

/// The state of the missing responses that were requested, by key.
#[derive(Default)]
pub(super) struct FetchTable(HashMap<CacheKey, FetchState, RandomState>);

enum FetchState {
    /// A request is on its way to the upstream. The channel is closed when the request has ended.
    Running(watch::Receiver<()>),
    /// Unix time in seconds until which requests do not wait.
    NoWaiting { until_s: u64 },
}

impl FetchTable {
    /// Decides what a request for a missing response does. `ends`: a channel that the caller closes when this request
    /// has ended.
    pub(super) fn begin(&mut self, key: CacheKey, ends: watch::Receiver<()>, now_s: u64) -> FetchTurn {
        match self.0.get(&key) {
            Some(FetchState::Running(running)) => FetchTurn::Wait(running.clone()),
            Some(FetchState::NoWaiting { until_s }) if *until_s > now_s => FetchTurn::Proceed,
            Some(FetchState::NoWaiting { .. }) | None => {
                self.0.insert(key, FetchState::Running(ends));
                FetchTurn::Begin
            }
        }
    }

    /// Removes the state of a request that has ended. `ends`: the channel that was passed to `begin`.
    pub(super) fn end(&mut self, key: CacheKey, ends: &watch::Receiver<()>) {
        if matches!(self.0.get(&key), Some(FetchState::Running(running)) if running.same_channel(ends)) {
            self.0.remove(&key);
        }
    }

    /// Lets requests for this key go to the upstream without waiting, for `NO_WAITING_S`. If the table is full, the key
    /// is removed instead, so that the next request is waited for again.
    pub(super) fn stop_waiting(&mut self, key: CacheKey, now_s: u64) {
        if self.0.len() >= KEYS_MAX {
            self.0.retain(|_, state| !matches!(state, FetchState::NoWaiting { until_s } if *until_s <= now_s));
        }
        if self.0.len() < KEYS_MAX {
            self.0.insert(key, FetchState::NoWaiting { until_s: now_s + NO_WAITING_S });
        } else {
            self.0.remove(&key);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(number: usize) -> CacheKey {
        CacheKey::parse(&format!("{number:064x}")).unwrap()
    }

    #[test]
    fn one_request_begins_and_others_wait_for_its_end() {
        let mut table = FetchTable::default();
        let (sender, ends) = watch::channel(());
        assert!(matches!(table.begin(key(1), ends.clone(), 0), FetchTurn::Begin));
        let FetchTurn::Wait(waits) = table.begin(key(1), watch::channel(()).1, 0) else { panic!("does not wait") };
        assert!(waits.same_channel(&ends));
        table.end(key(1), &watch::channel(()).1);
        assert!(matches!(table.begin(key(1), watch::channel(()).1, 0), FetchTurn::Wait(_)));
        table.end(key(1), &ends);
        drop(sender);
        assert!(waits.has_changed().is_err());
        assert!(matches!(table.begin(key(1), watch::channel(()).1, 0), FetchTurn::Begin));
    }

    #[test]
    fn requests_do_not_wait_for_a_response_that_could_not_be_stored() {
        let mut table = FetchTable::default();
        let (_sender, ends) = watch::channel(());
        table.begin(key(1), ends.clone(), 0);
        table.stop_waiting(key(1), 0);
        table.end(key(1), &ends);
        for _ in 0..2 {
            assert!(matches!(table.begin(key(1), ends.clone(), NO_WAITING_S - 1), FetchTurn::Proceed));
        }
        assert!(matches!(table.begin(key(1), ends, NO_WAITING_S), FetchTurn::Begin));
    }

    #[test]
    fn the_number_of_remembered_keys_is_bounded() {
        let mut table = FetchTable::default();
        (0..2 * KEYS_MAX).for_each(|number| table.stop_waiting(key(number), 0));
        assert_eq!(table.0.len(), KEYS_MAX);
        table.stop_waiting(key(0), NO_WAITING_S);
        assert_eq!(table.0.len(), 1);
    }
}
