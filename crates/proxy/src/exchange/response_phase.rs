//! Receives the whole response of an upstream for plugins that have requested `ResponseBuffering`, and runs the phase
//! `response`.

use std::future::poll_fn;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, SET_COOKIE};
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::head_fields::HeadFieldsMut;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::response_control::{
    BUFFERED_RESPONSE_BYTES_MAX, BufferedResponse, BufferedTrailers, ResponseBuffering, ResponseInPhase,
};
use tidegate_core::plugin::{BodyFilter, PluginResponse, Step};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;

use crate::exchange::client::ClientExchange;
use crate::exchange::early_end::EarlyEnd;
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::local_response::{LocalOrigin, LocalResponse};
use crate::exchange::record::ExchangeRecord;
use crate::exchange::response_memory::ResponseMemory;
use crate::exchange::steps::{phase_result, responsible, wait_for_plugin};
use crate::exchange::whole_response::{is_sent_as_head, receive};
use crate::exchange::{handover, response_headers, turn, waiting};
use crate::representation;
use crate::upstream::failure::UpstreamFailure;
use crate::upstream::tries::UpstreamResponse;

/// The beginning of a body, or all of it, which was taken from its download. As the first filter of the body, it
/// precedes the rest.
pub(super) struct ReceivedPart {
    /// The framing of the upstream's response, whose head plugins may have changed since.
    pub(super) framing: Framing,
    bytes: Bytes,
    trailers: Option<HeaderMap>,
}

/// In the data of plugins: counts the body of their `BufferedResponse`.
struct BufferedMemory {
    _memory: HeldMemory,
}

impl ReceivedPart {
    /// Returns the end of a body that has these trailers.
    pub(super) fn of_trailers(trailers: HeaderMap) -> Self {
        Self { framing: Framing::Chunked, bytes: Bytes::new(), trailers: Some(trailers) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty() && self.trailers.is_none()
    }
}

impl BodyFilter for ReceivedPart {
    fn filter(&mut self, chunk: &[u8], _: bool, out: &mut Vec<u8>) {
        let bytes = std::mem::take(&mut self.bytes);
        if out.is_empty() && !bytes.is_empty() {
            // Makes no copy unless plugins still hold the body.
            *out = bytes.into();
        } else {
            out.extend_from_slice(&bytes);
        }
        out.extend_from_slice(chunk);
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        *trailers = self.trailers.take().or(trailers.take());
    }

    fn stage(&self) -> FilterStage {
        FilterStage::Copy
    }

    fn keeps_length(&self) -> bool {
        true
    }

