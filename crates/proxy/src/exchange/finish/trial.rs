//! Reports the end of an exchange to the guard of a rollout.

use std::time::Instant;

use tidegate_snapshot::live::trial_exchanges::WatchedEnd;
use tidegate_snapshot::trial::changes::RequestDepth;

use crate::cause_notes::NotedReason;
use crate::exchange::record::ExchangeRecord;

/// Has no effect outside a trial, or a second time. A tunnel counts when it opens.
#[inline(never)]
pub(in crate::exchange) fn end(record: &ExchangeRecord, now: Instant) {
    let Some(watched) = record.plugins.take() else { return };
    let (is_incomplete, plugin) = record.cause.read_answer(|answer| {
        (answer.is_some_and(|it| matches!(it.reason, NotedReason::Incomplete(_))), answer.and_then(|it| it.plugin))
    });
    let is_whole = !is_incomplete && record.capture.sent_head.is_some();

    // A cache may have covered a failure of the service.
    let has_answered = record.cause.service_status().is_some_and(|status| status < 400 || plugin.is_none());
    let depth = match (record.cause.last_address().filter(|_| has_answered), plugin) {
        (Some(address), _) => RequestDepth::Service(address),
        (None, plugin) => {
            let instance = plugin.and_then(|plugin| record.plugins.instance(plugin));
            instance.map_or(RequestDepth::Route, |instance| RequestDepth::Plugin(instance.priority))
        }
    };

    let failed = record.cause.failed_addresses();
    let consumer = record.plugins.state().consumer;
    let units = record.plugins.settlement().map_or(0, |settlement| settlement.units());
    let end = WatchedEnd { status: record.outcome(), is_whole, depth, failed, consumer, units };
    record.plugins.snapshot().end_in_trial_with(watched, &end, &record.plugins.selected_ids(), now);
}
