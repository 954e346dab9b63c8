//! The parameters of a delivery queue in plugin configs.

use std::time::Duration;

use serde_json::Value;
use tidegate_base::backoff::Backoff;
use tidegate_entity::Doc;
use tidegate_entity::declare::{Check, DescribedCheck, Field, Literal, RecordSchema};

/// The declaration of the member `queue` of a plugin config, with the fields and defaults of Kong 3.9. Plugins refer to
/// it with `Field::record("queue", &RECORD).required()`.
pub static RECORD: RecordSchema = RecordSchema {
    fields: &[
        Field::integer("max_batch_size").default(Literal::Int(1)).checks(&[Check::Between(1, 1_000_000)]),
        Field::number("max_coalescing_delay").default(Literal::Int(1)).checks(&[Check::Between(0, 3_600)]),
        Field::integer("max_entries").default(Literal::Int(10_000)).checks(&[Check::Between(1, 1_000_000)]),
        Field::integer("max_bytes"),
        Field::number("max_retry_time").default(Literal::Int(60)),
        Field::number("initial_retry_delay").default(Literal::Float(0.01)).checks(&[RETRY_DELAY]),
        Field::number("max_retry_delay").default(Literal::Int(60)).checks(&[RETRY_DELAY]),
        Field::integer("concurrency_limit").default(Literal::Int(1)).checks(&[Check::OneOfInt(&[-1, 1])]),
    ],
    shorthands: &[],
    rules: &[],
};

const RETRY_DELAY: Check = Check::Described(&DescribedCheck {
    members: &[("between", Literal::Floats(&[0.001, 1_000_000.0]))],
    check: retry_delay,
});

/// Maximum duration in seconds that a member can set: ten years. The bound keeps the sum of a time and a duration from
/// overflowing.
const SECONDS_MAX: f64 = 10.0 * 365.0 * 86_400.0;

/// Parameters of one queue, with Kong's names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueOptions {
    /// Maximum number of entries in one batch. A batch of this size is sent at once.
    pub max_batch_size: usize,
    /// Maximum time that an incomplete batch waits for further entries.
    pub max_coalescing_delay: Duration,
    /// Maximum number of entries that wait while a batch is being delivered. A further entry evicts the oldest one.
    pub max_entries: usize,
    /// Maximum total size in bytes of the waiting entries. An entry that does not fit evicts the oldest ones. `None`:
    /// the limit follows from the memory of the node.
    pub max_bytes: Option<usize>,
    /// A batch is dropped if an attempt fails later than this after the batch's first attempt. Zero: one attempt.
    pub max_retry_time: Duration,
    /// Pause before the second attempt; doubles with each further attempt.
    pub initial_retry_delay: Duration,
    /// Maximum pause between two attempts.
    pub max_retry_delay: Duration,
    /// Whether each entry is a batch of its own that is sent at once, in parallel with others (`concurrency_limit` -1).
    /// Kong does not limit the number of parallel deliveries; here it is limited to `max_entries`, and further entries
    /// are dropped.
    pub unlimited: bool,
}

impl Default for QueueOptions {
    fn default() -> Self {
        Self {
            max_batch_size: 1,
            max_coalescing_delay: Duration::from_secs(1),
            max_entries: 10_000,
            max_bytes: None,
            max_retry_time: Duration::from_secs(60),
            initial_retry_delay: Duration::from_millis(10),
            max_retry_delay: Duration::from_secs(60),
            unlimited: false,
        }
    }
}

impl QueueOptions {
    /// Reads the parameters from a validated plugin config. Absent and null members have Kong's defaults. As in Kong,
    /// the deprecated members `queue_size`, `batch_span_count`, `flush_timeout` and `batch_flush_delay` take precedence
    /// if they differ from their own defaults.
    pub fn from_plugin_config(config: &Doc) -> Self {
        let mut options = config.get("queue").and_then(Value::as_object).map_or_else(Self::default, Self::from_record);
        for (name, default) in [("queue_size", 1), ("batch_span_count", 200)] {
            let set = count(config, name).filter(|size| *size != default);
            options.max_batch_size = set.map_or(options.max_batch_size, |size| size.max(1));
        }
        for (name, default) in [("flush_timeout", 2), ("batch_flush_delay", 3)] {
            let set = seconds(config, name).filter(|delay| *delay != Duration::from_secs(default));
            options.max_coalescing_delay = set.unwrap_or(options.max_coalescing_delay);
        }
        options
    }