    fn buffered_bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Buffers a response, and leaves its `ReceivedPart` with the plugins' data.
pub(super) async fn buffer<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    response: &mut UpstreamResponse,
    buffering: ResponseBuffering,
) -> Result<(), EarlyEnd> {
    if response.head.status == StatusCode::SWITCHING_PROTOCOLS {
        return Ok(());
    }
    // `respond` reports an invalid framing.
    let Ok(framing) = Framing::of_response(&response.head, is_sent_as_head(record)) else { return Ok(()) };
    // The plugins read the map.
    response.head.header_map();
    let bytes = Bytes::from(receive(client, record, response, framing, BUFFERED_RESPONSE_BYTES_MAX).await?);
    let memory = HeldMemory::new(&record.facts.connection, bytes.len());
    let is_whole = response.download.is_ended();
    let coding = ContentCoding::of(response.head.header_map().get_all(CONTENT_ENCODING).iter());
    let inflated_bytes = coding.map_or(0, |coding| coding.stated_bytes(&bytes).min(BUFFERED_RESPONSE_BYTES_MAX));
    if is_whole && inflated_bytes > LONG_BODY_BYTES {
        reserve_inflation(client, record, inflated_bytes).await?;
    }
    // Plugins decompress and parse it next, and many such bodies can be complete in one round.
    if bytes.len() >= LONG_BODY_BYTES || coding != Some(ContentCoding::Identity) {
        turn::wait_for_long_step(record).await;
    }
    let trailers = if is_whole { response.download.take_trailers() } else { None };
    if let Some(trailers) = &trailers {
        record.plugins.keep(BufferedTrailers(trailers.clone()));
    }
    record.plugins.keep(ReceivedPart { framing, bytes: bytes.clone(), trailers });
    if is_whole {
        let head = &mut response.head;
        record.plugins.keep(BufferedResponse { status: head.status, headers: head.header_map().clone(), body: bytes });
        record.plugins.keep(BufferedMemory { _memory: memory });
    }
    match buffering {
        ResponseBuffering::IfPossible => Ok(()),
        ResponseBuffering::ForResponsePhase if is_whole => run_phase(client, record, response, framing).await,
        ResponseBuffering::ForResponsePhase => {
            let reason = format!(
                "the response is longer than the {} MiB that the phase 'response' of a plugin can hold",
                BUFFERED_RESPONSE_BYTES_MAX >> 20
            );
            tracing::error!(reason, request_id = record.facts.id.as_str(), "responding with status 502");
            record.cause.gateway_answers(reason.clone());
            Err(EarlyEnd::Respond(
                UpstreamFailure::BadResponse { reason: reason.into(), timing: response.timing }.into(),
            ))
        }
    }
}

/// Waits until a compressed body has the memory that it would have got uncompressed.
async fn reserve_inflation<C: ClientExchange>(
    client: &mut C,
    record: &ExchangeRecord,
    inflated_bytes: usize,
) -> Result<(), EarlyEnd> {
    let mut memory = ResponseMemory::for_filters(&record.facts, &record.plugins);
    let reserving = poll_fn(|cx| memory.poll_inflation(cx, inflated_bytes));
    waiting::wait(client, record, reserving, true).await?.map_err(EarlyEnd::Shed)?;

    memory.pass_on(2 * inflated_bytes);
    record.plugins.keep(memory);
    Ok(())
}

/// Drops the plugins' reference to a long buffered body. Call it after the head is sent; `ResponseBody` has its own.
#[inline(always)]
pub(super) fn release(record: &ExchangeRecord) {
    if let Some(memory) = record.plugins.take() {
        release_body(record, memory);
    }
}

#[cold]
fn release_body(record: &ExchangeRecord, memory: BufferedMemory) {
    // Lua code in `body_filter` or `log` may still read the original body.
    if record.plugins.buffered_bytes() <= LONG_BODY_BYTES || record.plugins.reads_response_variables() {
        return record.plugins.keep(memory);
    }
    drop(record.plugins.take::<BufferedResponse>());
    drop(record.plugins.take::<ReceivedPart>());
}

/// Runs the phase `response` of the plugins.
async fn run_phase<C: ClientExchange>(
    client: &mut C,
    record: &mut ExchangeRecord,
    response: &mut UpstreamResponse,
    framing: Framing,
) -> Result<(), EarlyEnd> {
    record.timing = Some(response.timing);
    record.plugins.keep(ResponseInPhase(std::mem::take(&mut response.head)));
    let mut next = 0;
    let mut resume = None;
    let step = loop {
        let (plugins, request) = record.plugins_and_request();
        match plugins.response(request, &mut next, resume) {
            Step::Wait(wait) => match wait_for_plugin(client, record, wait).await {
                Ok(resumed) => resume = Some(resumed),
                Err(end) => break Err(end),
            },
            step => break Ok(step),
        }
    };
    if let Some(ResponseInPhase(head)) = record.plugins.take() {
        response.head = head;
    }
    if let Framing::Length(length) = framing {
        response.head.header_map().insert(CONTENT_LENGTH, length.into());
    }
    let step = step?;
    let plugin = || record.plugins.state().run.of_response(next);
    if let Step::Respond(PluginResponse::Exit { .. }) = step {
        record.cause.plugin_answers(responsible(record, plugin()), &step);
    }
    match step {
        Step::Respond(exit @ PluginResponse::Exit { .. }) => Err(replacement(exit.into(), response, record).into()),
        step => phase_result(step, record, plugin),
    }
}

/// Completes the response with which a plugin replaces that of the upstream. As in Kong, the headers of the upstream
/// remain unless the plugin sets others.
fn replacement(mut local: LocalResponse, response: &mut UpstreamResponse, record: &ExchangeRecord) -> LocalResponse {
    let mut inherited: HeaderMap = std::mem::take(response.head.header_map());
    response_headers::remove_hop_by_hop(HeadFieldsMut::Mapped(&mut inherited), false, false);
    handover::remove_instructions(record, HeadFieldsMut::Mapped(&mut inherited));
    representation::mark_changed(&mut inherited, None);
    record.plugins.keep_spelling(&response.head.spelling.of_copy(&inherited));
    for (name, _) in &local.headers {
        inherited.remove(name);
    }
    local.headers.extend(inherited.iter().map(|(name, value)| (name.clone(), value.clone())));
    local.headers.extend(response.target.cookie.take().map(|cookie| (SET_COOKIE, *cookie)));
    LocalResponse { origin: LocalOrigin::Upstream(response.timing), ..local }
}
