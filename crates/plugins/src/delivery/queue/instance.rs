//! The queue of a plugin instance. It survives configuration reloads, unless the queue's own options change.

use std::sync::Arc;

use futures_util::future::{self, BoxFuture};
use tidegate_core::plugin::tools::Tools;

use crate::delivery::queue::driver::{DeliveryQueue, Sink};
use crate::delivery::queue::options::QueueOptions;

/// A queue with the options that it was started with.
pub struct InstanceQueue<T> {
    options: QueueOptions,
    queue: DeliveryQueue<T>,
}

impl<T: Send + Sync + 'static> InstanceQueue<T> {
    /// Returns the queue of the previous instance with the new sink, or starts a new one if the options have changed.
    /// `label` identifies it in log lines. If `sink` is an error, the plugin config cannot be used: entries are dropped
    /// and the error is logged, but requests are served.
    pub fn reuse_or_start(
        previous: Option<&Arc<Self>>,
        tools: &Tools,
        label: &str,
        options: QueueOptions,
        sink: Result<Arc<dyn Sink<T>>, String>,
    ) -> Arc<Self> {
        let sink = sink.unwrap_or_else(|reason| Arc::new(UnusableSink(reason)));
        match previous.filter(|previous| previous.options == options) {
            Some(previous) => {
                previous.queue.set_sink(sink);
                Arc::clone(previous)
            }
            None => {
                let queue = DeliveryQueue::start(&*tools.tasks, label.to_owned(), options.clone(), sink);
                tools.queues.add(queue.counters());
                Arc::new(Self { options, queue })
            }
        }
    }

    /// Adds an entry of `bytes` bytes. Never waits; see [`DeliveryQueue::push`].
    pub fn push(&self, entry: T, bytes: usize) {
        self.queue.push(entry, bytes);
    }
}

/// Rejects all entries, because the plugin's config cannot be used.
struct UnusableSink(String);

impl<T> Sink<T> for UnusableSink {
    fn deliver(&self, _: Arc<[T]>) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(future::ready(Err(self.0.clone())))
    }
}
