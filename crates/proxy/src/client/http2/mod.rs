//! HTTP/2 client connections, implemented with `h2`. Each stream is one exchange and runs in a task of its own.

mod activity;
mod congestion;
mod connection;
mod memory;
mod request_body;
mod send_body;
mod stream;
mod trailer_fields;
mod trailer_watch;
mod write_batch;

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::server::{Builder, Connection, SendResponse};
use h2::{Reason, RecvStream};
use http::Request;

use crate::client::client_stream::{ClientStream, Transport};
use crate::client::http2::activity::{CHECK_INTERVAL_MAX, ConnectionActivity};
use crate::client::http2::congestion::{CONNECTION_WINDOW_BYTES, Congestion, STREAMS_MAX};
use crate::client::http2::connection::Http2Connection;
use crate::client::http2::memory::{ConnectionMemory, STREAM_WINDOW_BYTES, UnsentData};
use crate::client::http2::stream::serve_stream;
use crate::client::http2::trailer_watch::{TrailerCounts, TrailerWatch};
use crate::client::http2::write_batch::BatchedStream;
use crate::exchange::connection::ClientConnection;
use crate::exchange::held_memory::HeldMemory;
use crate::io::receive_window::WindowTuner;

/// Factor for `PENDING_RESETS_MAX` while the node has gRPC services, whose clients cancel many calls at once.
const GRPC_RESETS_FACTOR: u32 = 8;
/// Maximum number of pending streams that the client reset before they were accepted. If there are more, the connection
/// is closed, as protection against rapid-reset attacks.
const PENDING_RESETS_MAX: u32 = 20;
/// Maximum number of streams that the gateway reset because of protocol errors by the client. If there are more, the
/// connection is closed.
const ERROR_RESETS_MAX: usize = 128;
/// h2's limit for small DATA frames that were not taken; each counts up to 256. It allows for the frames of one poll.
const SMALL_FRAMES_BUDGET: usize = 4_096 * 256;
/// Maximum number of response bytes that h2 buffers per stream.
const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// Estimated memory in bytes of a stream whose task has not run yet, with the start of its body. One round of the event
/// loop can accept tens of thousands.
const UNSTARTED_STREAM_BYTES: usize = 24 * 1024;
/// Number of streams refused for lack of memory at which the connection is closed. The first refusal sends a GOAWAY
/// frame, after which a correct client opens no further streams.
const REFUSED_STREAMS_MAX: usize = 8;
/// Maximum idle time of a connection that is shutting down. The client needs some time to receive the GOAWAY frame.
const SHUTDOWN_IDLE_MAX: Duration = Duration::from_secs(10);

/// Serves streams until the connection closes. `prefix`: bytes that were already read from `stream`.
pub async fn serve<S>(connection: Rc<ClientConnection>, stream: S, prefix: Bytes)
where
    S: Transport + 'static,
{
    let worker = Rc::clone(&connection.worker);
    let timeouts = worker.options.client_timeouts;
    let trailer_counts = Rc::<TrailerCounts>::default();
    let stream = ClientStream::new(stream, prefix, timeouts.send);
    let stream = BatchedStream::new(TrailerWatch::new(stream, Rc::clone(&trailer_counts), Rc::clone(&connection)));
    let factor = if worker.serves_grpc() { GRPC_RESETS_FACTOR } else { 1 };
    let handshake = builder(worker.options.head.head_bytes, factor).handshake::<_, UnsentData>(stream.clone());
    let mut protocol = tokio::select! {
        biased;
        opened = tokio::time::timeout(timeouts.head, handshake) => match opened {
            Ok(Ok(protocol)) => protocol,
            Ok(Err(error)) => return tracing::debug!(%error, "HTTP/2 client connection failed"),
            Err(_) => return,
        },
        () = worker.shutdown.closes_new_connections() => return,
    };
    let activity = Rc::<ConnectionActivity>::default();
    let memory = ConnectionMemory::new(Rc::clone(&connection));
    let mut tuner = WindowTuner::new(Rc::clone(&memory.window), Arc::clone(&worker.window_budget));
    let mut congestion = Congestion::default();
    let served = Rc::new(Http2Connection { connection, activity, memory, trailer_counts });
    let mut ended = tokio::select! {
        biased;
        ended = accept_streams(&mut protocol, &stream, &served, &mut tuner, &mut congestion) => Some(ended),
        () = shutdown_required(&served.connection, &served.activity) => None,
    };
    if ended.is_none() {
        protocol.graceful_shutdown();
        ended = tokio::select! {
            biased;
            ended = accept_streams(&mut protocol, &stream, &served, &mut tuner, &mut congestion) => Some(ended),
            () = served.activity.idle_for(SHUTDOWN_IDLE_MAX.min(timeouts.head)) => None,
        };
    }
    if let Some(Err(error)) = ended {
        tracing::debug!(%error, "HTTP/2 client connection failed");
    }
}

