//! Serves one HTTP/2 stream: passes the request to the exchange and sends the response.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use http::header::{COOKIE, DATE, HeaderMap, HeaderValue};
use http::{Request, Response, Version};
use tidegate_core::http1::HeadLimits;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::fields::RequestFields;
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::header_name::NameSet;
use tidegate_core::http1::request::RequestHead;
use tidegate_core::http1::response::ResponseHead;
use tokio::time::Instant;

use crate::buffering::request_body::BufferedBody;
use crate::client::date::date_value;
use crate::client::http2::activity::BusyGuard;
use crate::client::http2::connection::Http2Connection;
use crate::client::http2::memory::{StreamMemory, UnsentData};
use crate::client::http2::request_body::Http2RequestBody;
use crate::client::http2::send_body::ResponseTransfer;
use crate::exchange::client::{ClientExchange, ResponseParams};
use crate::exchange::held_memory::HeldMemory;
use crate::exchange::record::ExchangeRecord;
use crate::exchange::request::admission::{InvalidRequest, check_head_size};
use crate::exchange::response_body::ResponseBody;
use crate::exchange::{self, ReceivedRequest};
use crate::grpc;
use crate::header_names::REQUEST_ID;
use crate::interim::InterimAllowance;
use crate::io::deadline::Deadline;
use crate::shedding::cpu::meter::StepMeter;
use crate::shedding::waiting::BodyMemory;
use crate::upstream::body_source::{BodySource, ClientFault};

/// Fields that make an HTTP/2 response malformed (RFC 9113 §8.2.2).
const CONNECTION_FIELDS: NameSet =
    NameSet::new(&["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"]);

/// Runs the exchange of one stream and sends its response. `memory`: the memory of the request's header list.
/// `unstarted`: the estimate for the stream until the exchange counts its memory itself.
pub(super) async fn serve_stream(
    served: Rc<Http2Connection>,
    request: Request<RecvStream>,
    responder: SendResponse<UnsentData>,
    (memory, unstarted): (StreamMemory, HeldMemory),
) {
    drop(unstarted);
    let responder = RefCell::new(responder);
    let (turns, mut meter) = (&served.connection.worker.turns, StepMeter::default());
    let prepared = {
        let mut running = pin!(run_exchange(&served, request, &responder, memory));
        let finished = poll_fn(|cx| match meter.poll(cx, turns, running.as_mut()) {
            Poll::Ready(prepared) => Poll::Ready(Some(prepared)),
            // Ready when the client has reset the stream or closed the connection. Then the exchange is dropped.
            Poll::Pending => responder.borrow_mut().poll_reset(cx).map(|_| None),
        });
        let Some(prepared) = finished.await else { return };
        prepared
    };
    let mut responder = responder.into_inner();
    let Some((response, transfer)) = prepared else { return responder.send_reset(Reason::INTERNAL_ERROR) };
    match responder.send_response(response, transfer.as_deref().is_none_or(ResponseTransfer::is_empty)) {
        Ok(stream) => {
            let Some(transfer) = transfer else { return };
            let mut sending = pin!(transfer.run(stream));
            if let Some(request_body) = poll_fn(|cx| meter.poll(cx, turns, sending.as_mut())).await {
                request_body.discard_rest().await;
            }
        }
        Err(error) => {
            tracing::debug!(%error, "cannot send HTTP/2 response");
            responder.send_reset(Reason::INTERNAL_ERROR);
        }
    }
}

/// A response, and the transfer of its body, which is boxed because it is large and moved several times.
type PreparedResponse = (Response<()>, Option<Box<ResponseTransfer>>);

