//! The implementation that all plugins share that send log entries to a server or a file: `http-log`, `file-log`,
//! `tcp-log`, `udp-log`, `loggly`, `syslog`, `statsd` and `datadog`. They differ only in their `Sink`, which delivers
//! the entries.
//!
//! When an exchange has ended, its entry is pushed to the queue of the plugin instance. The background task of the
//! queue serializes the entries, so the worker threads do no formatting. The queue survives configuration reloads.
//!
//! Departures from Kong: `http-log` instances with equal targets do not share a queue. `tcp-log`, `udp-log`, `loggly`
//! and `syslog` use a queue as well, so that a slow server cannot occupy more than one connection per instance.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::{BuildContext, Exchange, Phases, Plugin, PluginState};

use crate::delivery::custom_fields::CustomFields;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::instance::InstanceQueue;
use crate::delivery::queue::options::QueueOptions;

/// The entries that are delivered together.
pub type LogBatch = Arc<[Arc<LogEntry>]>;

/// Maximum number of entries in one delivery of a plugin whose config has no `queue`.
const BATCH_LEN_MAX: usize = 200;
/// The default time limit and keep-alive time of Kong's sockets.
const SOCKET_DEFAULT: Duration = Duration::from_secs(60);

/// An instance that pushes log entries to a queue.
pub struct LogPlugin {
    /// Changes that the option `custom_fields_by_lua` makes to the log document.
    fields: CustomFields,
    queue: Arc<InstanceQueue<Arc<LogEntry>>>,
}

impl LogPlugin {
    /// Builds an instance of the plugin `name`. An error in `sink` means that the plugin config cannot be used:
    /// entries are then dropped, and the error is logged.
    pub fn new(
        name: &str,
        build: &BuildContext<'_>,
        options: QueueOptions,
        sink: Result<Arc<dyn Sink<Arc<LogEntry>>>, String>,
    ) -> Self {
        let label = format!("{name} plugin {}", build.id);
        let fields = CustomFields::new(build, &label);
        let previous = build.previous_state();
        let queue = InstanceQueue::reuse_or_start(previous.as_ref(), build.tools, &label, options, sink);
        Self { fields, queue }
    }
}

impl Plugin for LogPlugin {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { skips_access: true, log: true, ..Phases::default() }
    }

    fn reads_response_variables(&self) -> bool {
        !self.fields.is_empty()
    }

    fn log(&self, exchange: &mut Exchange<'_>, entry: &mut Arc<LogEntry>) {
        self.fields.apply(exchange, entry);
        self.queue.push(entry.clone(), entry.memory_bytes());
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.queue.clone())
    }
}

/// Returns the queue's options for plugins whose config has no `queue`. Entries are sent without delay. As in Kong,
/// entries that cannot be sent are dropped. Entries that arrive during a delivery form the next batch.
pub fn without_retries() -> QueueOptions {
    QueueOptions {
        max_batch_size: BATCH_LEN_MAX,
        max_coalescing_delay: Duration::ZERO,
        max_retry_time: Duration::ZERO,
        ..QueueOptions::default()
    }
}

/// Deserializes a number of milliseconds. Null becomes 60 s, the default of Kong's HTTP and TCP clients. Negative
/// numbers become 0.
pub fn milliseconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let number = Option::<f64>::deserialize(deserializer)?;
    Ok(number.map_or(SOCKET_DEFAULT, |number| Duration::from_millis(number as u64)))
}

/// Deserializes a time limit in milliseconds. As in Kong, 0 selects the default of its sockets, and so do null and
/// negative numbers.
pub(crate) fn timeout_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    milliseconds(deserializer).map(|limit| if limit.is_zero() { SOCKET_DEFAULT } else { limit })
}

/// Deserializes the time in milliseconds for which an idle connection stays open. As in Kong, 0 means no limit. With a
/// negative number, each connection is closed after its call.
pub(crate) fn keepalive_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    Ok(match Option::<f64>::deserialize(deserializer)? {
        None => SOCKET_DEFAULT,
        Some(number) if (0.0..1.0).contains(&number) => Duration::MAX,
        Some(number) => Duration::from_millis(number as u64),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn zero_is_the_default_timeout_and_an_unlimited_keepalive() {
        let check = |value: Value, timeout: Duration, keepalive: Duration| {
            assert_eq!((timeout_ms(&value).unwrap(), keepalive_ms(&value).unwrap()), (timeout, keepalive), "{value}");
        };
        check(json!(5), Duration::from_millis(5), Duration::from_millis(5));
        check(json!(0), SOCKET_DEFAULT, Duration::MAX);
        check(json!(0.5), SOCKET_DEFAULT, Duration::MAX);
        check(json!(-1), SOCKET_DEFAULT, Duration::ZERO);
        check(Value::Null, SOCKET_DEFAULT, SOCKET_DEFAULT);
    }
}
