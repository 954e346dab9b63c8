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

use tidegate_core::plugin::entry::LogEntry;
use tidegate_core::plugin::{BuildContext, Exchange, Phases, Plugin, PluginState};

use crate::delivery::custom_fields::CustomFields;
use crate::delivery::queue::driver::Sink;
use crate::delivery::queue::instance::InstanceQueue;
use crate::delivery::queue::options::QueueOptions;

#[doc(hidden)]
pub use tidegate_plugin_kit::decode::durations::milliseconds;

/// The entries that are delivered together.
pub type LogBatch = Arc<[Arc<LogEntry>]>;

/// Maximum number of entries in one delivery of a plugin whose config has no `queue`.
const BATCH_LEN_MAX: usize = 200;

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