/// Returns the response to a request, or `None` if the exchange ended without one.
async fn run_exchange(
    served: &Rc<Http2Connection>,
    request: Request<RecvStream>,
    responder: &RefCell<SendResponse<UnsentData>>,
    memory: StreamMemory,
) -> Option<PreparedResponse> {
    let _busy = BusyGuard::new(&served.activity);
    let (parts, body) = request.into_parts();
    let connection = &served.connection;
    let options = &connection.worker.options;
    let mut shared_head = connection.worker.request_heads.take(RequestHead::clear);
    let head = Rc::make_mut(&mut shared_head);
    head.target.read_uri(&parts.uri);
    head.method = parts.method;
    head.version = Version::HTTP_2;
    head.headers = parts.headers;
    let check = |limits| check_head_size(head.target.as_bytes().len(), &head.headers, &limits);
    let checked = match check(options.head) {
        // The limit of a line is one of HTTP/1. gRPC limits only the whole metadata.
        Err(InvalidRequest::HeadTooLarge) if grpc::is_native(&head.headers) => {
            check(HeadLimits { line_bytes: options.head.head_bytes, ..options.head })
        }
        checked => checked,
    };
    let fields = checked.and_then(|()| RequestFields::read(&head.headers, head.version).map_err(InvalidRequest::from));
    join_cookies(head);
    let framing = match (body.is_end_stream(), fields.as_ref().ok().and_then(|fields| fields.content_length)) {
        (true, None) => Framing::None,
        (_, Some(length)) => Framing::Length(length),
        (false, None) => Framing::Chunked,
    };
    let source = Http2RequestBody::new(body, Rc::clone(served), memory);
    let mut client = Http2Client {
        served,
        source: Some(source),
        framing,
        responder,
        interim: InterimAllowance::default(),
        response: None,
    };
    exchange::serve(&mut client, connection, ReceivedRequest { head: shared_head, fields }).await;
    client.response
}

/// Joins several `Cookie` fields into one. HTTP/2 clients may split the field (RFC 9113 §8.2.3); HTTP/1.1 forbids that.
fn join_cookies(head: &mut RequestHead) {
    let has_many_fields = !head.is_small();
    let headers = &mut head.headers;
    if headers.get_all(COOKIE).iter().nth(1).is_none() {
        return;
    }
    let crumbs: Vec<&[u8]> = headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
    if let Ok(cookie) = HeaderValue::from_bytes(&crumbs.join(&b"; "[..])) {
        headers.insert(COOKIE, cookie);
        if has_many_fields {
            // The map keeps the memory of the removed values. It looks small now, so it would be kept for other requests.
            let joined = std::mem::take(headers);
            headers.extend(joined);
        }
    }
}

/// The client's side of the exchange on one stream.
struct Http2Client<'a> {
    served: &'a Rc<Http2Connection>,
    /// The request's body; `None` once the transfer of the response owns it.
    source: Option<Http2RequestBody>,
    framing: Framing,
    responder: &'a RefCell<SendResponse<UnsentData>>,
    interim: InterimAllowance,
    /// The response to send; `None` before the exchange has produced one, and after a failure.
    response: Option<PreparedResponse>,
}

impl BodySource for Http2Client<'_> {
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ClientFault>> {
        self.source.as_mut().map_or(Poll::Ready(Ok(())), |source| source.poll_data(cx))
    }

    fn ready(&self) -> usize {
        self.source.as_ref().map_or(0, Http2RequestBody::ready)
    }

    fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if let Some(source) = &self.source {
            source.slices(into);
        }
    }

    fn is_last(&self) -> bool {
        self.source.as_ref().is_none_or(Http2RequestBody::is_last)
    }

    fn consume(&mut self, length: usize) {
        if let Some(source) = &mut self.source {
            source.consume(length);
        }
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.source.as_mut()?.take_trailers()
    }

    fn report_upstream_buffer(&mut self, bytes: usize) {
        if let Some(source) = &mut self.source {
            source.report_upstream_buffer(bytes);
        }
    }

    #[cold]
    fn pass_interim(&mut self, cx: &mut Context<'_>, head: &ResponseHead) {
        let Some(response) = self.interim.admit(head) else { return };
        let mut responder = self.responder.borrow_mut();
        // h2 would queue the frame even for a stream that the client has reset.
        if responder.poll_reset(cx).is_pending()
            && let Err(error) = responder.send_informational(response)
        {
            tracing::debug!(%error, "cannot send interim HTTP/2 response");
        }
    }

    fn fails_at(&mut self) -> Instant {
        self.source.as_mut().map_or_else(Instant::now, Http2RequestBody::fails_at)
    }

    fn poll_disconnect(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}

