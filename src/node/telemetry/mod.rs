//! The error log: `tracing` events with Kong's level names, and a level that can be changed at runtime.
//!
//! A separate thread writes the lines (`error_log`), so a blocked terminal never blocks a request. Kong has eight
//! levels and `tracing` five, so some show the same events: `notice` is the same as `info`, and `crit`, `alert` and
//! `emerg` are the same as `error`.

mod error_log;
mod feed_layer;
mod kong_line;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tidegate_admin::LogLevel;
use tidegate_base::lock::Lock;
use tidegate_core::plugin::tools::log_feed::LogFeed;
use tokio::runtime::Handle;
use tracing::level_filters::LevelFilter;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry, reload};

use crate::node::telemetry::error_log::ErrorLog;
use crate::node::telemetry::feed_layer::FeedLayer;
use crate::node::telemetry::kong_line::KongLineFormat;
use crate::settings::general::LogSettings;

/// The libraries that warn of single invalid frames or packets, of which any client can send a flood.
const PROTOCOL_LIBRARIES: [&str; 2] = ["h2", "quinn_proto"];

/// Handles to the error log for the rest of the node.
#[derive(Clone)]
pub struct Telemetry {
    log: ErrorLog,
    pub level: ErrorLogLevel,
    /// Passes the lines of the log to plugins.
    pub feed: Arc<LogFeed>,
}

/// The current log level, and the configured one that it is reset to.
#[derive(Clone)]
pub struct ErrorLogLevel {
    filter: reload::Handle<Targets, Registry>,
    configured: String,
    current: Arc<Mutex<CurrentLevel>>,
    runtime: Handle,
}

struct CurrentLevel {
    level: String,
    /// Number of changes. A timer resets the level only if there was no later change.
    change: u64,
    /// The time of the next reset, if an operator has set the level.
    until: Option<Instant>,
}

/// Installs the error log of this process. `runtime` runs the timers that reset the log level.
pub fn install(logs: &LogSettings, runtime: Handle) -> Result<Telemetry, String> {
    let log = ErrorLog::open(logs.error.clone()).map_err(|error| error.to_string())?;
    let (filter, handle) = reload::Layer::new(targets(&logs.level));
    let lines = tracing_subscriber::fmt::layer().with_writer(log.clone()).with_ansi(false);
    let lines = if logs.json { lines.json().boxed() } else { lines.event_format(KongLineFormat).boxed() };
    let feed = Arc::<LogFeed>::default();
    tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .with(FeedLayer(feed.clone()))
        .try_init()
        .map_err(|error| format!("cannot install the error log: {error}"))?;
    log_panics();
    let current = Arc::new(Mutex::new(CurrentLevel { level: logs.level.clone(), change: 0, until: None }));
    Ok(Telemetry {
        log,
        feed,
        level: ErrorLogLevel { filter: handle, configured: logs.level.clone(), current, runtime },
    })
}

/// Logs to stderr for the duration of a command: warnings, with `--v` also info, with `--vv` also debug events.
pub fn install_for_command(verbosity: u8) {
    let level = ["warn", "info", "debug"][usize::from(verbosity.min(2))];
    let lines =
        tracing_subscriber::fmt::layer().with_writer(std::io::stderr).with_ansi(false).event_format(KongLineFormat);
    // This fails only if another subscriber is already installed, which a command never does.
    let _ = tracing_subscriber::registry().with(targets(level)).with(lines).with(WarningWatch).try_init();
}

/// Whether the command has logged a warning or an error.
pub(crate) fn has_command_warned() -> bool {
    HAS_WARNED.load(Ordering::Relaxed)
}

static HAS_WARNED: AtomicBool = AtomicBool::new(false);

struct WarningWatch;

impl<S: Subscriber> Layer<S> for WarningWatch {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        HAS_WARNED.fetch_or(*event.metadata().level() <= Level::WARN, Ordering::Relaxed);
    }
}

