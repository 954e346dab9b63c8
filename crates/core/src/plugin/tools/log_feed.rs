//! The lines of this node's error log, for plugins that send them elsewhere.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use arc_swap::ArcSwap;

/// A line of the error log.
#[derive(Clone, Debug)]
pub struct LogLine {
    pub time: SystemTime,
    /// Kong's name of the level, such as `notice`.
    pub level: &'static str,
    pub message: String,
    /// Names and values of the other data in the line, such as `request_id`.
    pub fields: Vec<(&'static str, String)>,
}

/// Receives lines. Must not block and must not log.
pub trait LogReceiver: Send + Sync {
    fn receive(&self, line: &LogLine);
}

/// Passes the lines of the error log to receivers. Without a receiver, it costs one read of a pointer per line.
#[derive(Default)]
pub struct LogFeed(ArcSwap<Vec<Weak<dyn LogReceiver>>>);

impl LogFeed {
    /// Adds a receiver, which gets lines until it is dropped.
    pub fn subscribe(&self, receiver: &Arc<impl LogReceiver + 'static>) {
        let new: Weak<dyn LogReceiver> = Arc::downgrade(receiver) as _;
        self.0.rcu(|receivers| {
            let living = receivers.iter().filter(|receiver| receiver.strong_count() > 0);
            living.chain([&new]).cloned().collect::<Vec<_>>()
        });
    }

    /// Passes a line to all receivers. `line` is called only if there is one.
    pub fn publish(&self, line: impl FnOnce() -> LogLine) {
        let receivers = self.0.load();
        let mut living = receivers.iter().filter_map(Weak::upgrade).peekable();
        if living.peek().is_some() {
            let line = line();
            living.for_each(|receiver| receiver.receive(&line));
        }
    }
}

impl fmt::Debug for LogFeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogFeed").field("receivers", &self.0.load().len()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Default)]
    struct Collector(Mutex<Vec<String>>);

    impl LogReceiver for Collector {
        fn receive(&self, line: &LogLine) {
            self.0.lock().unwrap().push(line.message.clone());
        }
    }

    fn line(message: &str) -> LogLine {
        LogLine { time: SystemTime::UNIX_EPOCH, level: "notice", message: message.to_owned(), fields: Vec::new() }
    }

    #[test]
    fn receivers_get_lines_until_they_are_dropped() {
        let feed = LogFeed::default();
        feed.publish(|| unreachable!("nobody receives the line"));
        let (first, second) = (Arc::new(Collector::default()), Arc::new(Collector::default()));
        feed.subscribe(&first);
        feed.subscribe(&second);
        feed.publish(|| line("one"));
        drop(first);
        feed.publish(|| line("two"));
        assert_eq!(*second.0.lock().unwrap(), ["one", "two"]);
        drop(second);
        feed.publish(|| unreachable!("nobody receives the line"));
    }
}
