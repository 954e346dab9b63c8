//! Decides which waiting requests are shed.

use std::collections::BinaryHeap;
use std::time::{Duration, Instant};

use foldhash::{HashMap, HashSet};
use uuid::Uuid;

/// A service is stalled if a quarter of its waiting requests are at least this old.
pub const STALL_TIME: Duration = Duration::from_millis(500);
/// Waiting requests have not caused a shortage if together they hold at most one of this many parts of the resource.
const BLAMELESS_PARTS: usize = 16;
/// No response is cut off while clients without a request hold more than one of this many parts. With less, closing them
/// would hit connections that are about to send one.
const IDLE_PARTS: usize = 32;

/// The part of a resource that one waiting request holds.
///
/// Of one service, the greatest is shed first: one without a response, then the most expensive, then that of the most
/// expensive client connection, then the newest. Not the oldest, because an overloaded service would then finish no request at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holding {
    /// Whether the client can still get a 503. If not, its response is cut off.
    pub is_refusable: bool,
    pub amount: usize,
    pub connection_bytes: usize,
    pub since: Instant,
    pub service: Uuid,
    /// Identifies the request in its list.
    pub key: usize,
}

/// How a resource is used, in the unit of `Holding::amount`.
#[derive(Clone, Copy, Debug)]
pub struct ResourceUse {
    pub total: usize,
    /// The part of clients that have not sent a whole request. Waiting requests that hold less are not the cause.
    pub without_request: usize,
}

/// The waiting requests that can be shed. Each step of the iterator removes one from the service that then holds most.
pub struct SheddingOrder {
    by_service: HashMap<Uuid, BinaryHeap<Holding>>,
    /// The amount that each service holds.
    amounts: BinaryHeap<(usize, Uuid)>,
    /// The amount by which all services together exceed the blameless one.
    excess: usize,
}

impl ResourceUse {
    /// Returns the amount that waiting requests can hold without being the cause of a shortage.
    pub fn blameless(self) -> usize {
        (self.total / BLAMELESS_PARTS).max(self.without_request)
    }

    /// Whether responses that have begun and hold this amount are cut off. Closing idle connections comes first.
    fn is_taken_by(self, responses: usize) -> bool {
        responses > self.total / 2 && self.without_request <= self.total / IDLE_PARTS
    }
}

impl SheddingOrder {
    pub fn new(holdings: impl Iterator<Item = Holding>, usage: ResourceUse) -> Self {
        let holdings: Vec<_> = holdings.filter(|holding| holding.amount > 0).collect();
        let responses = holdings.iter().filter(|holding| !holding.is_refusable).map(|holding| holding.amount);
        let cuts_responses = usage.is_taken_by(responses.sum());

        let mut by_service = HashMap::<Uuid, BinaryHeap<Holding>>::default();
        for holding in holdings.into_iter().filter(|holding| holding.is_refusable || cuts_responses) {
            by_service.entry(holding.service).or_default().push(holding);
        }

        let sum = |holdings: &BinaryHeap<Holding>| holdings.iter().map(|holding| holding.amount).sum::<usize>();
        let amounts: BinaryHeap<_> = by_service.iter().map(|(service, holdings)| (sum(holdings), *service)).collect();
        let total: usize = amounts.iter().map(|(amount, _)| amount).sum();
        Self { by_service, amounts, excess: total.saturating_sub(usage.blameless()) }
    }

    /// Whether the service of the next request is stalled.
    pub fn is_next_stalled(&self, now: Instant) -> bool {
        !stalled_services(self.of_next_service().map(|holding| (holding.service, holding.since)), now).is_empty()
    }

    /// Returns the start of the oldest request that has the same service as the next one.
    pub fn oldest_of_next(&self) -> Option<Instant> {
        self.of_next_service().map(|holding| holding.since).min()
    }

