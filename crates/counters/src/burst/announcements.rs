//! The claims that this node has sent to its peers, and how much of them is confirmed.

use std::collections::VecDeque;

/// Shortest time in ms after which a claim counts as confirmed although a peer has not answered. Long enough for a busy
/// peer, and so short that a request can wait for it twice.
const ANSWER_TIMEOUT_MIN_MS: u64 = 750;
/// Longest time in ms for which an answer is awaited. Shorter than the 2 s that a request can wait, so that none is
/// refused because a suspension of either node has inflated the measured round trip.
const ANSWER_TIMEOUT_MAX_MS: u64 = 1_700;
/// Maximum number of unconfirmed claims that are kept. A further one replaces the last, which is then confirmed later.
const UNCONFIRMED_MAX: usize = 256;

/// The claims of this node for one counter, or for the slots of one subject. Times are cluster time in ms.
#[derive(Clone, Debug, Default)]
pub struct Announcements {
    confirmed: u64,
    /// The time at which each greater claim was sent, and that claim. Both only grow along the list.
    unconfirmed: VecDeque<(u64, u64)>,
}

impl Announcements {
    /// Starts with a claim that all peers have.
    pub fn confirmed_at(claim: u64) -> Self {
        Self { confirmed: claim, unconfirmed: VecDeque::new() }
    }

    pub fn confirmed(&self) -> u64 {
        self.confirmed
    }

    /// Returns the claim that was sent last.
    pub fn latest(&self) -> u64 {
        self.unconfirmed.back().map_or(self.confirmed, |(_, claim)| *claim)
    }

    /// Records that a claim is sent now.
    pub fn announce(&mut self, claim: u64, now_ms: u64) {
        self.lower(claim);
        // After the clock has gone back, the earlier claims would stay unconfirmed until it has caught up.
        if self.unconfirmed.back().is_some_and(|(at_ms, _)| *at_ms > now_ms) {
            self.unconfirmed.clear();
        }
        if claim > self.latest() {
            self.unconfirmed.truncate(UNCONFIRMED_MAX - 1);
            self.unconfirmed.push_back((now_ms, claim));
        }
    }

    /// Gives up whatever was claimed beyond `claim`. Peers may take that room, so it must be confirmed anew.
    pub fn lower(&mut self, claim: u64) {
        self.confirmed = self.confirmed.min(claim);
        for (_, earlier) in self.unconfirmed.iter_mut().rev().take_while(|(_, earlier)| *earlier > claim) {
            *earlier = claim;
        }
    }

    /// Returns the claim that a peer has if it has received everything that was sent up to `until_ms`.
    pub fn as_of(&self, until_ms: u64) -> u64 {
        let received = self.unconfirmed.iter().take_while(|(at_ms, _)| *at_ms <= until_ms);
        received.last().map_or(self.confirmed, |(_, claim)| *claim)
    }

    /// Records that all peers have received everything that was sent up to `until_ms`.
    pub fn confirm(&mut self, until_ms: u64) {
        while let Some((_, claim)) = self.unconfirmed.pop_front_if(|(at_ms, _)| *at_ms <= until_ms) {
            self.confirmed = claim;
        }
    }
}

/// Returns the time in ms after which a claim counts as confirmed without an answer. So a peer that hangs, or is cut off
/// and not yet disconnected, delays a request but does not have it refused.
pub fn answer_timeout_ms(round_trip_ms: u64) -> u64 {
    round_trip_ms.saturating_mul(2).clamp(ANSWER_TIMEOUT_MIN_MS, ANSWER_TIMEOUT_MAX_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_confirms_what_was_sent_before_its_question() {
        let mut claims = Announcements::confirmed_at(2);
        claims.announce(5, 100);
        claims.announce(9, 200);
        assert_eq!([99, 100, 200].map(|until_ms| claims.as_of(until_ms)), [2, 5, 9]);

        claims.confirm(150);
        assert_eq!((claims.confirmed(), claims.latest()), (5, 9));
    }

    #[test]
    fn a_claim_that_has_shrunk_needs_a_new_answer_to_grow() {
        let mut claims = Announcements::default();
        claims.announce(9, 100);
        claims.announce(3, 150);
        claims.announce(9, 200);
        claims.confirm(199);
        assert_eq!(claims.confirmed(), 3);
    }

    #[test]
    fn claims_are_confirmed_after_the_clock_has_gone_back() {
        let mut claims = Announcements::default();
        claims.announce(9, 60_000);
        claims.announce(9, 100);
        claims.confirm(100);
        assert_eq!(claims.confirmed(), 9);
    }
}
