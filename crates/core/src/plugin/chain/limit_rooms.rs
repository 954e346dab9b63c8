//! Asks the limits of a refused request for their room, so that its response describes all of them.

use crate::plugin::Exchange;
use crate::plugin::chain::{ChainRun, PluginChain, Selected};

impl PluginChain {
    /// Runs after a refusal in `access`, when the earlier limits have given the units of the request back.
    pub(super) fn report_limits_after_refusal(&self, run: &ChainRun, exchange: &mut Exchange<'_>) {
        let limits = &mut exchange.extensions.limits;
        if limits.take_awaits_others() {
            self.ask_limits(run, run.ended_by, exchange);
        } else if limits.is_reported() && !exchange.counters.has_successor() {
            // Another plugin has refused the request, which the reports so far have counted.
            limits.drop_reports(exchange.response_headers);
            self.ask_limits(run, None, exchange);
        }
    }

    /// Asks the other limits if the instance that has just run has dropped their reports, as a refusal does.
    #[inline]
    pub(super) fn report_limits_after(&self, latest: Selected, run: &ChainRun, exchange: &mut Exchange<'_>) {
        if exchange.extensions.limits.take_awaits_others() {
            self.ask_limits(run, Some(latest), exchange);
        }
    }

    /// Asks the limits if one has refused the request in the phase `response`.
    pub fn report_limits_after_response(&self, run: &ChainRun, exchange: &mut Exchange<'_>) {
        if exchange.extensions.limits.take_awaits_others() {
            self.ask_limits(run, None, exchange);
        }
    }

    #[cold]
    fn ask_limits(&self, run: &ChainRun, refuser: Option<Selected>, exchange: &mut Exchange<'_>) {
        // The counts of a draining process are old.
        if exchange.counters.has_successor() {
            return;
        }
        for selected in &run.selected {
            let is_refuser = refuser.is_some_and(|refuser| refuser.is_same_plugin(*selected));
            if !is_refuser
                && !self.answers_path(selected.plugin, exchange.path)
                && let Some(instance) = self.instance(*selected)
            {
                instance.plugin.report_room(exchange);
            }
        }
    }
}
