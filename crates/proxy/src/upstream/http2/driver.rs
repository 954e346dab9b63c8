//! The task of an HTTP/2 connection to an upstream: opens it, transfers its frames, and closes it.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, Connection, SendRequest};
use tidegate_base::lock::Lock;
use tokio::time::{Instant, timeout};

use crate::io::deadline::Deadline;
use crate::io::receive_window::{WindowBudget, WindowTuner};
use crate::upstream::connect::{open_kept, within};
use crate::upstream::connection_key::ConnectionKey;
use crate::upstream::http2::connection::{STREAM_WINDOW_BYTES, SharedConnection};
use crate::upstream::http2::liveness::{ConnectionEvents, Liveness, LivenessAction};
use crate::upstream::http2::socket::{READ_BYTES_PER_POLL, SharedSocket};
use crate::upstream::pool::resources::PoolResources;

/// Maximum number of streams per connection, if the upstream allows more. It limits the damage of a lost connection.
const STREAMS_MAX: usize = 256;
/// h2's limit of streams until the upstream's settings arrive. No setting results in this value.
const STREAMS_UNKNOWN: usize = usize::MAX - 1;
/// Flow-control window in bytes of a connection. It exceeds the sum of the windows of its streams, so that the
/// responses to slow clients never block others.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;
/// Maximum number of request bytes that h2 buffers per stream.
const SEND_BUFFER_BYTES: usize = 64 * 1024;
/// h2's limit for small DATA frames that were not taken. Each counts up to 256, and takes at least 10 bytes to send.
/// The streams take them after each poll, and the limit allows for two.
const SMALL_FRAMES_BUDGET: usize = 2 * READ_BYTES_PER_POLL / 10 * 256;
/// Number of cancelled streams whose late frames are ignored, and for how long. h2 counts late frames of other streams
/// as errors of the upstream, and closes the connection after a thousand.
const CANCELLED_STREAMS: (usize, Duration) = (4 * STREAMS_MAX, Duration::from_secs(5));
/// Maximum time for sending the last frames of a connection.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(1);

/// Options that all connections of a worker share.
pub(super) struct DriverOptions {
    pub(super) resources: Rc<PoolResources>,
    /// Maximum size in bytes of a response's head.
    pub(super) head_bytes: usize,
    /// Time after which a connection without streams is closed; zero: never.
    pub(super) idle_timeout: Duration,
    /// Whether a connection stays open after its last stream.
    pub(super) keeps_alive: bool,
}

/// h2 with its socket.
struct Protocol {
    frames: Connection<SharedSocket, Bytes>,
    socket: SharedSocket,
}

/// An open connection.
struct Driver<'a> {
    protocol: Protocol,
    /// Reports a GOAWAY frame.
    sender: SendRequest<Bytes>,
    shared: &'a SharedConnection,
    keeps_alive: bool,
    tuner: WindowTuner,
    liveness: Liveness,
    deadline: Deadline,
}

/// Runs a connection until it has ended. Returns the time at which it was opened, if it was.
pub(super) async fn run(
    shared: &SharedConnection,
    key: &ConnectionKey,
    connect_timeout: Duration,
    options: &DriverOptions,
    budget: Arc<WindowBudget>,
) -> Option<Instant> {
    let (sender, protocol) = match within(connect_timeout, open(shared, key, options)).await {
        Ok(Some(opened)) => opened,
        ended => {
            shared.set_closed(ended.err());
            return None;
        }
    };
    let opened_at = Instant::now();
    shared.set_open(sender.clone());
    let mut driver = Driver {
        protocol,
        sender,
        shared,
        keeps_alive: options.keeps_alive,
        tuner: WindowTuner::new(Rc::clone(&shared.window), budget),
        liveness: Liveness::new(options.idle_timeout, opened_at),
        deadline: Deadline::default(),
    };
    let ended = poll_fn(|cx| driver.poll(cx)).await;
    shared.set_closed(None);
    // h2 sends GOAWAY once no sender is left.
    let Driver { mut protocol, sender, .. } = driver;
    drop(sender);
    match ended {
        Ok(DriverEnd::Unused) => drop(timeout(CLOSE_TIME_MAX, poll_fn(|cx| protocol.poll_closed(cx))).await),
        Ok(DriverEnd::Closed) => {}
        Err(reason) => tracing::info!(address = %key.address, reason, "HTTP/2 connection to upstream failed"),
    }
    Some(opened_at)
}

