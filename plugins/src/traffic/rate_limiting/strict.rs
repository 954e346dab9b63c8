//! What plugins with `guarantee: strict` share: the wait for a right, and the periods of their limits.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tidegate_core::counter::strict::RightWait;
use tidegate_core::counter::{AnyPeriod, Counters, Period, Verdict};
use tidegate_core::entity::Entity;
use tidegate_core::entity::declare::{Check, Field};
use tidegate_core::plugin::{Exchange, Resume, Step};

/// The field of the config with the longest wait for a right.
pub(crate) const WAIT_FIELD: Field =
    Field::integer("strict_wait_ms").tidegate_only().checks(&[Check::Between(0, 10_000)]);

/// Longest wait if the field is null: two round trips between the most distant regions, with a margin.
const WAIT_DEFAULT: Duration = Duration::from_secs(1);

/// Returns the longest wait for the value of `WAIT_FIELD`.
pub(crate) fn wait_of(wait_ms: Option<u64>) -> Duration {
    wait_ms.map_or(WAIT_DEFAULT, Duration::from_millis)
}

/// Returns a step that waits for the verdict, at most for `timeout`, and continues with `then`.
pub(crate) fn wait_for_right(
    counters: Arc<Counters>,
    wait: Box<RightWait>,
    timeout: Duration,
    then: impl FnOnce(&mut Exchange<'_>, &Verdict) -> Step + 'static,
) -> Step {
    Step::Wait(Box::pin(async move {
        let verdict = counters.strict().wait(wait, timeout).await;
        let resume: Resume = Box::new(move |exchange| then(exchange, &verdict));
        resume
    }))
}

/// Returns the periods of the strict limits of a plugin entity, even if the instance is disabled.
pub(crate) fn periods(plugin: &Entity) -> Vec<AnyPeriod> {
    let doc = Some(plugin).filter(|plugin| plugin.contains("strict")).map(Entity::doc).unwrap_or_default();
    let Some(config) = doc.get("config").filter(|config| config["guarantee"] == "strict") else { return Vec::new() };
    let calendar = Period::ALL.into_iter().filter(|period| config[period.name()].is_number()).map(AnyPeriod::from);
    let sizes = config["window_size"].as_array().into_iter().flatten().filter_map(Value::as_f64);
    calendar.chain(sizes.filter_map(|size_s| AnyPeriod::fixed(size_s as u64))).collect()
}
