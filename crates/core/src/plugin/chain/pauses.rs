//! The waits of a chain for a long request body.
//!
//! The body is loaded when the first plugin that reads it has its turn, so a request that an earlier plugin refuses takes
//! no memory for it. Between two plugins that each parse it, the worker serves other requests. With labels, a chain can
//! have any number of such plugins, and the pause limits a worker's step to one of them.

use crate::plugin::chain::{ChainRun, LONG_BODY_BYTES, PluginChain};
use crate::plugin::exchange::body_demand::{BodyDemand, UnreadBody};
use crate::plugin::trace::recorder::{ExchangePart, TracedPhase};
use crate::plugin::{Exchange, Resume, Step};

impl PluginChain {
    /// Returns a step that repeats the turn of the plugin at `position` with the body, if that is still unread.
    #[inline(never)]
    pub(super) fn wait_for_body(&self, position: usize, exchange: &mut Exchange<'_>) -> Option<Step> {
        let plugin = &self.plugins[position];
        if exchange.body.is_some() || (plugin.own_paths.is_empty() && plugin.select_for(exchange).is_none()) {
            return None;
        }
        exchange.extensions.remove::<UnreadBody>()?;

        // `resume` ends the part.
        exchange.trace.begin(ExchangePart::Plugin(TracedPhase::Access, position));
        let received = BodyDemand::make(exchange.extensions, self.phases.request_body_max);
        Some(Step::wait_for(async {
            received.await;
            Step::Continue
        }))
    }

    /// Whether the body is long, and a later plugin reads it too.
    #[inline(never)]
    pub(super) fn needs_pause(&self, exchange: &Exchange<'_>, run: &ChainRun) -> bool {
        let body = exchange.request_edits.body.as_ref().or(exchange.body.as_ref());
        let mut later = (run.next..).map_while(|number| self.turn(number));
        body.is_some_and(|body| body.len() >= LONG_BODY_BYTES) && later.any(|(_, it)| it.phases.request_body_max > 0)
    }

    /// Returns a step that continues the phase after the worker's other tasks have run.
    #[cold]
    pub(super) fn pause() -> Step {
        Step::Wait(Box::pin(async {
            tokio::task::yield_now().await;
            Box::new(|_: &mut Exchange<'_>| Step::Continue) as Resume
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plugin::chain::scoped_instances::ScopedInstances;
    use crate::plugin::testing::{ExchangeFixture, instance};
    use crate::plugin::{Phases, Plugin, Scope};

    struct Probe {
        reads_body: bool,
    }

    impl Plugin for Probe {
        fn phases(&self) -> Phases {
            Phases { request_body_max: if self.reads_body { usize::MAX } else { 0 }, ..Phases::default() }
        }
    }

    /// Returns the number of plugins that have run at each pause.
    async fn pauses(readers: &[bool], body_bytes: usize) -> Vec<usize> {
        let probes = (0..).zip(readers).map(|(at, &reads_body)| instance(&format!("p{at}"), -at, Probe { reads_body }));
        let instances = ScopedInstances::new(probes.map(|probe| (Scope::default(), probe)));
        let chain = instances.chain(instances.route_scope(None, None));
        let mut fixture = ExchangeFixture::get("/").with_body("text/plain", &"x".repeat(body_bytes));
        let (mut exchange, mut run) = (fixture.exchange(), ChainRun::default());

        let mut pauses = Vec::new();
        let mut step = chain.access(&mut exchange, &mut run);
        while let Step::Wait(pause) = step {
            pauses.push(run.next);
            step = chain.resume(pause.await, &mut exchange, &mut run);
        }
        assert_eq!(run.selected.len(), readers.len());
        pauses
    }

    #[tokio::test]
    async fn a_step_has_one_reader_of_a_long_body() {
        assert_eq!(pauses(&[true, false, true, true, false], LONG_BODY_BYTES).await, [1, 3]);
        assert_eq!(pauses(&[false, true, false], LONG_BODY_BYTES).await, [0; 0]);
        assert_eq!(pauses(&[true, true], LONG_BODY_BYTES - 1).await, [0; 0]);
    }
}