impl ClientExchange for Http2Client<'_> {
    fn framing(&self) -> Framing {
        self.framing
    }

    async fn read_ahead(&mut self, at_most: usize) -> Result<bool, ClientFault> {
        if matches!(self.framing, Framing::Length(length) if length > at_most as u64) {
            return Ok(false);
        }
        match &mut self.source {
            Some(source) => source.read_ahead(at_most).await,
            None => Ok(true),
        }
    }

    fn hold_body_for_plugins(&mut self) {
        self.park_body();
    }

    fn park_body(&mut self) -> Option<Rc<BodyMemory>> {
        self.source.as_mut()?.park()
    }

    fn received_bytes(&self) -> u64 {
        self.source.as_ref().map_or(0, Http2RequestBody::received_bytes)
    }

    fn limit_body(&mut self, bytes_max: u64) -> Result<(), ClientFault> {
        self.source.as_mut().map_or(Ok(()), |source| source.limit(bytes_max))
    }

    fn withhold_trailers(&mut self) {
        self.source.iter_mut().for_each(Http2RequestBody::withhold_trailers);
    }

    fn take_body(&mut self) -> BufferedBody {
        self.source.as_mut().map_or(BufferedBody::Empty, Http2RequestBody::take_body)
    }

    fn recycle_body(&mut self, _: BufferedBody) {}

    fn allow_interim(&mut self, allowance: InterimAllowance) {
        self.interim = allowance;
    }

    fn lend_deadline(&mut self) -> Deadline {
        self.served.connection.worker.deadlines.take()
    }

    fn return_deadline(&mut self, deadline: Deadline) {
        self.served.connection.worker.deadlines.put(deadline);
    }

    fn send_head(&mut self, record: &ExchangeRecord, head: &mut ResponseHead, params: ResponseParams<'_, '_>) {
        let mut response = Response::new(());
        *response.status_mut() = head.status;
        let added = &*params.added;
        let is_left_out = |name: &[u8], bit| CONNECTION_FIELDS.contains(name, bit) || added.replaces_spelled(name, bit);
        head.fields_mut().remove_if(|line| is_left_out(line.name, line.bloom_bit));
        let headers = response.headers_mut();
        *headers = std::mem::take(head.header_map());
        for (name, mut value) in added.fields() {
            // Keeps a value that never repeats out of the table for header compression.
            value.set_sensitive(value.is_sensitive() || std::ptr::eq(name, &REQUEST_ID));
            if !CONNECTION_FIELDS.contains(name.lower.as_bytes(), name.bloom_bit) {
                headers.insert(&name.header, value);
            }
        }
        headers.entry(DATE).or_insert_with(|| date_value(record.facts.now_ms / 1_000));
        self.response = Some((response, None));
    }

    async fn send_body(&mut self, body: ResponseBody, record: &mut Option<ExchangeRecord>) {
        if let Some((_, transfer)) = &mut self.response
            && let Some(source) = self.source.take()
            && let Some(record) = record.take()
        {
            *transfer = Some(Box::new(ResponseTransfer::new(body, record, source, Rc::clone(self.served))));
        }
    }

    /// Fails the stream. HTTP/2 has no protocol upgrade, so the gateway never requests one, and an upstream that
    /// switches protocols anyway is at fault.
    async fn tunnel(&mut self, _: ResponseBody, _: &mut Option<ExchangeRecord>) {
        self.response = None;
    }

    fn abort(&mut self) {
        self.response = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cookies_are_joined_and_other_fields_stay() {
        for crumbs in [1, 2, 100] {
            let mut head = RequestHead::default();
            head.headers.append("x-a", HeaderValue::from_static("1"));
            (0..crumbs).for_each(|_| _ = head.headers.append(COOKIE, HeaderValue::from_static("a=b")));
            head.headers.append("x-a", HeaderValue::from_static("2"));
            join_cookies(&mut head);
            let values = |name: &str| head.headers.get_all(name).iter().map(HeaderValue::as_bytes).collect::<Vec<_>>();
            assert_eq!(values("cookie"), [vec!["a=b"; crumbs].join("; ").as_bytes()]);
            assert_eq!(values("x-a"), [b"1", b"2"]);
        }
    }
}
