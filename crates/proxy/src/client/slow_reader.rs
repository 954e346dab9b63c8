//! Notices that a client reads a response slowly, and then frees the service by letting the body run ahead.

use std::task::Context;
use std::time::Duration;

use tokio::time::Instant;

use crate::exchange::handover::AccelBuffering;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::io::deadline::Deadline;
use crate::upstream::body_source::BodySource;

/// A client is slow if it blocks the transfer at both ends of this time, and takes less than `FAST_BYTES` in between.
const TRIAL_TIME: Duration = Duration::from_millis(100);
/// Number of bytes that make 20 MB/s.
const FAST_BYTES: u64 = 2_000_000;

/// Watches the transfer of one body. Allocates only when the client first takes no data.
#[derive(Default)]
pub(super) struct SlowReaderWatch(Option<Box<ReadingTrial>>);

#[derive(Default)]
struct ReadingTrial {
    /// Number of bytes that the client had taken at the start of the trial; `None` between trials.
    start_bytes: Option<u64>,
    end: Deadline,
    /// Whether the response may be buffered; `None` until the client has been slow.
    is_buffered: Option<bool>,
}

impl SlowReaderWatch {
    /// Call it whenever the transfer is pending because the client takes no data.
    #[cold]
    pub(super) fn client_blocks<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        record: &ExchangeRecord,
        body: &mut ResponseBody,
        client: &mut B,
    ) {
        if body.holds_up_service() && !record.facts.is_grpc {
            let trial = self.0.get_or_insert_default();
            let spool = &record.facts.connection.worker.spool;
            if trial.is_buffered != Some(false)
                && trial.finds_slow_client(cx, record.response_body_bytes())
                && *trial.is_buffered.get_or_insert_with(|| is_buffered(record))
                && !spool.has_just_refused()
            {
                body.spool(spool);
            }
        }
        body.run_ahead(cx, client);
    }
}

impl ReadingTrial {
    /// Starts a trial unless one is running. Returns true if one has ended in which the client was slow.
    fn finds_slow_client(&mut self, cx: &mut Context<'_>, taken_bytes: u64) -> bool {
        if self.start_bytes.is_none_or(|start| taken_bytes - start >= FAST_BYTES) {
            self.start_bytes = Some(taken_bytes);
            self.end.set(Instant::now() + TRIAL_TIME);
        }
        self.start_bytes.take_if(|_| self.end.poll(cx).is_ready()).is_some()
    }
}

/// Whether the service's `X-Accel-Buffering`, or else the route's `response_buffering`, allows buffering.
fn is_buffered(record: &ExchangeRecord) -> bool {
    const FIELD: &str = "response_buffering";
    let Some(plan) = record.plugins.plan() else { return false };
    if plan.service.as_ref().is_some_and(|service| service.grpc) {
        return false;
    }
    match record.plugins.take() {
        Some(AccelBuffering(is_on)) => is_on,
        // Read from the entity, because a further field of `RoutePlan` would break programs that construct one.
        None => plan.entity.members(&[FIELD]).get(FIELD).and_then(|value| value.as_bool()).unwrap_or(true),
    }
}