impl Telemetry {
    /// Reopens the log file, after log rotation.
    pub fn reopen(&self) {
        self.log.reopen();
    }

    /// Writes all queued lines, for at most `limit`. Blocks the calling thread.
    pub fn flush(&self, limit: Duration) {
        self.log.flush(limit);
    }
}

impl ErrorLogLevel {
    /// Returns the level that an operator has set, with the time that it still lasts.
    pub(in crate::node) fn temporary(&self) -> Option<(String, Duration)> {
        let current = self.current.locked();
        Some((current.level.clone(), current.until?.checked_duration_since(Instant::now())?))
    }

    /// Changes the level and returns the number of the change. If that fails, returns the number of the previous
    /// change.
    fn change_to(&self, level: &str) -> u64 {
        let mut current = self.current.locked();
        if let Err(error) = self.filter.reload(targets(level)) {
            tracing::error!(%error, "cannot change the log level");
            return current.change;
        }
        level.clone_into(&mut current.level);
        current.change += 1;
        current.change
    }

    /// Whether the level was not changed after the change with this number.
    fn is_latest(&self, change: u64) -> bool {
        self.current.locked().change == change
    }
}

impl LogLevel for ErrorLogLevel {
    fn current(&self) -> String {
        self.current.locked().level.clone()
    }

    fn set(&self, level: &str, hold: Duration) {
        let change = self.change_to(level);
        self.current.locked().until = Instant::now().checked_add(hold);
        let this = self.clone();
        self.runtime.spawn(async move {
            tokio::time::sleep(hold).await;
            if this.is_latest(change) {
                this.change_to(&this.configured);
            }
        });
    }
}

/// Returns the filter for one of Kong's log levels. Libraries log less than tidegate. At level `debug`, their events
/// from `info` on are logged; at `error`, `crit`, `alert` and `emerg` only errors; at all other levels warnings and
/// errors. The warnings of `PROTOCOL_LIBRARIES` are logged only at level `debug`.
fn targets(level: &str) -> Targets {
    let (tidegate_level, library_level) = match level {
        "debug" => (LevelFilter::DEBUG, LevelFilter::INFO),
        "warn" => (LevelFilter::WARN, LevelFilter::WARN),
        "error" | "crit" | "alert" | "emerg" => (LevelFilter::ERROR, LevelFilter::ERROR),
        _ => (LevelFilter::INFO, LevelFilter::WARN),
    };
    let protocol_level = if level == "debug" { library_level } else { LevelFilter::ERROR };
    let targets = Targets::new().with_default(library_level).with_target("tidegate", tidegate_level);
    targets.with_targets(PROTOCOL_LIBRARIES.map(|library| (library, protocol_level)))
}

/// Logs panics. A panic ends only its task, so it would otherwise go unnoticed.
fn log_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        let what = panic.payload_as_str().unwrap_or("no message");
        tracing::error!(thread = thread.name().unwrap_or("unnamed"), place, "panic: {what}");
    }));
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    fn check(level: &str, shown: &[(&str, Level)], hidden: &[(&str, Level)]) {
        let targets = targets(level);
        for (target, level) in shown {
            assert!(targets.would_enable(target, level), "{target} {level}");
        }
        for (target, level) in hidden {
            assert!(!targets.would_enable(target, level), "{target} {level}");
        }
    }

    #[test]
    fn libraries_log_less_than_tidegate() {
        check("notice", &[("tidegate::node", Level::INFO), ("hyper", Level::WARN)], &[("hyper", Level::INFO)]);
        check("debug", &[("tidegate::node", Level::DEBUG)], &[("hyper", Level::DEBUG)]);
        check("notice", &[("h2::proto", Level::ERROR)], &[("h2::proto", Level::WARN), ("quinn_proto", Level::WARN)]);
        check("debug", &[("h2::proto", Level::WARN)], &[]);
        check("crit", &[("tidegate", Level::ERROR)], &[("tidegate", Level::WARN)]);
    }
}
