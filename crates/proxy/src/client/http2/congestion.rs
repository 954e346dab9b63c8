//! Keeps the requests for a stalled service from blocking the others on their HTTP/2 connection.
//!
//! They share its flow-control window and its maximum number of streams. The window grows by the data that cannot be
//! forwarded. Before the streams run out, a GOAWAY frame makes the client continue on a new connection.

use std::task::Context;
use std::time::Duration;

use h2::server::Connection;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;

use crate::client::http2::connection::Http2Connection;
use crate::client::http2::memory::UnsentData;
use crate::io::deadline::Deadline;

/// Maximum number of streams of one connection. Many clients open no second connection when one is full, and hyper
/// fails a queued request at a GOAWAY frame. So the streams must last until a stalled service is recognised.
pub(super) const STREAMS_MAX: u32 = 1024;
/// Number of streams from which a GOAWAY frame may be sent. The rest is for the requests that cross the frame.
const CROWDED_STREAMS: u32 = STREAMS_MAX / 2;
/// Number of those streams that must wait for stalled services.
const STALLED_STREAMS: u32 = STREAMS_MAX / 4;
/// Initial flow-control window in bytes for all request bodies of one connection.
pub(super) const CONNECTION_WINDOW_BYTES: u32 = 1024 * 1024;
/// The window grows in steps of this many bytes.
const STEP_BYTES: usize = CONNECTION_WINDOW_BYTES as usize / 2;
/// Maximum growth in bytes; keeps the window below the 2 GiB that HTTP/2 allows.
const GROWTH_BYTES_MAX: usize = 1 << 30;
/// Maximum time between two checks of a congested connection.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The state of one connection.
#[derive(Default)]
pub(super) struct Congestion {
    has_sent_goaway: bool,
    /// The part of the window that was added for a long distance.
    widened_bytes: u32,
    /// The part of the window that was added for data that cannot be forwarded.
    blocked_bytes: u32,
    next_check: Deadline,
}

impl Congestion {
    /// Records that the window of each stream is now `bytes`. Returns the window of the connection.
    pub(super) fn widen(&mut self, bytes: u32) -> u32 {
        self.widened_bytes = bytes;
        self.window_bytes()
    }

    /// Whether `relieve` has to be called.
    #[inline]
    pub(super) fn is_possible(&self, served: &Http2Connection) -> bool {
        self.blocked_bytes > 0 || served.memory.unread_bytes() >= STEP_BYTES || self.is_crowded(served)
    }

    /// Adjusts the window, and sends the GOAWAY frame if it is due. The task is woken for the next check.
    #[cold]
    pub(super) fn relieve<S: AsyncRead + AsyncWrite + Unpin>(
        &mut self,
        cx: &mut Context<'_>,
        protocol: &mut Connection<S, UnsentData>,
        served: &Http2Connection,
    ) {
        let now = Instant::now();
        self.next_check.set(now + CHECK_INTERVAL);
        let mut needs_poll = self.next_check.poll(cx).is_ready();

        let steps = served.memory.blocked_bytes(now.into_std()).min(GROWTH_BYTES_MAX) / STEP_BYTES;
        let blocked_bytes = (steps * STEP_BYTES) as u32;
        if std::mem::replace(&mut self.blocked_bytes, blocked_bytes) != blocked_bytes {
            protocol.set_target_window_size(self.window_bytes());
            needs_poll = true;
        }

        let open = &served.connection.open;
        if self.is_crowded(served) && open.waiting().stalled_on(open.slot(), now.into_std()) >= STALLED_STREAMS {
            self.has_sent_goaway = true;
            protocol.graceful_shutdown();
            needs_poll = true;
        }

        if needs_poll {
            cx.waker().wake_by_ref();
        }
    }

    fn window_bytes(&self) -> u32 {
        CONNECTION_WINDOW_BYTES + self.widened_bytes + self.blocked_bytes
    }

    fn is_crowded(&self, served: &Http2Connection) -> bool {
        served.memory.streams() >= CROWDED_STREAMS && !self.has_sent_goaway
    }
}
