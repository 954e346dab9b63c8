//! Running connection attempts, with limits per address and in total.
//!
//! An attempt is answered as soon as any valid packet of the peer has arrived. Before that, the peer may be unreachable,
//! so further attempts start in parallel: QUIC's own retransmissions back off to several seconds, which would delay the
//! recovery after a partition. After the answer, the peer is reachable but may be slow, and another attempt would only
//! add to its load. So there is at most one answered attempt per address, and it is not given up while packets arrive.
//!
//! The nodes of an overloaded cluster answer late, and each abandoned attempt has cost CPU time on both nodes. So while
//! many attempts get no answer, a node starts fewer of them and waits longer for each.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::transport::dial_window::{self, DialWindow};

/// Minimum time between two attempts to connect to the same address.
const DIAL_INTERVAL_MIN: Duration = Duration::from_millis(450);
/// Maximum number of simultaneous attempts per address.
const DIALS_PER_ADDRESS_MAX: usize = 3;
/// Maximum number of addresses with running attempts. Further addresses are not dialled.
const ADDRESSES_MAX: usize = 256;
/// Maximum number of addresses with running attempts at which missing answers do not count as a sign of overload.
const FEW_ADDRESSES_MAX: usize = 4;
/// Number of unanswered attempts by which the slowdown grows by one.
const UNANSWERED_PER_STEP: u32 = 4;
/// Maximum backoff factor. It multiplies the dial interval and the answer timeout, and divides the maximum number of
/// simultaneous attempts.
const SLOWDOWN_MAX: u32 = 4;
/// Maximum time for the first answer to an attempt, while most attempts are answered.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(1500);
/// Time in which the members learn of a connection whose handshake has ended.
const REPORT_TIME: Duration = Duration::from_millis(50);

/// The running attempts.
#[derive(Default)]
pub struct PendingDials {
    by_address: HashMap<SocketAddr, Vec<Attempt>>,
    /// Addresses from which an incoming handshake runs. They are not dialled, because only one connection is kept.
    accepting: HashSet<SocketAddr>,
    /// The latest address that was asked to prove itself before its handshake, and the time until which it may do so.
    /// There is only one, because anybody can send a first packet from any address.
    expected: Option<(SocketAddr, Instant)>,
    /// Time at which the last incoming handshake has ended.
    accepted: Option<Instant>,
    window: DialWindow,
    /// Number of recent attempts without an answer. Each answer halves it.
    unanswered: u32,
}

#[derive(Clone, Copy)]
struct Attempt {
    started: Instant,
    answered: bool,
}

impl Attempt {
    /// Whether the attempt may cause work now: it is answered, or it started within `interval`, so that the answer may
    /// still be on its way.
    fn is_active(&self, interval: Duration, now: Instant) -> bool {
        self.answered || now.duration_since(self.started) < interval
    }
}

impl PendingDials {
    /// Returns the number of attempts that should start now. Attempts without an answer count only at first, so that
    /// unreachable peers do not delay the connections to others.
    pub fn vacancies(&self, now: Instant) -> usize {
        let interval = self.interval();
        let active = self.by_address.values().flatten().filter(|attempt| attempt.is_active(interval, now)).count();
        self.window.size(now).min(dial_window::MAX / self.slowdown() as usize).saturating_sub(active)
    }

    /// Registers an attempt that starts now. Returns `false` if a limit forbids it.
    pub fn begin(&mut self, address: SocketAddr, now: Instant) -> bool {
        let is_full = !self.by_address.contains_key(&address) && self.by_address.len() >= ADDRESSES_MAX;
        if is_full || self.accepting.contains(&address) {
            return false;
        }
        let interval = self.interval();
        let pending = self.by_address.entry(address).or_default();
        if pending.len() >= DIALS_PER_ADDRESS_MAX || pending.iter().any(|attempt| attempt.is_active(interval, now)) {
            return false;
        }
        pending.push(Attempt { started: now, answered: false });
        true
    }

    /// Records that `address` has got a Retry packet, so that its handshake will start after one round trip.
    pub fn expect_accept(&mut self, address: SocketAddr, now: Instant) {
        self.expected = Some((address, now + ANSWER_TIMEOUT));
    }

    /// Records the start of an incoming handshake from `address`. The caller bounds their number.
    pub fn begin_accept(&mut self, address: SocketAddr) {
        self.expected.take_if(|(expected, _)| *expected == address);
        self.accepting.insert(address);
    }

    /// Records the end of an incoming handshake from `address`.
    pub fn end_accept(&mut self, address: SocketAddr, now: Instant) {
        self.accepting.remove(&address);
        self.accepted = Some(now);
    }

    /// Whether an incoming handshake is about to start, runs, or has just ended.
    pub fn is_accepting(&self, now: Instant) -> bool {
        let is_expected = self.expected.is_some_and(|(_, until)| now < until);
        is_expected || !self.accepting.is_empty() || self.accepted.is_some_and(|ended| now < ended + REPORT_TIME)
    }

    /// Returns the maximum time for the first answer to an attempt that starts now.
    pub fn answer_timeout(&self) -> Duration {
        ANSWER_TIMEOUT * self.slowdown()
    }

    /// Returns the minimum time between two attempts to connect to the same address.
    fn interval(&self) -> Duration {
        DIAL_INTERVAL_MIN * self.slowdown()
    }

    /// Returns 1 while attempts are answered, and up to `SLOWDOWN_MAX` while many are not.
    fn slowdown(&self) -> u32 {
        1 + self.unanswered / UNANSWERED_PER_STEP
    }

