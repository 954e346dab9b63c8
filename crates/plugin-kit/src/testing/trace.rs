//! An exchange with two tries for the tests of plugins that report traces.

use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime};

use tidegate_core::plugin::Plugin;
use tidegate_core::plugin::entry::TryFailureKind;
use tidegate_core::plugin::trace::recorder::{ExchangePart, TracedPhase, TracedStep};
use tidegate_core::plugin::trace::report::{ExchangeClock, TraceReport, TryRecord};

use crate::testing::ExchangeFixture;
use crate::testing::log::{proxied_entry, summary};

/// Unix time in milliseconds at which the exchange starts.
pub const STARTED_MS: u64 = 1_764_000_000_000;

/// Runs `access`, then reports the trace of an exchange that lasted 100 ms: the search for the route until 1 ms, `access`
/// of the plugin `key-auth` until 2 ms, a try that failed after 10 ms, and one that opened a connection and got its
/// response after 50 ms.
pub fn run(plugin: &dyn Plugin, fixture: &mut ExchangeFixture) {
    let started = Instant::now();
    let at = |ms| started + Duration::from_millis(ms);
    let step = |part, start, end| TracedStep { part, started: at(start), ended: Some(at(end)) };
    let tried = |last: u8, began, ended| TryRecord {
        address: SocketAddr::from(([10, 0, 0, last], 80)),
        host: "up.test".into(),
        began: at(began),
        selected: at(began + 1),
        connecting: None,
        ended: at(ended),
        status: 200,
        failure: None,
    };
    let tries = [
        TryRecord { status: 502, failure: Some(TryFailureKind::Connection), ..tried(1, 2, 10) },
        TryRecord { connecting: Some((at(11), at(15))), ..tried(2, 10, 50) },
    ];
    let entry = proxied_entry();
    let report = TraceReport {
        summary: &summary(&entry),
        clock: ExchangeClock { started, started_at: SystemTime::UNIX_EPOCH + Duration::from_millis(STARTED_MS) },
        ended: at(100),
        response_started: Some(at(51)),
        steps: vec![
            step(ExchangePart::Router, 0, 1),
            step(ExchangePart::Phase(TracedPhase::Access), 1, 2),
            step(ExchangePart::Plugin(TracedPhase::Access, "key-auth"), 1, 2),
        ],
        tries: &tries,
    };
    fixture.trace.start();
    let mut exchange = fixture.exchange();
    plugin.access(&mut exchange);
    exchange.trace.stop_unless_kept();
    if exchange.trace.is_recording() {
        plugin.trace(&mut exchange, &report);
    }
}
