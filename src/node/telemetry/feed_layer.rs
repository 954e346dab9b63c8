//! Passes the lines of the error log to plugins.

use std::fmt::{self, Write};
use std::sync::Arc;
use std::time::SystemTime;

use tidegate_core::plugin::tools::log_feed::{LogFeed, LogLine};
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use crate::node::telemetry::kong_line::level_name;

/// The module whose lines are not passed on. Each failure to export a line would otherwise create another one.
const EXCLUDED: &str = "tidegate_plugins::delivery::queue";

/// Passes each event to the receivers of a feed.
pub struct FeedLayer(pub Arc<LogFeed>);

impl<S: Subscriber> Layer<S> for FeedLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if event.metadata().target().starts_with(EXCLUDED) {
            return;
        }
        self.0.publish(|| {
            let mut fields = FieldCollector::default();
            event.record(&mut fields);
            let level = level_name(*event.metadata().level());
            LogLine { time: SystemTime::now(), level, message: fields.message, fields: fields.others }
        });
    }
}

#[derive(Default)]
struct FieldCollector {
    message: String,
    others: Vec<(&'static str, String)>,
}

impl FieldCollector {
    fn add(&mut self, field: &Field, value: String) {
        if field.name() == "message" { self.message = value } else { self.others.push((field.name(), value)) }
    }
}

impl Visit for FieldCollector {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let mut text = String::new();
        // Writing to a `String` fails only if the value cannot be formatted.
        let _ = write!(text, "{value:?}");
        self.add(field, text);
    }
}
