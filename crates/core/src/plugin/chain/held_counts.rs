//! The counts of limits that have admitted a request, while a later plugin may still refuse it.

use smallvec::SmallVec;
use tidegate_limits::counter::attempt::CountHold;

use crate::clock::unix_ms;
use crate::plugin::{Exchange, PluginResponse, Step};

/// In `Exchange::extensions` until the chain settles it. If the exchange ends before, the request counts, because a
/// plugin may already have called a server for it.
pub struct HeldCounts(SmallVec<[Box<CountHold>; 2]>);

impl HeldCounts {
    pub fn add(exchange: &mut Exchange<'_>, hold: Box<CountHold>) {
        match exchange.extensions.find_mut::<HeldCounts>() {
            Some(held) => held.0.push(hold),
            None => exchange.extensions.insert(HeldCounts(SmallVec::from_iter([hold]))),
        }
    }

    /// Counts the request, unless `step` refuses it.
    #[inline]
    pub(crate) fn settle(exchange: &mut Exchange<'_>, step: &Step) {
        let Some(mut held) = exchange.extensions.remove::<HeldCounts>() else { return };
        let is_refused = match step {
            Step::Respond(PluginResponse::Error { status, .. } | PluginResponse::Exit { status, .. }) => {
                status.as_u16() >= 400
            }
            Step::Fail(_) => true,
            Step::Continue | Step::Respond(_) | Step::Wait(_) => false,
        };
        held.0.drain(..).filter(|_| !is_refused).for_each(|hold| hold.settle(exchange.now_ms));
    }
}

impl Drop for HeldCounts {
    fn drop(&mut self) {
        self.0.drain(..).for_each(|hold| hold.settle(unix_ms()));
    }
}
