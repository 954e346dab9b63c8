//! `/debug/node/log-level`: shows the log level of this node, and changes it for a time.

use std::time::Duration;

use http::StatusCode;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::time;

use crate::handles::AdminHandles;

/// The log levels of Kong, from the most to the least detailed.
const LOG_LEVELS: [&str; 8] = ["debug", "info", "notice", "warn", "error", "crit", "alert", "emerg"];

/// Default time in seconds after which a changed log level is reset, as in Kong.
const LOG_LEVEL_HOLD_S: f64 = 60.0;

/// Maximum time in seconds for which a changed log level is kept: one year. Longer times would overflow the timer.
const LOG_LEVEL_HOLD_MAX_S: f64 = 31_536_000.0;

pub(super) fn show(handles: &AdminHandles) -> Reply {
    reply::message(StatusCode::OK, &format!("log level: {}", handles.log_level.current()))
}

pub(super) fn set(handles: &AdminHandles, level: &str, query: &QueryArguments) -> Reply {
    if !handles.ledger.store().writable() {
        let text = "cannot change log level when not using a database";
        return reply::message(StatusCode::METHOD_NOT_ALLOWED, text);
    }
    if !LOG_LEVELS.contains(&level) {
        return reply::bad_request(&format!("unknown log level: {level}"));
    }
    let seconds = |text: &str| text.parse().ok().or_else(|| Some(time::duration(text)?.as_secs_f64()));
    let hold_s = query.first("timeout").map_or(Some(LOG_LEVEL_HOLD_S), seconds);
    let Some(hold_s) = hold_s.filter(|hold_s| *hold_s >= 0.0) else {
        return reply::bad_request("timeout must be greater than or equal to 0");
    };
    if handles.log_level.current() == level {
        return reply::message(StatusCode::OK, &format!("log level is already {level}"));
    }
    handles.log_level.set(level, Duration::from_secs_f64(hold_s.min(LOG_LEVEL_HOLD_MAX_S)));
    reply::message(StatusCode::OK, "log level changed")
}