/// `factor`: multiplies the limit on pending resets.
fn builder(head_bytes: usize, factor: u32) -> Builder {
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(STREAMS_MAX)
        .max_header_list_size(u32::try_from(head_bytes).unwrap_or(u32::MAX))
        .max_pending_accept_reset_streams((PENDING_RESETS_MAX * factor) as usize)
        .max_local_error_reset_streams(Some(ERROR_RESETS_MAX))
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .data_frame_budget(SMALL_FRAMES_BUDGET)
        .max_send_buffer_size(SEND_BUFFER_BYTES);
    builder
}

/// Transfers frames and starts a task for each stream, until the connection has ended.
async fn accept_streams<S: Transport>(
    protocol: &mut Connection<BatchedStream<TrailerWatch<S>>, UnsentData>,
    stream: &BatchedStream<TrailerWatch<S>>,
    served: &Rc<Http2Connection>,
    tuner: &mut WindowTuner,
    congestion: &mut Congestion,
) -> io::Result<()> {
    let mut refused = 0;
    let mut accept = |cx: &mut Context<'_>| {
        // The window of the connection limits all streams together, so they count as one.
        if let Poll::Ready(bytes) = tuner.poll(cx, 1, || protocol.ping_pong()) {
            protocol.set_target_window_size(congestion.widen(bytes));
            // Fails only while earlier settings are not acknowledged, and an answered PING followed those.
            let _ = protocol.set_initial_window_size(bytes);
        }
        served.memory.gather_unread();
        loop {
            let accepted = pin!(protocol.accept()).poll(cx);
            match accepted {
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(io::Error::other(error))),
                Poll::Ready(Some(Ok((request, response)))) => {
                    if !start_stream(served, request, response) {
                        refused += 1;
                        match refused {
                            1 => protocol.graceful_shutdown(),
                            REFUSED_STREAMS_MAX => protocol.abrupt_shutdown(Reason::ENHANCE_YOUR_CALM),
                            _ => {}
                        }
                    }
                }
                Poll::Pending => {
                    served.memory.count_unread();
                    if congestion.is_possible(served) {
                        congestion.relieve(cx, protocol, served);
                    }
                    return Poll::Pending;
                }
            }
        }
    };
    let ended = poll_fn(|cx| {
        let polled = stream.collect(cx, &mut accept);
        served.memory.count_batch(stream.held_bytes());
        polled
    });
    ended.await?
}

/// Starts the exchange of a stream. Over the connection's memory limit, refuses the stream and returns false; the
/// client may then repeat the request on another connection (RFC 9113 §8.7).
fn start_stream(
    served: &Rc<Http2Connection>,
    request: Request<RecvStream>,
    mut response: SendResponse<UnsentData>,
) -> bool {
    let Some(memory) = served.memory.admit(request.headers()) else {
        let traffic = &served.connection.worker.traffic;
        traffic.refused_streams.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        response.send_reset(Reason::REFUSED_STREAM);
        return false;
    };
    let task_memory = &served.connection.worker.task_memory;
    let unstarted = HeldMemory::new(&served.connection, UNSTARTED_STREAM_BYTES);
    let served = Rc::clone(served);
    tokio::task::spawn_local(task_memory.task(|| serve_stream(served, request, response, (memory, unstarted))));
    true
}

/// Returns once the connection should accept no new streams: the worker is shutting down, the connection has served its
/// maximum number of requests, or it has been idle for too long.
async fn shutdown_required(connection: &ClientConnection, activity: &ConnectionActivity) {
    let request_limit = async {
        while !connection.has_reached_request_limit() {
            tokio::time::sleep(CHECK_INTERVAL_MAX).await;
        }
    };
    tokio::select! {
        () = connection.worker.shutdown.requested() => {}
        () = request_limit => {}
        () = activity.idle_for(connection.worker.options.client_timeouts.head) => {}
    }
}
