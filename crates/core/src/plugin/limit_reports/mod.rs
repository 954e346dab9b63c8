//! The calls with which limits report their room and their refusals. `limit_headers` derives the response headers from them.

pub mod exposure;
pub mod rates;

use http::header::ORIGIN;

use crate::http1::response::ResponseHead;
use crate::plugin::Exchange;
use crate::plugin::limit_headers::room::{LimitLabel, LimitRoom};
use crate::plugin::limit_headers::state::LimitRefusal;
use crate::plugin::limit_reports::exposure::{expose, is_limit_header};

/// Reports the limits of one instance. `room_of` receives the position of a label.
pub fn report(exchange: &mut Exchange<'_>, labels: &[LimitLabel], room_of: &dyn Fn(usize) -> LimitRoom) {
    exchange.extensions.limits.add(exchange.response_headers, labels, room_of);
}

/// Reports that a limit has no room for so many seconds, without headers of its own.
pub fn report_wait(exchange: &mut Exchange<'_>, wait_s: u64, is_shown: bool) {
    exchange.extensions.limits.add_wait(exchange.response_headers, wait_s, is_shown);
}

/// Reports that a limit refuses the request. Call this before `report` of the same instance: it drops the earlier
/// reports, which have counted this request.
#[cold]
pub fn report_refusal(exchange: &mut Exchange<'_>, refusal: LimitRefusal) {
    exchange.extensions.limits.add_refusal(exchange.response_headers, refusal);
}

/// Drops all reports, because the request has turned out to cost less than they assume. The calling instance then reports
/// its room anew, and the chain asks the others.
#[cold]
pub fn withdraw_reports(exchange: &mut Exchange<'_>) {
    // A draining process could not ask them.
    if !exchange.counters.has_successor() {
        exchange.extensions.limits.start_again(exchange.response_headers);
    }
}

/// Completes the headers if a limit has reported in `header_filter`.
#[inline]
pub(crate) fn fit_late_reports(exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    if !exchange.extensions.limits.is_changed() {
        return;
    }
    exchange.extensions.limits.fit_to_response(exchange.response_headers, head);

    // The plugin `cors` has run already.
    if exchange.request.fields().has(&ORIGIN) {
        let names = exchange.response_headers.iter().map(|(name, _)| *name);
        let names = Vec::from_iter(names.filter(|name| is_limit_header(name.lower.as_bytes())));
        let headers = exchange.response_map(head);
        expose(exchange, headers, names.into_iter().map(|name| &name.header));
    }
}
