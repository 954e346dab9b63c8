//! Gives this process the rights of a credit for a strict limit, if its request is the one that stores the credit.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use tidegate_admin_http::reply;
use tidegate_limits::counter::Counters;
use tidegate_limits::counter::consumption::Meter;
use tidegate_limits::counter::consumption::credits::CreditRecord;
use tidegate_limits::counter::strict::{CreditPermits, StrictSubject};
use tokio::time::{sleep, timeout};

use crate::endpoints::usage::credits;
use crate::endpoints::usage::selection::ConsumptionError;
use crate::handles::AdminHandles;

/// Time within which a write that was not confirmed may still arrive, and the interval at which that is checked.
const ARRIVAL_MAX: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Time for which the response waits for the rights.
const RESPONSE_WAIT: Duration = Duration::from_secs(5);

/// Returns the rights of a credit that is about to be stored.
pub(super) fn prepare(
    counters: &Counters,
    meter: &Meter,
    amount: u64,
    now_ms: u64,
) -> Result<CreditPermits, ConsumptionError> {
    let subject = StrictSubject { hash: meter.subject, family: meter.family };
    let prepare = |period| counters.strict().prepare_credit(subject, (period, meter.limit), amount, now_ms);
    meter.period.and_then(prepare).ok_or_else(|| {
        let text = "nothing was changed: this node cannot open the window of the strict limit now; ask another, or \
                    see 'tidegate cluster status'";
        reply::message(StatusCode::SERVICE_UNAVAILABLE, text).into()
    })
}

/// Adds `rights` as soon as this node has `record`, unless another request has stored its id first. A task does that,
/// because the write may succeed although its client has hung up. The future waits for the task.
pub(super) fn add_once_stored(
    handles: &AdminHandles,
    counters: &Arc<Counters>,
    rights: CreditPermits,
    record: Arc<CreditRecord>,
) -> impl Future<Output = ()> + use<> {
    let cluster = handles.cluster.clone();
    let counters = counters.clone();
    let id = record.credit.id;
    // Only a database orders the writes of two nodes with the same `Idempotency-Key`.
    let asks_peers = handles.ledger.store().name() != "postgres";
    let task = tokio::spawn(async move {
        let arrival = async {
            while counters.credits().record(id).is_none() {
                sleep(CHECK_INTERVAL).await;
            }
            counters.credits().record(id).is_some_and(|stored| stored.note == record.note)
        };
        if timeout(ARRIVAL_MAX, arrival).await != Ok(true) {
            return;
        }
        let others = if asks_peers { credits::at_peers(&*cluster, id).await } else { Vec::new() };
        if others.iter().all(|other| other.rank() >= record.rank()) {
            counters.strict().add_credit(rights).await;
        }
    });
    async move { drop(timeout(RESPONSE_WAIT, task).await) }
}
