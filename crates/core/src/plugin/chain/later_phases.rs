//! Runs the phases after `access`, for the instances that an exchange has selected.

use std::sync::Arc;

use crate::http1::response::ResponseHead;
use crate::plugin::chain::roles::{ChainRoles, TrailersOnly};
use crate::plugin::chain::{BodyFilters, ChainRun, Instance, PluginChain, Selected};
use crate::plugin::directory::Principal;
use crate::plugin::entry::LogEntry;
use crate::plugin::exchange::body_members::{EditorsApplied, MemberUse};
use crate::plugin::exchange::extensions::Extensions;
use crate::plugin::exchange::summary::ExchangeSummary;
use crate::plugin::limit_reports::fit_late_reports;
use crate::plugin::trace::recorder::{ExchangePart, TracedPhase};
use crate::plugin::trace::report::TraceReport;
use crate::plugin::{Exchange, Phases, Step};
use crate::traffic::models::ModelCall;

impl PluginChain {
    /// Runs `response` of the selected instances, starting at the one with the number `next`. `Step::Wait` is handled
    /// as in `rewrite`.
    pub fn response(&self, run: &ChainRun, exchange: &mut Exchange<'_>, next: &mut usize) -> Step {
        for instance in self.selected_instances(run).skip(*next) {
            *next += 1;
            match instance.plugin.response(exchange) {
                Step::Continue => {}
                ended => return ended,
            }
        }
        Step::Continue
    }

    /// Runs `header_filter` of the selected instances that implement it. Each one sees the headers that earlier plugins
    /// have requested in `Exchange::response_headers`. Those of the last one remain there. An instance that sets the
    /// status of an error leaves its `Selected` in the extensions.
    pub fn header_filter(&self, run: &ChainRun, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        if let Some(roles) = &self.roles {
            self.prepare_filters(roles, run, exchange, head);
        }
        for selected in &run.selected {
            let Some(instance) = self.instance_with(*selected, |phases| phases.header_filter) else { continue };
            if instance.plugin.reads_response_map() {
                exchange.response_map(head);
            }
            exchange.trace.begin(ExchangePart::Plugin(TracedPhase::HeaderFilter, selected.plugin));
            let status = head.status;
            instance.plugin.header_filter(exchange, head);
            self.report_limits_after(*selected, run, exchange);
            fit_late_reports(exchange, head);
            if head.status != status && head.status.as_u16() >= 400 {
                exchange.extensions.insert(*selected);
            }
            exchange.trace.end();
        }
    }

    /// Gives the special plugins what they need before any `header_filter` runs.
    #[inline(never)]
    fn prepare_filters(
        &self,
        roles: &ChainRoles,
        run: &ChainRun,
        exchange: &mut Exchange<'_>,
        head: &mut ResponseHead,
    ) {
        if !roles.translators.is_empty() {
            self.collect_member_edits(run, exchange);
        }
        if let Some(instance) = self.selected_stand_in(run).and_then(|selected| self.instance(selected)) {
            head.header_map();
            instance.plugin.unfiltered_head(exchange, head);
        }
    }

    /// Returns the body filters of the selected instances for one response.
    pub fn body_filters(&self, run: &ChainRun, exchange: &mut Exchange<'_>, head: &ResponseHead) -> BodyFilters {
        let mut filters = BodyFilters::new();
        for instance in self.selected_instances(run) {
            let Some(filter) = instance.plugin.body_filter(exchange, head) else { continue };
            let is_applied = exchange.extensions.find::<EditorsApplied>().is_some()
                && matches!(instance.plugin.member_use(), MemberUse::EditsResponse(_));
            filters.push(if is_applied { Box::new(TrailersOnly(filter)) } else { filter });
        }
        filters.sort_by_key(|filter| filter.stage());
        filters
    }

    /// Returns the selected instances that can change the body of a response. The cache only copies it.
    pub fn filtering(&self, run: &ChainRun) -> Vec<Selected> {
        let filters = |it: &Instance| it.plugin.phases().body_filter && !it.plugin.stands_in_for_service();
        run.selected.iter().copied().filter(|selected| self.instance(*selected).is_some_and(filters)).collect()
    }

    /// Runs `trace` of the selected instances.
    pub fn trace(&self, run: &ChainRun, exchange: &mut Exchange<'_>, report: &TraceReport<'_>) {
        self.selected_instances(run).for_each(|instance| instance.plugin.trace(exchange, report));
    }

    /// Returns the name of the plugin at a position of the chain, with which its steps are recorded.
    pub fn plugin_name(&self, position: usize) -> &str {
        let instance = self.plugins.get(position).and_then(|plugin| plugin.instances().next());
        instance.map_or("", |instance| &instance.name)
    }

    /// Runs `measure` of the selected instances that implement it.
    pub fn measure(&self, run: &ChainRun, summary: &ExchangeSummary<'_>) {
        let instances = run.selected.iter().filter_map(|it| self.instance_with(*it, |phases| phases.measure));
        instances.for_each(|instance| instance.plugin.measure(summary));
    }

    /// Runs `measure_model_call` of the selected instances.
    pub fn measure_model_call(&self, run: &ChainRun, call: &ModelCall, consumer: Option<&Principal>) {
        self.selected_instances(run).for_each(|instance| instance.plugin.measure_model_call(call, consumer));
    }

    /// Runs `model_call_ended` of the selected instances.
    pub fn model_call_ended(&self, run: &ChainRun, call: &ModelCall, extensions: &Extensions) {
        self.selected_instances(run).for_each(|instance| instance.plugin.model_call_ended(call, extensions));
    }

    /// Runs `measure_session` of the selected instances.
    pub fn measure_session(&self, run: &ChainRun, summary: &ExchangeSummary<'_>) {
        self.selected_instances(run).for_each(|instance| instance.plugin.measure_session(summary));
    }

    /// Runs `log` of the selected instances that implement it.
    pub fn log(&self, run: &ChainRun, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        let instances = run.selected.iter().filter_map(|it| self.instance_with(*it, |phases| phases.log));
        instances.for_each(|instance| instance.plugin.log(exchange, entry));
    }

    /// Returns a selected instance if it implements a phase. Only scoped instances cost a virtual call.
    fn instance_with(&self, selected: Selected, has_phase: impl Fn(Phases) -> bool) -> Option<&Instance> {
        let plugin = self.plugins.get(selected.plugin).filter(|plugin| has_phase(plugin.phases))?;
        plugin.at(selected.scope).filter(|it| !plugin.depends_on_consumer() || has_phase(it.plugin.phases()))
    }
}
