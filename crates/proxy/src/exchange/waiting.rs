//! Lets a request wait for a plugin, or for the memory that a plugin needs.

use std::future::poll_fn;

use http::header::RETRY_AFTER;
use http::{HeaderValue, StatusCode};

use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::local_response::LocalResponse;
use crate::exchange::record::ExchangeRecord;
use crate::shedding::waiting::Awaited;

/// Waits for a future, until the request is shed, or the time for a shutdown is over. With `watches_client`, also until
/// the client closes the connection.
pub(super) async fn wait<C: ClientExchange, T>(
    client: &mut C,
    record: &ExchangeRecord,
    future: impl Future<Output = T>,
    watches_client: bool,
) -> Result<T, EarlyEnd> {
    let listed = record.begin_wait(record.plugins.plan(), Awaited::Other, client.park_body());
    tokio::select! {
        biased;
        () = record.facts.connection.worker.drain_end.cancelled() => {
            let refusal = LocalResponse::error(StatusCode::SERVICE_UNAVAILABLE, "The gateway is shutting down");
            Err(refusal.with(RETRY_AFTER, HeaderValue::from_static("1")).into())
        }
        shortage = listed.until_shed() => Err(EarlyEnd::Shed(shortage)),
        output = future => Ok(output),
        () = poll_fn(|cx| client.poll_disconnect(cx)), if watches_client => Err(EarlyEnd::ClientGone),
    }
}
