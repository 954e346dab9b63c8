//! Receives the body of an upstream's response into memory.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, ready};

use http::{Method, Version};
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::framing::Framing;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;

use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_memory::ResponseMemory;
use crate::io::deadline::Deadline;
use crate::shedding::waiting::Awaited;
use crate::upstream::failure::{ResponseFault, UpstreamFailure, UpstreamTiming};
use crate::upstream::tries::UpstreamResponse;

/// Initial and maximum size in bytes of one read from the upstream.
const READ_BYTES: (usize, usize) = (16 * 1024, 128 * 1024);

/// Whether the upstream has received a HEAD request. Plugins may have changed the client's method.
#[inline]
pub(super) fn is_sent_as_head(record: &ExchangeRecord) -> bool {
    record.plugins.request_edits().method.as_ref().map_or(record.facts.is_head_request, |sent| sent == Method::HEAD)
}

/// Takes the body from its download, until it ends or is known to be longer than `bytes_max`.
pub(super) async fn receive<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    UpstreamResponse { head, download, timing, .. }: &mut UpstreamResponse,
    framing: Framing,
    bytes_max: usize,
) -> Result<Vec<u8>, EarlyEnd> {
    download.begin(framing, READ_BYTES);
    let announced = download.remaining().unwrap_or_default();
    if announced > bytes_max as u64 {
        return Ok(Vec::new());
    }
    // Unused pages take no memory, whereas a buffer that grows leaves copies behind.
    let mut body = Vec::with_capacity(announced as usize);
    let mut deadline = Deadline::default();
    let mut _memory = None;
    let mut reserved = ResponseMemory::new(&record.facts, record.plugins.plan());
    let awaited = if head.version == Version::HTTP_2 { Awaited::SharedSocket } else { Awaited::Socket };
    let listed = record.begin_wait(record.plugins.plan(), awaited, client.park_body());
    while !download.is_ended() {
        let ready = poll_fn(|cx| {
            let mut poll_data = || {
                ready!(reserved.poll_room(cx, body.len(), download.remaining())).map_err(EarlyEnd::Shed)?;
                download.poll_data(cx, client, &mut deadline).map_err(|fault| incomplete(fault, *timing, record))
            };
            match poll_data() {
                Poll::Pending if download.is_upload_finished() => {
                    client.poll_disconnect(cx).map(|()| Err(EarlyEnd::ClientGone))
                }
                polled => polled,
            }
        });
        listed.unless_shed(pin!(ready), |shortage| Err(EarlyEnd::Shed(shortage))).await?;
        let length = download.ready();
        let mut slices = Slices::new();
        if body.len() + length > bytes_max {
            break;
        }
        download.slices(&mut slices);
        slices.into_iter().for_each(|slice| body.extend_from_slice(slice));
        download.consume(length);
        _memory = None;
        _memory = Some(HeldMemory::new(&record.facts.connection, body.capacity().min(2 * body.len())));
    }

    // A complete body counts twice, because the client is sent a copy. An incomplete one gives up its reservation: body
    // filters may reserve for its rest, and would wait for this one.
    if download.is_ended() && body.len() > LONG_BODY_BYTES {
        reserved.pass_on(2 * body.len());
        record.plugins.keep(reserved);
    }
    Ok(body)
}

/// Returns the end of an exchange whose response body did not arrive.
fn incomplete(fault: ResponseFault, timing: UpstreamTiming, record: &ExchangeRecord) -> EarlyEnd {
    let request_id = record.facts.id.as_str();
    log_throttled!(info, by: fault.to_string(), %fault, request_id, "response body is incomplete");
    record.cause.gateway_answers(format!("response body is incomplete: {fault}"));
    match fault {
        ResponseFault::Client(fault) => fault.into(),
        ResponseFault::Timeout => EarlyEnd::Respond(UpstreamFailure::Timeout { timing }.into()),
        ResponseFault::Broken(reason) | ResponseFault::Plugin(reason) => {
            EarlyEnd::Respond(UpstreamFailure::BadResponse { reason, timing }.into())
        }
    }
}