    fn from_record(queue: &Doc) -> Self {
        let default = Self::default();
        Self {
            max_batch_size: count(queue, "max_batch_size").unwrap_or(default.max_batch_size).max(1),
            max_coalescing_delay: seconds(queue, "max_coalescing_delay").unwrap_or(default.max_coalescing_delay),
            max_entries: count(queue, "max_entries").unwrap_or(default.max_entries).max(1),
            max_bytes: count(queue, "max_bytes"),
            max_retry_time: seconds(queue, "max_retry_time").unwrap_or(default.max_retry_time),
            initial_retry_delay: seconds(queue, "initial_retry_delay").unwrap_or(default.initial_retry_delay),
            max_retry_delay: seconds(queue, "max_retry_delay").unwrap_or(default.max_retry_delay),
            unlimited: queue.get("concurrency_limit").and_then(Value::as_i64) == Some(-1),
        }
    }

    /// Returns the pause before the next attempt, after this number of failed attempts.
    pub fn retry_delay(&self, attempts: u32) -> Duration {
        let backoff = Backoff { first: self.initial_retry_delay, longest: self.max_retry_delay };
        backoff.pause(attempts.saturating_sub(1))
    }
}

/// Returns the member `name` as a whole number; negative numbers become 0.
fn count(doc: &Doc, name: &str) -> Option<usize> {
    let number = doc.get(name)?.as_f64()?;
    // The cast saturates: a number beyond `usize::MAX` becomes `usize::MAX`, a negative one 0.
    Some(number as usize)
}

/// Returns the member `name`, which is in seconds, as a duration of at most `SECONDS_MAX`. Negative numbers become 0.
fn seconds(doc: &Doc, name: &str) -> Option<Duration> {
    let number = doc.get(name)?.as_f64()?.clamp(0.0, SECONDS_MAX);
    Duration::try_from_secs_f64(number).ok()
}

