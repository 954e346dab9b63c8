//! Keeps late usage out of the periods whose statements may be final.

use std::sync::Arc;

use tidegate_counters::usage::context::LimitPeriod;
use tidegate_counters::usage::line::UsageLine;

/// Moves a new line from the quota periods that ended by `closed_s` (Unix seconds) to the periods that contain
/// `closed_s`, because the statements of the ended periods may be final. A line without units only loses the ended
/// periods.
pub(super) fn leave_closed(line: &mut UsageLine, closed_s: u64) {
    let has_closed = |period: &LimitPeriod| period.end_s <= closed_s;
    let Some(context) = line.context.as_mut().filter(|it| it.limits.iter().any(|terms| has_closed(&terms.period)))
    else {
        return;
    };
    let has_units = line.hours.iter().any(|(_, totals)| totals.counts.units > 0);
    let limits = &mut Arc::make_mut(context).limits;
    limits.retain(|terms| has_units || !has_closed(&terms.period));
    for period in limits.iter_mut().map(|terms| &mut terms.period).filter(|period| has_closed(period)) {
        if let Some(window) = period.window_at(closed_s) {
            *period = LimitPeriod::new(&period.name, window);
        }
    }
}
