//! What plugins with `guarantee: strict` share: their fields, and the wait for a right.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use tidegate_core::entity::declare::{Check, Field};
use tidegate_core::plugin::{Exchange, Step};
use tidegate_limits::counter::strict::{RightWait, StrictSubject};
use tidegate_limits::counter::{AnyPeriod, Counters, Limit, Verdict};
use uuid::Uuid;

use crate::steps::wait_then;

pub(crate) const GUARANTEE_FIELD: Field =
    Field::string("guarantee").tidegate_only().checks(&[Check::OneOf(&["forecast", "strict"])]);

/// The field of the config with the longest wait for a right.
pub(crate) const WAIT_FIELD: Field =
    Field::integer("strict_wait_ms").tidegate_only().checks(&[Check::Between(0, 10_000)]);

/// Longest wait if the field is null: two round trips between the most distant regions, with a margin.
const WAIT_DEFAULT: Duration = Duration::from_secs(1);

/// Returns the longest wait for the value of `WAIT_FIELD`.
pub(crate) fn wait_of(wait_ms: Option<u64>) -> Duration {
    wait_ms.map_or(WAIT_DEFAULT, Duration::from_millis)
}

/// Decides a request, unless it may wait and lacks a right that it may get soon, or it has to wait for the disk.
pub(crate) fn decide<P: Copy + Into<AnyPeriod>>(
    exchange: &Exchange<'_>,
    subject: StrictSubject,
    limits: &[Limit<P>],
    timeout: Duration,
) -> Result<Verdict, Box<RightWait>> {
    exchange.counters.strict().attempt(subject, limits, !timeout.is_zero(), exchange.now_ms)
}

/// Returns a step that waits for the verdict, at most for `timeout` and the disk, and continues with `then`.
pub(crate) fn wait_for_right(
    counters: Arc<Counters>,
    wait: Box<RightWait>,
    timeout: Duration,
    then: impl FnOnce(&mut Exchange<'_>, &Verdict) -> Step + 'static,
) -> Step {
    let verdict = async move { counters.strict().wait(wait, timeout).await };
    wait_then(verdict, move |exchange, verdict| then(exchange, &verdict))
}

/// Returns the id that stands for a namespace in the subjects of its counters. Without a name, that is the id of the
/// plugin entity.
pub(crate) fn namespace_id(name: Option<&str>, plugin: Uuid) -> Uuid {
    let hash = name.map(|name| digest(&SHA256, name.as_bytes()));
    hash.and_then(|hash| hash.as_ref().first_chunk().copied()).map_or(plugin, Uuid::from_bytes)
}
