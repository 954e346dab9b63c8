//! What a plugin asks of one of its counters for a request, and what it does if the counter lacks the room.

use std::time::Duration;

/// How a plugin applies one limit to the requests of one route.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LimitRule {
    pub price: LimitPrice,
    pub effect: LimitEffect,
    /// Whether a request waits for permits of a strict limit that other nodes have.
    pub awaits_permits: bool,
    /// Maximum number of requests that wait for a concurrency slot on one node.
    pub queue_len: u64,
    /// Time for which a request above the limit is tried again before it is refused.
    pub patience: Duration,
}

/// The room that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LimitPrice {
    Units(u64),
    /// What the prompt of a call to a language model needs. The latest call stands for the next one.
    OfCall,
}

/// What happens to a request for which the limit lacks the room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum LimitEffect {
    Refusal,
    /// The request is sent, and its response is replaced if it uses units of the limit.
    RefusalOfResponse,
    /// The request passes, and counts beyond the limit.
    Overage,
    /// The request passes, and is recorded as one that the limit would have refused.
    Shadow,
}

impl LimitRule {
    /// A request needs one unit, and is refused without it.
    pub const ONE: Self = Self {
        price: LimitPrice::Units(1),
        effect: LimitEffect::Refusal,
        awaits_permits: true,
        queue_len: 0,
        patience: Duration::ZERO,
    };

    #[must_use]
    pub fn with_price(self, price: LimitPrice) -> Self {
        Self { price, ..self }
    }

    #[must_use]
    pub fn with_effect(self, effect: LimitEffect) -> Self {
        Self { effect, ..self }
    }

    /// `wait` is the longest wait for permits.
    #[must_use]
    pub fn with_permit_wait(self, wait: Duration) -> Self {
        Self { awaits_permits: !wait.is_zero(), ..self }
    }

    #[must_use]
    pub fn with_queue(self, queue_len: u64) -> Self {
        Self { queue_len, ..self }
    }

    #[must_use]
    pub fn with_patience(self, patience: Duration) -> Self {
        Self { patience, ..self }
    }
}

impl LimitEffect {
    /// Returns the effect of a limit that refuses requests unless it is in shadow mode.
    pub fn unless_shadow(is_shadow: bool) -> Self {
        if is_shadow { Self::Shadow } else { Self::Refusal }
    }

    /// Whether the client gets a refusal.
    pub fn refuses(self) -> bool {
        matches!(self, Self::Refusal | Self::RefusalOfResponse)
    }
}