/// Checks the range of a retry delay in seconds, with Kong's error message.
fn retry_delay(value: &Value) -> Result<(), String> {
    let within = value.as_f64().is_none_or(|number| (0.001..=1_000_000.0).contains(&number));
    if within { Ok(()) } else { Err("value should be between 0.001 and 1000000".to_owned()) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tidegate_entity::Kind;
    use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
    use tidegate_entity::write::{Intent, prepare_standalone};

    use super::*;

    fn options(config: Value) -> QueueOptions {
        QueueOptions::from_plugin_config(config.as_object().unwrap())
    }

    #[test]
    fn absent_and_null_members_have_the_defaults_of_kong() {
        assert_eq!(options(json!({})), QueueOptions::default());
        assert_eq!(options(json!({"queue": null})), QueueOptions::default());
        assert_eq!(options(json!({"queue": {"max_batch_size": null, "max_bytes": null}})), QueueOptions::default());
    }

    #[test]
    fn every_member_is_read() {
        let queue = json!({
            "max_batch_size": 7, "max_coalescing_delay": 0.5, "max_entries": 9, "max_bytes": 100, "max_retry_time": -1,
            "initial_retry_delay": 0.2, "max_retry_delay": 1e300, "concurrency_limit": -1
        });
        let expected = QueueOptions {
            max_batch_size: 7,
            max_coalescing_delay: Duration::from_millis(500),
            max_entries: 9,
            max_bytes: Some(100),
            max_retry_time: Duration::ZERO,
            initial_retry_delay: Duration::from_millis(200),
            max_retry_delay: Duration::from_secs(315_360_000),
            unlimited: true,
        };
        assert_eq!(options(json!({ "queue": queue })), expected);
    }

    #[test]
    fn deprecated_members_take_precedence_if_they_differ_from_their_defaults() {
        let check = |config: Value, size: usize, delay_ms: u64| {
            let read = options(config.clone());
            assert_eq!(
                (read.max_batch_size, read.max_coalescing_delay.as_millis()),
                (size, delay_ms.into()),
                "{config}"
            );
        };
        let queue = json!({"max_batch_size": 5, "max_coalescing_delay": 4});
        check(json!({"queue": queue, "queue_size": 1, "flush_timeout": 2}), 5, 4_000);
        check(json!({"queue": queue, "queue_size": 8, "flush_timeout": 0.5}), 8, 500);
        check(json!({"queue": queue, "batch_span_count": 200, "batch_flush_delay": 3}), 5, 4_000);
        check(json!({"queue": queue, "batch_span_count": 50, "batch_flush_delay": 1}), 50, 1_000);
    }

    #[test]
    fn retry_delays_double_up_to_the_maximum() {
        let options = QueueOptions { max_retry_delay: Duration::from_millis(50), ..QueueOptions::default() };
        let pauses = [1, 2, 3, 4, 33, u32::MAX].map(|attempts| options.retry_delay(attempts).as_millis());
        assert_eq!(pauses, [10, 20, 40, 50, 50, 50]);
    }

    static PLUGIN: PluginDeclaration = PluginDeclaration {
        name: "probe",
        priority: 1,
        config: RecordSchema { fields: &[Field::record("queue", &RECORD).required()], shorthands: &[], rules: &[] },
        rules: &[],
        scopes: PluginDeclaration::ANY_SCOPE,
        protocols: &["grpc", "grpcs", "http", "https"],
        ..PluginDeclaration::EMPTY
    };

    /// Validates a plugin with this queue. Returns the member `config.queue`, or its errors.
    fn checked(queue: Value) -> Result<Value, Value> {
        let input = json!({"name": "probe", "config": {"queue": queue}}).as_object().unwrap().clone();
        let plugins = Plugins::new([&PLUGIN]);
        match prepare_standalone(Kind::PLUGINS, input, Intent::Insert, &plugins, 1) {
            Ok(checked) => Ok(checked.doc()["config"]["queue"].clone()),
            Err(rejection) => Err(rejection.body()["fields"]["config"]["queue"].clone()),
        }
    }

    #[test]
    fn absent_members_are_stored_with_their_defaults() {
        let expected = json!({
            "max_batch_size": 1, "max_coalescing_delay": 1, "max_entries": 10_000, "max_bytes": null,
            "max_retry_time": 60, "initial_retry_delay": 0.01, "max_retry_delay": 60, "concurrency_limit": 1
        });
        assert_eq!(checked(json!({})), Ok(expected));
        assert_eq!(checked(json!({})).map(|queue| options(json!({ "queue": queue }))), Ok(QueueOptions::default()));
    }

    #[test]
    fn values_outside_of_their_ranges_are_refused() {
        let between = |low: &str, high: &str| format!("value should be between {low} and {high}");
        let wrong = json!({
            "max_batch_size": 0, "max_coalescing_delay": 4000, "max_entries": -1, "initial_retry_delay": 0,
            "max_retry_delay": 1e7, "concurrency_limit": 2
        });
        let expected = json!({
            "max_batch_size": between("1", "1000000"), "max_coalescing_delay": between("0", "3600"),
            "max_entries": between("1", "1000000"), "initial_retry_delay": between("0.001", "1000000"),
            "max_retry_delay": between("0.001", "1000000"), "concurrency_limit": "expected one of: -1, 1"
        });
        assert_eq!(checked(wrong), Err(expected));
    }

    #[test]
    fn retry_delays_outside_of_the_range_are_refused() {
        assert!(retry_delay(&json!(0.001)).is_ok());
        assert_eq!(retry_delay(&json!(0)), Err("value should be between 0.001 and 1000000".to_owned()));
        assert!(retry_delay(&json!(1_000_001)).is_err());
    }
}