/// Connects, and waits for the upstream's settings, because several streams could exceed its limit. One request leaves
/// earlier if the TLS handshake has confirmed HTTP/2. Returns `None` if the connection has already ended after that one.
async fn open(
    shared: &SharedConnection,
    key: &ConnectionKey,
    options: &DriverOptions,
) -> Result<Option<(SendRequest<Bytes>, Protocol)>, String> {
    let (stream, time) = open_kept(&options.resources.tls, key, Some(b"h2")).await?;
    options.resources.times_of(key).locked().record_connect(time);
    let is_confirmed = stream.has_agreed_protocol();
    let socket = SharedSocket::new(stream);
    let handshake = builder(options.head_bytes).handshake(socket.clone());
    let (sender, frames) = handshake.await.map_err(|error| error.to_string())?;
    let mut protocol = Protocol { frames, socket };
    if is_confirmed {
        shared.set_early(sender.clone());
    }

    let allows_streams = || !matches!(sender.current_max_send_streams(), 0 | STREAMS_UNKNOWN);
    let settings = poll_fn(|cx| match protocol.poll_closed(cx) {
        Poll::Ready(_) if shared.has_sent() && allows_streams() => Poll::Ready(Ok(false)),
        Poll::Ready(closed) => Poll::Ready(Err(closed.err().unwrap_or_else(|| "connection closed".to_owned()))),
        Poll::Pending if allows_streams() => Poll::Ready(Ok(true)),
        Poll::Pending => Poll::Pending,
    });
    let is_open = settings.await.map_err(|reason| {
        format!("HTTP/2 handshake failed: {reason}; check that the target speaks HTTP/2, and whether it needs TLS")
    })?;
    Ok(is_open.then_some((sender, protocol)))
}

fn builder(head_bytes: usize) -> Builder {
    let mut builder = Builder::new();
    builder
        .initial_max_send_streams(STREAMS_UNKNOWN)
        .enable_push(false)
        .max_header_list_size(u32::try_from(head_bytes).unwrap_or(u32::MAX))
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buffer_size(SEND_BUFFER_BYTES)
        .data_frame_budget(SMALL_FRAMES_BUDGET)
        .max_concurrent_reset_streams(CANCELLED_STREAMS.0)
        .reset_stream_duration(CANCELLED_STREAMS.1);
    builder
}

/// How a connection ended without an error.
enum DriverEnd {
    /// It has no streams and will get none.
    Unused,
    /// The upstream closed it.
    Closed,
}

impl Protocol {
    /// Transfers frames, and returns whether bytes were read. Ready when the connection has ended.
    fn poll(&mut self, cx: &mut Context<'_>) -> (Poll<Result<(), String>>, bool) {
        let polled = Pin::new(&mut self.frames).poll(cx).map_err(|error| error.to_string());
        let was_full = self.socket.is_full();
        let polled = match self.socket.poll_send(cx) {
            Poll::Ready(Err(error)) if polled.is_pending() => Poll::Ready(Err(error.to_string())),
            // h2 may wait for the room that is now free.
            Poll::Ready(Ok(())) if was_full => {
                cx.waker().wake_by_ref();
                polled
            }
            _ => polled,
        };
        (polled, self.socket.take_has_read())
    }

    fn poll_closed(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), String>> {
        self.poll(cx).0
    }
}

impl Driver<'_> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<DriverEnd, String>> {
        let shared = self.shared;
        let frames = &mut self.protocol.frames;
        shared.task.get_or_init(|| cx.waker().clone());
        if let Poll::Ready(bytes) = self.tuner.poll(cx, shared.streams(), || frames.ping_pong()) {
            // Fails only while earlier settings are not acknowledged, and an answered PING followed those.
            let _ = frames.set_initial_window_size(bytes);
        }
        let (polled, has_read) = self.protocol.poll(cx);
        if polled?.is_ready() {
            return Poll::Ready(Ok(DriverEnd::Closed));
        }
        self.update_room(cx);
        let is_idle = shared.streams() == 0;
        if is_idle && (shared.is_retired() || !self.keeps_alive) {
            return Poll::Ready(Ok(DriverEnd::Unused));
        }
        let has_request = shared.has_request.take();
        let has_response = shared.has_response.take();
        match self.liveness.decide(ConnectionEvents { has_read, has_request, has_response, is_idle }, Instant::now()) {
            LivenessAction::Expire => return Poll::Ready(Ok(DriverEnd::Unused)),
            LivenessAction::Abandon => return Poll::Ready(Err("no answer to a PING".to_owned())),
            LivenessAction::Ping => self.tuner.ping(|| self.protocol.frames.ping_pong()),
            LivenessAction::Wait(until) => {
                self.deadline.set(until);
                if self.deadline.poll(cx).is_pending() {
                    return Poll::Pending;
                }
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Determines how many streams the connection accepts. While the upstream does not read, it accepts none: their
    /// heads would pile up, even after the requests were cancelled.
    fn update_room(&mut self, cx: &mut Context<'_>) {
        if matches!(self.sender.poll_ready(cx), Poll::Ready(Err(_))) {
            self.shared.retire();
        }
        let streams_max = self.sender.current_max_send_streams().min(self.tuner.streams_max()).min(STREAMS_MAX);
        self.shared.streams_max.set(if self.protocol.socket.is_full() { 0 } else { streams_max });
    }
}