    /// Records the answer to the attempt that started at `started`. Returns `false` if another attempt was answered
    /// before, so that this one has to be given up.
    pub fn answered(&mut self, address: SocketAddr, started: Instant) -> bool {
        let Some(pending) = self.by_address.get_mut(&address) else { return false };
        if pending.iter().any(|attempt| attempt.answered) {
            return false;
        }
        let Some(attempt) = pending.iter_mut().find(|attempt| attempt.started == started) else { return false };
        attempt.answered = true;
        self.unanswered /= 2;
        true
    }

    /// Removes the attempt that started at `started`.
    pub fn end(&mut self, address: SocketAddr, started: Instant, now: Instant) {
        let is_many = self.by_address.len() > FEW_ADDRESSES_MAX;
        let Some(pending) = self.by_address.get_mut(&address) else { return };
        match pending.iter().find(|attempt| attempt.answered) {
            Some(attempt) if attempt.started == started => self.window.record(started, now),
            None if is_many => self.unanswered = (self.unanswered + 1).min((SLOWDOWN_MAX - 1) * UNANSWERED_PER_STEP),
            Some(_) | None => {}
        }
        pending.retain(|attempt| attempt.started != started);
        if pending.is_empty() {
            self.by_address.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    fn at(start: Instant, ms: u64) -> Instant {
        start + Duration::from_millis(ms)
    }

    #[test]
    fn attempts_per_address_are_limited() {
        let (start, mut dials) = (Instant::now(), PendingDials::default());
        let begin = |dials: &mut PendingDials, ms: u64| dials.begin(address(1), at(start, ms));
        assert!(begin(&mut dials, 0));
        assert!(!begin(&mut dials, 100));
        assert!(begin(&mut dials, 500));
        assert!(begin(&mut dials, 1000));
        assert!(!begin(&mut dials, 1500), "three attempts are running");
        dials.end(address(1), at(start, 0), start);
        assert!(begin(&mut dials, 1500));
        for ms in [500, 1000, 1500] {
            dials.end(address(1), at(start, ms), start);
        }
        assert!(dials.by_address.is_empty());
    }

    #[test]
    fn the_number_of_addresses_is_limited() {
        let mut dials = PendingDials::default();
        let begun = (0..1000u16).filter(|port| dials.begin(address(*port), Instant::now())).count();
        assert_eq!(begun, ADDRESSES_MAX);
    }

    #[test]
    fn an_answered_attempt_is_the_only_one_that_continues() {
        let (start, mut dials) = (Instant::now(), PendingDials::default());
        assert!(dials.begin(address(1), start) && dials.begin(address(1), at(start, 500)));
        assert!(dials.answered(address(1), at(start, 500)));
        assert!(!dials.answered(address(1), start));
        dials.end(address(1), start, start);
        assert!(!dials.begin(address(1), at(start, 10_000)), "the peer is slow, not unreachable");
        dials.end(address(1), at(start, 500), start);
        assert!(dials.begin(address(1), at(start, 10_000)));
    }

    #[test]
    fn a_peer_is_not_dialled_while_it_connects_to_this_node() {
        let (now, mut dials) = (Instant::now(), PendingDials::default());
        dials.begin_accept(address(1));
        assert!(!dials.begin(address(1), now) && dials.begin(address(2), now));
        dials.end_accept(address(1), now);
        assert!(dials.begin(address(1), now));
    }

    #[test]
    fn a_peer_is_connecting_from_its_first_packet_until_just_after_its_handshake() {
        let (start, mut dials) = (Instant::now(), PendingDials::default());
        assert!(!dials.is_accepting(start));
        dials.expect_accept(address(1), start);
        assert!(dials.is_accepting(at(start, 1_000)) && !dials.is_accepting(start + ANSWER_TIMEOUT));

        dials.begin_accept(address(1));
        assert!(dials.is_accepting(at(start, 5_000)));
        dials.end_accept(address(1), at(start, 100));
        assert!(dials.is_accepting(at(start, 100)) && !dials.is_accepting(at(start, 100) + REPORT_TIME));
    }

    #[test]
    fn unreachable_peers_do_not_delay_connections_to_others() {
        let (start, mut dials) = (Instant::now(), PendingDials::default());
        let window = dials.vacancies(start);
        assert!((0..window as u16).all(|port| dials.begin(address(port), start)));
        assert!(dials.answered(address(3), start));
        assert_eq!(dials.vacancies(at(start, 100)), 0);
        assert_eq!(dials.vacancies(at(start, 500)), window - 1);
    }

    #[test]
    fn fewer_and_longer_attempts_are_made_while_many_get_no_answer() {
        let (start, mut dials) = (Instant::now(), PendingDials::default());
        let mut attempt = |peers: u16, are_answered: bool| {
            for port in 0..peers {
                assert!(dials.begin(address(port), start));
                assert_eq!(are_answered, are_answered && dials.answered(address(port), start));
            }
            (0..peers).for_each(|port| dials.end(address(port), start, start));
            (dials.vacancies(start), dials.answer_timeout())
        };
        assert_eq!(attempt(4, false), (6, ANSWER_TIMEOUT), "few unreachable peers");
        assert_eq!(attempt(50, false), (4, ANSWER_TIMEOUT * 4));
        assert_eq!(attempt(50, true), (16, ANSWER_TIMEOUT));
    }
}
