//! The counts of limits that have admitted a request, while a later plugin may still refuse it.

use smallvec::SmallVec;
use tidegate_base::clock::unix_ms;
use tidegate_counters::counter::attempt::CountHold;

use crate::plugin::{Exchange, PluginResponse, Step};

/// In `Exchange::extensions` until the chain settles it. If the exchange ends before, the request counts, because a
/// plugin may already have called a server for it.
pub struct HeldCounts {
    holds: SmallVec<[Box<CountHold>; 2]>,
    units: Vec<Box<dyn HeldUnits>>,
}

/// What a plugin holds for a request, and counts by rules of its own. Dropping the value has to count the request.
pub trait HeldUnits {
    /// Called when no later plugin can refuse the request any more, or when one has.
    fn checked(self: Box<Self>, exchange: &mut Exchange<'_>, is_refused: bool);
}

impl HeldCounts {
    pub fn add(exchange: &mut Exchange<'_>, hold: Box<CountHold>) {
        match exchange.extensions.find_mut::<HeldCounts>() {
            Some(held) => held.holds.push(hold),
            None => exchange.extensions.insert(HeldCounts { holds: SmallVec::from_iter([hold]), units: Vec::new() }),
        }
    }

    pub fn add_units(exchange: &mut Exchange<'_>, units: Box<dyn HeldUnits>) {
        match exchange.extensions.find_mut::<HeldCounts>() {
            Some(held) => held.units.push(units),
            None => exchange.extensions.insert(HeldCounts { holds: SmallVec::new(), units: vec![units] }),
        }
    }

    /// Counts the request because a plugin forwards it in place of the proxy. A failure of that call is no refusal.
    pub fn count_forwarded(exchange: &mut Exchange<'_>) {
        if let Some(settlement) = &exchange.extensions.settlement {
            settlement.calls_function();
        }
        Self::settle(exchange, &Step::Continue);
    }

    /// Counts the request although the running plugin is about to refuse it, because the decision was expensive.
    /// Otherwise no rate limit would stop a client that repeats it.
    pub fn count_costly_refusal(exchange: &mut Exchange<'_>) {
        Self::settle(exchange, &Step::Continue);
    }

    /// Counts the request, unless `step` refuses it.
    #[inline]
    pub(crate) fn settle(exchange: &mut Exchange<'_>, step: &Step) {
        let Some(mut held) = exchange.extensions.remove::<HeldCounts>() else { return };
        let is_refused = is_refusal(step);
        held.holds.drain(..).filter(|_| !is_refused).for_each(|hold| hold.settle(exchange.now_ms));
        while let Some(units) = held.units.pop() {
            units.checked(exchange, is_refused);
        }
    }
}

impl Drop for HeldCounts {
    fn drop(&mut self) {
        self.holds.drain(..).for_each(|hold| hold.settle(unix_ms()));
    }
}

/// Whether a step of `access` refuses the request, instead of answering it.
pub(super) fn is_refusal(step: &Step) -> bool {
    match step {
        Step::Respond(PluginResponse::Error { status, .. } | PluginResponse::Exit { status, .. }) => {
            status.as_u16() >= 400
        }
        Step::Fail(_) => true,
        Step::Continue | Step::Respond(_) | Step::Wait(_) => false,
    }
}
