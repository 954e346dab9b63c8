//! Ends the tunnels and endless responses that have met the changes of a rollout, after its abort. Their clients then
//! connect again, and get the old configuration.

use std::future::pending;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::LocalBoxFuture;

use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_body::ResponseBody;
use crate::exchange::routing::route_query;
use crate::hint::rarely;

/// Time in which a response of unknown length can still end by itself, as most do.
const GRACE: Duration = Duration::from_secs(2);
const REASON: &str = "the exchange began with the changes of a rollout, which was aborted";

/// Watches for the abort during the transfer of one body. Allocates only during a rollout, when the transfer has to wait.
#[derive(Default)]
pub(super) struct BodyRecall(Option<LocalBoxFuture<'static, ()>>);

impl BodyRecall {
    /// Ready when the transfer has to end. Call it whenever the transfer is pending.
    #[inline(always)]
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, record: &ExchangeRecord, body: &ResponseBody) -> Poll<()> {
        let may_be_recalled = rarely(record.plugins.snapshot().is_in_trial()) && body.remaining().is_none();
        if may_be_recalled { self.poll_abort(cx, record) } else { Poll::Pending }
    }

    #[cold]
    fn poll_abort(&mut self, cx: &mut Context<'_>, record: &ExchangeRecord) -> Poll<()> {
        let end = self.0.get_or_insert_with(|| Box::pin(after_abort(record, GRACE)));
        ready!(end.as_mut().poll(cx));
        record.cause.breaks_off(&REASON);
        Poll::Ready(())
    }
}

/// Waits until a tunnel has to end.
pub(super) async fn of_tunnel(record: &ExchangeRecord) {
    if !record.plugins.snapshot().is_in_trial() {
        return pending().await;
    }
    after_abort(record, Duration::ZERO).await;
    record.cause.breaks_off(&REASON);
}

/// Returns a future that ends `delay` after the abort, and never for an exchange that has met no change.
fn after_abort(record: &ExchangeRecord, delay: Duration) -> impl Future<Output = ()> + use<> {
    let state = record.plugins.state();
    let credential = state.credential.map(|credential| credential.id);
    let recall = record.plugins.snapshot().recall_of(&route_query(record), state.consumer, credential);
    async move {
        let Some(mut recall) = recall else { return pending().await };
        // The channel stays open, because the exchange keeps its snapshot.
        let _ = recall.wait_for(|is_recalled| *is_recalled).await;
        tokio::time::sleep(delay).await;
    }
}