    fn of_next_service(&self) -> impl Iterator<Item = &Holding> {
        let largest = self.amounts.peek().filter(|_| self.excess > 0);
        largest.and_then(|(_, service)| self.by_service.get(service)).into_iter().flatten()
    }
}

impl Iterator for SheddingOrder {
    type Item = Holding;

    fn next(&mut self) -> Option<Holding> {
        let mut largest = self.amounts.peek_mut().filter(|_| self.excess > 0)?;
        let (amount, service) = &mut *largest;
        let holding = self.by_service.get_mut(service)?.pop()?;
        *amount -= holding.amount;
        self.excess = self.excess.saturating_sub(holding.amount);
        Some(holding)
    }
}

/// Returns the stalled services, given the service and the start of each waiting request.
pub fn stalled_services(requests: impl Iterator<Item = (Uuid, Instant)>, now: Instant) -> HashSet<Uuid> {
    let mut counts = HashMap::<Uuid, (usize, usize)>::default();
    for (service, since) in requests {
        let (all, old) = counts.entry(service).or_default();
        *all += 1;
        *old += usize::from(since + STALL_TIME <= now);
    }
    counts.into_iter().filter(|(_, (all, old))| 4 * old >= *all).map(|(service, _)| service).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_largest_holder_loses_and_only_while_waiting_requests_are_the_cause(
            requests in prop::collection::vec((0..4_u128, 0..5_usize, 0..1_000_u64), 0..80),
            total in 0..2_000_usize,
            without_request in 0..100_usize,
        ) {
            let start = Instant::now();
            let mut left = Vec::new();
            for (key, (service, amount, ms)) in requests.into_iter().enumerate() {
                let since = start + Duration::from_millis(ms);
                let service = Uuid::from_u128(service);
                left.push(Holding { is_refusable: true, amount, connection_bytes: 0, since, service, key });
            }
            let is_cause = |left: &[Holding]| {
                let held: usize = left.iter().map(|it| it.amount).sum();
                16 * held > total && held > without_request
            };

            for shed in SheddingOrder::new(left.clone().into_iter(), ResourceUse { total, without_request }) {
                let of = |service| left.iter().filter(move |it| it.service == service);
                let held = |service| of(service).map(|it| it.amount).sum::<usize>();
                prop_assert!(is_cause(&left) && left.contains(&shed) && shed.amount > 0);
                prop_assert!(left.iter().all(|other| held(other.service) <= held(shed.service)));
                prop_assert!(of(shed.service).all(|other| (other.amount, other.since) <= (shed.amount, shed.since)));
                left.retain(|other| *other != shed);
            }
            prop_assert!(!is_cause(&left));
        }
    }

    #[test]
    fn responses_are_cut_last_and_only_while_they_hold_most() {
        let since = Instant::now();
        let first_keys = |total, without_request| {
            let holdings = [(true, 10, 1), (false, 60, 1), (true, 20, 2)].into_iter().enumerate();
            let holdings = holdings.map(|(key, (is_refusable, amount, service))| Holding {
                is_refusable,
                amount,
                connection_bytes: 0,
                since,
                service: Uuid::from_u128(service),
                key,
            });
            Vec::from_iter(SheddingOrder::new(holdings, ResourceUse { total, without_request }).map(|it| it.key))
        };
        assert_eq!(first_keys(100, 0), [0, 1, 2]);
        assert_eq!(first_keys(130, 0), [2, 0]);
        assert_eq!(first_keys(100, 9), [2, 0]);
    }

    #[test]
    fn a_few_long_requests_do_not_make_a_service_stalled() {
        let start = Instant::now();
        let now = start + STALL_TIME;
        let is_stalled =
            |starts: &[Instant]| !stalled_services(starts.iter().map(|at| (Uuid::nil(), *at)), now).is_empty();
        assert!(is_stalled(&[start, now, now, now]));
        assert!(!is_stalled(&[start, now, now, now, now]));
    }
}
