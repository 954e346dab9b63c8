//! Receives the body of a response from an HTTP/1 upstream. Meanwhile it sends the rest of a streamed request body.

use std::rc::Rc;
use std::task::{Context, Poll};

use http::HeaderMap;
use tidegate_core::http1::body::{BodyDecoder, Slices};
use tidegate_core::http1::framing::Framing;
use tidegate_core::http1::response::ResponseHead;

use crate::io::buffer::{Buffer, BufferPool};
use crate::io::deadline::{Deadline, IdleTime};
use crate::upstream::body_source::{BodySource, ClientFault};
use crate::upstream::connection_count::UpstreamPermit;
use crate::upstream::failure::ResponseFault;
use crate::upstream::http1::{Http1Connection, READ_BYTES};
use crate::upstream::origin::IoTimeouts;
use crate::upstream::pool::ConnectionPool;
use crate::upstream::stream::UpstreamStream;
use crate::upstream::upload::UploadFault;

/// The body of a response that is being received. At its end, the connection returns to the pool. Dropping the value
/// earlier closes the connection.
pub(super) struct Http1Download {
    /// `None` after the whole body was received.
    connection: Option<Box<Http1Connection>>,
    timeouts: IoTimeouts,
    idle_time: IdleTime,
    /// Current size in bytes of the read buffer for long bodies.
    read_bytes: usize,
    /// Maximum of `read_bytes`.
    read_bytes_max: usize,
    pool: Rc<ConnectionPool>,
    buffers: Rc<BufferPool>,
    /// Boxed, because trailers are rare, and the value is moved several times.
    trailers: Option<Box<HeaderMap>>,
}

/// The methods are those of `Download`, which describes them.
impl Http1Download {
    pub(super) fn new(
        connection: Box<Http1Connection>,
        timeouts: IoTimeouts,
        pool: Rc<ConnectionPool>,
        buffers: Rc<BufferPool>,
    ) -> Self {
        Self {
            connection: Some(connection),
            timeouts,
            idle_time: IdleTime::default(),
            read_bytes: READ_BYTES,
            read_bytes_max: READ_BYTES,
            pool,
            buffers,
            trailers: None,
        }
    }

    #[inline(always)]
    pub(super) fn begin(&mut self, framing: Framing, (read_bytes, read_bytes_max): (usize, usize)) {
        self.read_bytes = read_bytes;
        self.read_bytes_max = read_bytes_max;
        if let Some(connection) = &mut self.connection {
            connection.body = BodyDecoder::new(framing);
        }
        self.finish_exchange();
    }

    pub(super) fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        source: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        let mut waits_for_client = false;
        if let Some(connection) = self.connection.as_mut().filter(|connection| !connection.upload.is_finished()) {
            let Http1Connection { upload, stream, .. } = &mut **connection;
            match upload.poll(cx, stream, &[], source) {
                Poll::Ready(Err(UploadFault::Client(fault))) => return self.fail(ResponseFault::Client(fault)),
                // The response may still arrive completely. The connection is closed afterwards.
                Poll::Ready(Ok(()) | Err(UploadFault::Upstream)) => {}
                Poll::Pending => waits_for_client = upload.waits_for_client(),
            }
        }
        loop {
            let Some(connection) = &mut self.connection else { return Poll::Ready(Ok(())) };
            match connection.decode() {
                Ok(0) => {}
                Ok(_) => return Poll::Ready(Ok(())),
                Err(reason) => return self.fail(ResponseFault::Broken(reason.into())),
            }
            if connection.body.is_ended() {
                self.finish_exchange();
                continue;
            }
            let size = match connection.body.remaining() {
                Some(left) if left <= READ_BYTES as u64 => READ_BYTES,
                _ => self.read_bytes,
            };
            match connection.poll_read_more(cx, size, &self.buffers) {
                Poll::Ready(Ok(0)) => match connection.body.connection_closed() {
                    Ok(()) => self.connection = None,
                    Err(reason) => return self.fail(ResponseFault::Broken(reason.into())),
                },
                Poll::Ready(Ok(_)) => {
                    self.idle_time.reset();
                    connection.has_read_body = true;
                    // The buffer size doubles while the upstream fills the buffer.
                    if size > READ_BYTES && connection.is_full() {
                        self.read_bytes = (2 * self.read_bytes).min(self.read_bytes_max);
                    }
                }
                Poll::Ready(Err(error)) => return self.fail(ResponseFault::Broken(error.to_string().into())),
                Poll::Pending => {
                    connection.fit_buffers(&self.buffers);
                    deadline.set(if waits_for_client {
                        source.fails_at()
                    } else {
                        self.idle_time.fails_at(self.timeouts.read)
                    });
                    return match deadline.poll(cx) {
                        Poll::Ready(()) if waits_for_client => self.fail(ResponseFault::Client(ClientFault::Timeout)),
                        Poll::Ready(()) => self.fail(ResponseFault::Timeout),
                        Poll::Pending => Poll::Pending,
                    };
                }
            }
        }
    }

    pub(super) fn keep_moving(&mut self) {
        if let Some(connection) = &mut self.connection {
            connection.fit_buffers(&self.buffers);
        }
    }

    pub(super) fn ready(&self) -> usize {
        self.connection.as_ref().map_or(0, |connection| connection.body.ready())
    }

    #[inline(always)]
    pub(super) fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if let Some(connection) = &self.connection {
            connection.slices(into);
        }
    }

    #[inline(always)]
    pub(super) fn consume(&mut self, length: usize) {
        if let Some(connection) = &mut self.connection {
            connection.consume(length);
            if connection.body.is_ended() {
                self.finish_exchange();
            }
        }
    }

    pub(super) fn is_last(&self) -> bool {
        self.connection.as_ref().is_none_or(|connection| connection.body.is_last())
    }

    pub(super) fn is_ended(&self) -> bool {
        self.connection.is_none()
    }

    pub(super) fn is_upload_finished(&self) -> bool {
        self.connection.as_ref().is_none_or(|connection| connection.upload.is_finished())
    }

    pub(super) fn remaining(&self) -> Option<u64> {
        self.connection.as_ref().map_or(Some(0), |connection| connection.body.remaining())
    }

    pub(super) fn buffer_bytes(&self) -> usize {
        self.connection.as_ref().map_or(0, |connection| connection.buffer_bytes())
    }

    pub(super) fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take().map(|trailers| *trailers)
    }

    pub(super) fn recycle(&mut self, head: Box<ResponseHead>) {
        self.buffers.put_head(head);
    }

    pub(super) fn into_tunnel(mut self) -> Option<(UpstreamStream, Buffer, UpstreamPermit)> {
        Some(self.connection.take()?.into_parts())
    }

    pub(super) fn idle_timeout(&self) -> std::time::Duration {
        self.timeouts.read
    }

    /// Closes the connection and returns the error.
    #[cold]
    fn fail(&mut self, fault: ResponseFault) -> Poll<Result<(), ResponseFault>> {
        self.connection = None;
        Poll::Ready(Err(fault))
    }

    /// Ends the exchange if the whole body was consumed. Returns the connection to the pool if another request can be
    /// sent over it.
    #[inline(always)]
    fn finish_exchange(&mut self) {
        if self.connection.as_ref().is_none_or(|connection| !connection.body.is_ended()) {
            return;
        }
        if let Some(mut connection) = self.connection.take() {
            self.trailers = connection.body.take_trailers().map(Box::new);
            if connection.upload.is_done() && connection.is_reusable() {
                connection.release_buffers(&self.buffers);
                self.pool.put(connection);
            }
        }
    }
}
