//! Runs one exchange: from the head of a request to the last byte of its response.
//!
//! `steps` runs the steps up to the upstream's response, in Kong's order. A step can end the exchange early with a
//! response of the gateway. `respond` then passes the response, from either source, through the response phases of the
//! plugins and sends it to the client. No other module runs plugin chains for requests.

pub mod buffering;
pub mod client;
mod compressor;
pub mod connection;
mod diverted;
mod early_end;
mod error_body;
pub mod facts;
mod fill;
mod filtering;
pub mod finish;
mod forwarding;
mod grpc_response;
pub(crate) mod handover;
pub(crate) mod held_memory;
mod local_response;
pub mod log_capture;
mod made_bodies;
mod payload_memory;
mod phase_scope;
pub mod phase_state;
mod plugin_body;
mod plugin_run;
pub mod quiet_response;
pub mod record;
mod replay;
pub mod request;
mod request_view;
mod respond;
pub mod response_body;
mod response_headers;
mod response_memory;
mod response_phase;
mod response_source;
pub(crate) mod routing;
pub mod steps;
mod turn;
mod waiting;
mod whole_response;
mod writes;

use std::hint::cold_path;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Instant;

use http::StatusCode;
use tidegate_base::clock;
use tidegate_core::http1::fields::RequestFields;
use tidegate_core::http1::request::RequestHead;

use crate::exchange::client::ClientExchange;
use crate::exchange::connection::ClientConnection;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::local_response::LocalResponse;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::admission::InvalidRequest;
use crate::exchange::respond::StartedResponse;
use crate::hint::rarely;
use crate::upstream::body_source::ClientFault;

/// A request whose head was received.
pub struct ReceivedRequest {
    /// For an invalid request: the part that could be parsed.
    pub head: Rc<RequestHead>,
    /// The parsed header fields, or the reason why the request is invalid.
    pub fields: Result<RequestFields, InvalidRequest>,
}

/// Runs the exchange for one request.
pub async fn serve<C: ClientExchange>(client: &mut C, connection: &Rc<ClientConnection>, request: ReceivedRequest) {
    let mut started_at = clock::now();
    if rarely(connection.worker.wake_gate.is_closed(started_at)) {
        Box::pin(connection.worker.wake_gate.opened()).await;
        started_at = clock::now();
    }
    let Some(snapshot) = connection.worker.snapshot_for(|| client_ip(connection, &request.head)) else {
        // Not expected: listeners open after the first snapshot, and a draining process keeps it while requests can come.
        return tracing::error!("cannot serve request: no configuration snapshot is published");
    };
    let ReceivedRequest { head, fields } = request;
    let (invalid, fields) = match fields {
        Ok(fields) => (None, fields),
        Err(reason) => (Some(reason), RequestFields { close: true, ..RequestFields::default() }),
    };
    let mut slot = Some(ExchangeRecord::start(connection, head, fields, snapshot, started_at));
    let Some(record) = &mut slot else { return };
    let mut outcome = match invalid {
        Some(reason) => Err(steps::refuse_invalid(record, reason)),
        None => steps::run(client, record).await,
    };
    if rarely(record.plugins.snapshot().has_cache)
        && let Ok(response) = &outcome
    {
        writes::outdate_after_response(record, &response.head);
    }
    if let Ok(response) = &mut outcome
        && rarely(handover::applies(response.head.fields()))
        // Boxed for the same reason as below.
        && let Err(end) = Box::pin(handover::check(client, record, response)).await
    {
        outcome = Err(end);
    }
    if let Ok(response) = &mut outcome
        && let Some(buffering) = record.plugins.buffering().inspect(|_| cold_path())
        // Boxed, because this future is rarely needed and would enlarge that of every exchange.
        && let Err(end) = Box::pin(response_phase::buffer(client, record, response, buffering)).await
    {
        outcome = Err(end);
    }
    record.request_body_bytes = client.received_bytes();
    let started = match outcome {
        Ok(response) => respond::start_upstream_response(client, record, response),
        Err(end) => end_early(client, record, end),
    };
    response_phase::release(record);
    match started {
        StartedResponse::Body(body) => client.send_body(body, &mut slot).await,
        StartedResponse::Tunnel(body) => {
            cold_path();
            finish::trial::end(record, Instant::now());
            client.tunnel(body, &mut slot).await
        }
        StartedResponse::Aborted => client.abort(),
    }
    if let Some(record) = &mut slot {
        record.request_body_bytes = client.received_bytes();
    }
}

#[cold]
fn end_early<C: ClientExchange>(client: &mut C, record: &mut ExchangeRecord, end: EarlyEnd) -> StartedResponse {
    let end = if let EarlyEnd::Respond(local) = end { made_bodies::admit_response(record, local).into() } else { end };
    // The response may take long, and needs neither the buffered body nor its memory.
    drop(buffering::unload(record));
    made_bodies::drop_long_edit(record);
    match end {
        EarlyEnd::Respond(local) if !local.is_withheld() => {
            return respond::start_local_response(client, record, local);
        }
        EarlyEnd::Respond(withheld) => record.set_status(withheld.status),
        EarlyEnd::Shed(shortage) => {
            let refusal = record.shed(shortage);
            return respond::start_local_response(client, record, refusal);
        }
        EarlyEnd::OverPluginLimit => {
            let mut refusal = LocalResponse::from(ClientFault::OverPluginLimit);
            if record.facts.fields.expects_continue {
                refusal.status = StatusCode::EXPECTATION_FAILED;
            }
            return respond::start_local_response(client, record, refusal);
        }
        EarlyEnd::ClientGone => {}
    }
    StartedResponse::Aborted
}

/// Returns the address that the record of the exchange will have. Not inlined, because most requests never call it.
#[cold]
#[inline(never)]
fn client_ip(connection: &ClientConnection, head: &RequestHead) -> IpAddr {
    connection.worker.real_ip.resolve(connection.peer_ip, connection.proxied_ip, head.fields())
}
