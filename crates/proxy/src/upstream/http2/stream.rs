//! Sends a request over a new stream of an open connection, and receives the head of the response.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use h2::client::ResponseFuture;
use h2::{Reason, RecvStream};
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http::{Response, StatusCode, Version};
use tidegate_core::http1::FIELDS_MAX;
use tidegate_core::http1::response::ResponseHead;

use crate::grpc::{self, GrpcStatus};
use crate::io::deadline::Deadline;
use crate::io::inbox::Inbox;
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::failure::ExchangeError;
use crate::upstream::http2::connection::StreamLease;
use crate::upstream::http2::download::{Http2Download, OpenStream, StreamFault, status_of};
use crate::upstream::http2::request::Http2Request;
use crate::upstream::http2::upload::{Http2Upload, OutgoingBody, UploadState};
use crate::upstream::origin::IoTimeouts;
use crate::upstream::retry::failed_try::TryProgress;

/// The head and the body of a response.
type Answer = (Box<ResponseHead>, Box<Http2Download>);

/// Why a stream got no response.
pub(in crate::upstream) struct StreamError {
    pub(in crate::upstream) error: ExchangeError,
    /// Whether the connection has ended or takes no more streams, so that another one may succeed.
    pub(in crate::upstream) is_connection_gone: bool,
    /// A streamed body for another try; `None` if its start was not kept.
    pub(in crate::upstream) body: Option<OutgoingBody>,
}

/// Sends `request` with the `:authority` `host`. A streamed body may still be in progress when the response begins.
pub(in crate::upstream) async fn exchange<B: BodySource>(
    lease: StreamLease,
    (request, host, body): (&Http2Request<'_>, &HeaderValue, OutgoingBody),
    source: &mut B,
    timeouts: IoTimeouts,
    deadline: &mut Deadline,
) -> Result<Answer, StreamError> {
    let Some(head) = (request.head)(host) else {
        let fault = ClientFault::Broken("the host or the path is not valid in HTTP/2".to_owned());
        let mut unsent = failure(StreamFault::Client(fault), None);
        unsent.error.progress = TryProgress::NothingSent;
        return Err(unsent);
    };
    let sender = lease.0.sender().ok_or_else(|| Reason::REFUSED_STREAM.into());
    let (mut response, sending) = match sender.and_then(|mut sender| sender.send_request(head, body.is_ended())) {
        Ok(halves) => halves,
        Err(error) => {
            lease.0.retire();
            let StreamError { error, body, .. } = failure(StreamFault::Upstream(error), body.rewound());
            let error = ExchangeError { progress: TryProgress::NothingSent, ..error };
            return Err(StreamError { error, is_connection_gone: true, body });
        }
    };
    lease.0.has_request.set(true);
    let mut stream = OpenStream::new(Http2Upload::new(sending, body), lease, request.call, timeouts);
    let fault = match poll_fn(|cx| poll_head(cx, &mut stream, &mut response, source, deadline)).await {
        Ok(response) if response.headers().len() > FIELDS_MAX => StreamFault::Upstream(Reason::PROTOCOL_ERROR.into()),
        Ok(response) => return Ok(answer(stream, response, request.call.is_some())),
        Err(fault) => fault,
    };
    match &fault {
        _ if stream.is_expired() => {}
        // The connection may be dead, or the upstream may have stopped serving it.
        StreamFault::Timeout => stream.lease.0.retire(),
        StreamFault::Upstream(error) if request.call.is_some() => {
            // These resets are how some servers end a call. Others are errors of the protocol.
            let (status, message) = status_of(error);
            if !matches!(status, GrpcStatus::INTERNAL | GrpcStatus::UNAVAILABLE) {
                let mut fields = status.fields(message);
                fields.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
                return Ok((response_head(StatusCode::OK, fields), Http2Download::empty(Some(status))));
            }
            request.is_call_reset.set(error.is_reset() && error.reason() != Some(Reason::REFUSED_STREAM));
        }
        StreamFault::Upstream(_) | StreamFault::Client(_) => {}
    }
    Err(failure(fault, std::mem::take(&mut stream.upload.body).rewound()))
}

fn poll_head<B: BodySource>(
    cx: &mut Context<'_>,
    stream: &mut OpenStream,
    response: &mut ResponseFuture,
    source: &mut B,
    deadline: &mut Deadline,
) -> Poll<Result<Response<RecvStream>, StreamFault>> {
    stream.send(cx, source)?;
    // An error stays with the stream, and is reported below.
    while stream.call.is_none()
        && let Poll::Ready(Some(Ok(interim))) = response.poll_informational(cx)
    {
        let (parts, ()) = interim.into_parts();
        source.pass_interim(cx, &response_head(parts.status, parts.headers));
    }
    if let Poll::Ready(response) = Pin::new(response).poll(cx) {
        return Poll::Ready(response.map_err(StreamFault::Upstream));
    }
    source.report_upstream_buffer(stream.upload.buffer_bytes());
    if stream.upload.state == UploadState::Finished && source.poll_disconnect(cx).is_ready() {
        return Poll::Ready(Err(StreamFault::Client(ClientFault::Disconnected)));
    }
    stream.poll_timeout(cx, source, deadline).map(Err)
}

fn answer(mut stream: OpenStream, response: Response<RecvStream>, is_call: bool) -> Answer {
    let (parts, body) = response.into_parts();
    stream.record_response();
    stream.upload.body.stop_keeping();
    stream.is_answered = body.is_end_stream();
    let download = if stream.is_answered {
        Http2Download::empty(GrpcStatus::of(&parts.headers))
    } else {
        let inbox = Inbox::new(body, Rc::clone(&stream.lease.0.window));
        Http2Download::new(stream, inbox, is_call && grpc::is_native(&parts.headers))
    };
    (response_head(parts.status, parts.headers), download)
}

fn response_head(status: StatusCode, headers: HeaderMap) -> Box<ResponseHead> {
    let mut head = Box::<ResponseHead>::default();
    head.status = status;
    head.version = Version::HTTP_2;
    head.headers = headers;
    head
}

/// A request that the upstream has not processed counts as not sent, so that it is repeated whatever its method is
/// (RFC 9113 §8.7). h2 reports a GOAWAY frame only to the streams behind the last one that the frame names.
fn failure(fault: StreamFault, body: Option<OutgoingBody>) -> StreamError {
    let sent = |reason, timeout, client_fault| ExchangeError {
        reason,
        timeout,
        progress: TryProgress::RequestSent,
        client_fault,
    };
    let (error, is_connection_gone) = match fault {
        StreamFault::Client(fault) => (sent("the client's request failed".into(), false, Some(fault)), false),
        StreamFault::Timeout => (sent("read or write timeout".into(), true, None), false),
        StreamFault::Upstream(cause) => {
            let mut error = sent(cause.to_string().into(), false, None);
            if cause.is_remote() && (cause.is_go_away() || cause.reason() == Some(Reason::REFUSED_STREAM)) {
                error.progress = TryProgress::NothingSent;
            }
            (error, cause.is_go_away() || cause.is_io())
        }
    };
    StreamError { error, is_connection_gone, body }
}
