//! The body of a response to a client: reads it from its source, passes it through the body filters of plugins, and
//! compresses it.

mod filter_steps;
mod in_memory;

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use tidegate_core::http1::body::Slices;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::log_throttled;
use tidegate_core::plugin::chain::BodyFilters;

use crate::buffering::backlog::{BACKLOG_BYTES_MIN, Backlog};
use crate::buffering::download::QueuedDownload;
use crate::buffering::spool::Spool;
use crate::exchange::compressor::{Compressor, STEP_BYTES_MAX};
use crate::exchange::filtering::{FilterEnding, run_filters};
use crate::exchange::response_memory::ResponseMemory;
use crate::exchange::response_source::ResponseBodySource;
use crate::grpc::GrpcStatus;
use crate::hint::rarely;
use crate::io::deadline::Deadline;
use crate::shedding::waiting::Awaited;
use crate::upstream::body_source::BodySource;
use crate::upstream::download::Download;
use crate::upstream::failure::ResponseFault;

/// Length in bytes of the longest read from an upstream. A much longer piece is a body that is given whole.
const PIECE_BYTES_MAX: usize = 256 * 1024;

/// The body of one response.
pub struct ResponseBody {
    source: ResponseBodySource,
    /// The initial length of a `ResponseBodySource::Bytes`, or 0. Its buffer is freed only after its last byte.
    given_bytes: usize,
    filters: BodyFilters,
    /// Follows the filters; `None` after the end of the body, too.
    compressor: Option<Box<Compressor>>,
    /// Whether the data passes filters, a compressor or a backlog.
    is_filtered: bool,
    /// Output of the filters and the compressor.
    filtered: Vec<u8>,
    /// Number of bytes of `filtered` that were consumed.
    consumed: usize,
    /// Long output, which follows `filtered`.
    backlog: Option<Box<Backlog>>,
    ending: FilterEnding,
    /// Whether all filters have received the end of the body.
    is_flushed: bool,
    /// The trailers that have passed the filters.
    trailers: Option<Box<HeaderMap>>,
}

impl ResponseBody {
    pub fn new(source: ResponseBodySource, filters: BodyFilters, compressor: Option<Box<Compressor>>) -> Self {
        let is_filtered = !filters.is_empty() || compressor.is_some();
        let mut body = Self {
            given_bytes: if let ResponseBodySource::Bytes(bytes) = &source { bytes.len() } else { 0 },
            source,
            filters,
            compressor,
            is_filtered,
            filtered: Vec::new(),
            consumed: 0,
            backlog: None,
            ending: FilterEnding::default(),
            is_flushed: !is_filtered,
            trailers: None,
        };
        if rarely(body.given_bytes > BACKLOG_BYTES_MIN)
            && !is_filtered
            && let ResponseBodySource::Bytes(bytes) = &mut body.source
        {
            body.backlog = Some(Backlog::new(std::mem::take(bytes), body.given_bytes));
            body.is_filtered = true;
        }
        body
    }

    pub fn empty() -> Self {
        Self::new(ResponseBodySource::Bytes(Bytes::new()), BodyFilters::new(), None)
    }

    /// Lets the worker of an exchange watch the CPU time and the memory that the filters take.
    #[inline(always)]
    pub(super) fn report_to(&mut self, memory: impl FnOnce() -> ResponseMemory) {
        if rarely(!self.filters.is_empty()) {
            self.ending.memory = Some(Box::new(memory()));
        }
    }

    /// Waits until data is ready, or the body has ended.
    pub fn poll_data<B: BodySource>(
        &mut self,
        cx: &mut Context<'_>,
        client: &mut B,
        deadline: &mut Deadline,
    ) -> Poll<Result<(), ResponseFault>> {
        loop {
            if self.ready() > 0 || self.is_ended() {
                return Poll::Ready(Ok(()));
            }
            if rarely(self.backlog.is_some()) {
                return self.poll_backlog(cx);
            }
            let polled = match self.source.poll_data(cx, client, deadline) {
                Poll::Ready(Err(fault)) => return Poll::Ready(self.end_after(fault)),
                polled => polled.map(drop),
            };
            if !rarely(self.is_filtered) {
                return polled.map(Ok);
            }
            match (polled, &mut self.compressor) {
                // A stream of events must not wait in the compressor for the next event.
                (Poll::Pending, Some(compressor)) if compressor.holds_data() => {
                    (self.consumed, self.filtered) = (0, compressor.flush()?);
                }
                (Poll::Pending, _) => return Poll::Pending,
                (Poll::Ready(()), Some(compressor)) => {
                    ready!(compressor.poll_turn(cx));
                    ready!(self.poll_filter(cx, STEP_BYTES_MAX))?;
                    self.compress()?;
                }
                (Poll::Ready(()), None) => {
                    // A body that is given whole is copied in pieces, unless a filter may expect it in one.
                    let bytes_max = if self.keeps_length() { PIECE_BYTES_MAX } else { usize::MAX };
                    ready!(self.poll_filter(cx, bytes_max))?;
                }
            }
            if self.filtered.len() > BACKLOG_BYTES_MIN {
                let allocated_bytes = self.filtered.capacity();
                self.backlog = Some(Backlog::new(std::mem::take(&mut self.filtered).into(), allocated_bytes));
            } else if self.ending.has_begun() && !self.is_flushed && self.ready() == 0 {
                // Unlike `wake_by_ref`, this lets the runtime look for new requests before it polls the task again.
                ready!(pin!(tokio::task::yield_now()).poll(cx));
            }
        }
    }

    /// Does the work that must not wait for a slow client. Call it whenever the transfer of the body is pending.
    pub fn keep_moving<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B) {
        if self.consumed == self.filtered.len() {
            self.filtered = Vec::new();
            self.consumed = 0;
        }
        match &mut self.source {
            ResponseBodySource::Upstream(download) => download.keep_moving(cx, client),
            ResponseBodySource::Cached(body) => body.keep_moving(cx, client),
            ResponseBodySource::Queued(body) => body.keep_moving(cx, client),
            ResponseBodySource::Bytes(_) | ResponseBodySource::Stream(..) => {}
        }
    }

    /// Returns the connection over which the rest of the body will arrive; `None` if no upstream sends any, or if the
    /// next data comes from the disk.
    pub(crate) fn awaited(&self) -> Option<Awaited> {
        if matches!(self.source, ResponseBodySource::Queued(_)) || self.backlog.is_some() {
            return None;
        }
        let download = self.source.download().filter(|download| !download.is_ended())?;
        Some(if download.has_own_socket() { Awaited::Socket } else { Awaited::SharedSocket })
    }

    /// Whether the service has the whole request, and sends the response only as fast as the client reads it.
    pub fn holds_up_service(&self) -> bool {
        let download = match &self.source {
            ResponseBodySource::Upstream(download) => Some(download),
            ResponseBodySource::Cached(body) => body.direct(),
            ResponseBodySource::Bytes(_) | ResponseBodySource::Queued(_) | ResponseBodySource::Stream(..) => None,
        };
        download.is_some_and(|download| !download.is_ended() && download.is_upload_finished())
    }

    /// Lets `run_ahead` receive the body into `spool`, until the client has caught up.
    pub fn queue_in(&mut self, spool: &Arc<Spool>) {
        if let Some(download) = self.source.take_download() {
            self.source = ResponseBodySource::Queued(QueuedDownload::new(download, Arc::clone(spool)));
        }
    }

    /// As `QueuedDownload::run_ahead`, for a body for which `queue_in` was called.
    pub fn run_ahead<B: BodySource>(&mut self, cx: &mut Context<'_>, client: &mut B, spare_bytes: usize) -> bool {
        match &mut self.source {
            ResponseBodySource::Queued(body) => body.run_ahead(cx, client, spare_bytes),
            _ => true,
        }
    }

    /// Whether the service has nothing left to send or to receive.
    pub fn is_service_done(&self) -> bool {
        self.source.download().is_none_or(|download| download.is_last() && download.is_upload_finished())
    }

    /// Returns the status with which a gRPC call has ended.
    pub fn grpc_status(&self) -> Option<GrpcStatus> {
        self.source.download()?.grpc_status()
    }

    /// Returns why a gRPC call broke off, if the gateway has ended it with a status.
    pub(crate) fn call_fault(&self) -> Option<&ResponseFault> {
        self.source.download()?.call_fault()
    }

    /// Ends the body with the message of the first filter that can report a fault of the upstream. Returns the fault if
    /// there is no such filter. Later filters get no final chunk, so that none takes the body for complete.
    #[cold]
    fn end_after(&mut self, fault: ResponseFault) -> Result<(), ResponseFault> {
        if !matches!(fault, ResponseFault::Broken(_) | ResponseFault::Timeout) {
            return Err(fault);
        }
        let mut message = Vec::new();
        let Some(position) = self.filters.iter_mut().position(|filter| filter.report_break(&mut message)) else {
            return Err(fault);
        };
        log_throttled!(info, by: fault.to_string(), %fault, "response body is incomplete");
        self.consumed = 0;
        self.filtered = Vec::new();
        run_filters(&mut self.filters[position + 1..], &message, false, &mut self.filtered)?;
        self.source = ResponseBodySource::Bytes(Bytes::new());
        self.is_flushed = true;
        self.compress()
    }

    /// Replaces the output of the filters by its compressed form.
    fn compress(&mut self) -> Result<(), ResponseFault> {
        if let Some(compressor) = &mut self.compressor {
            self.filtered = compressor.compress(&self.filtered, self.is_flushed)?;
        }
        if self.is_flushed {
            self.compressor = None;
        }
        Ok(())
    }

    fn keeps_length(&self) -> bool {
        self.filters.iter().all(|filter| filter.keeps_length())
    }

    /// Returns the number of bytes that are ready.
    pub fn ready(&self) -> usize {
        if self.is_filtered { self.filtered.len() - self.consumed } else { self.source.ready() }
    }

    /// Adds the data that is ready to `into`.
    #[inline(always)]
    pub fn slices<'a>(&'a self, into: &mut Slices<'a>) {
        if self.is_filtered {
            into.push(&self.filtered[self.consumed..]);
        } else {
            self.source.slices(into);
        }
    }

    /// Removes the first `length` bytes of the data that is ready.
    pub fn consume(&mut self, length: usize) {
        if self.is_filtered {
            self.consumed += length;
        } else {
            self.source.consume(length);
        }
    }

    /// Whether nothing follows the data that is ready: no data, and no trailers.
    pub fn is_last(&self) -> bool {
        match &self.source {
            _ if self.is_filtered => self.is_flushed && self.backlog.is_none() && self.trailers.is_none(),
            ResponseBodySource::Bytes(_) => true,
            ResponseBodySource::Upstream(download) => download.is_last(),
            ResponseBodySource::Cached(body) => body.is_last(),
            ResponseBodySource::Queued(body) => body.is_last(),
            ResponseBodySource::Stream(stream, _) => stream.is_none(),
        }
    }

    /// Whether the whole body was received and consumed.
    pub fn is_ended(&self) -> bool {
        self.is_flushed && self.filtered.len() == self.consumed && self.source.is_ended() && self.backlog.is_none()
    }

    /// Returns the number of bytes that were not consumed, including those not yet received. `None` if the length is
    /// unknown.
    pub fn remaining(&self) -> Option<u64> {
        if self.is_filtered {
            (self.is_ended() && self.trailers.is_none()).then_some(0)
        } else {
            self.source.remaining()
        }
    }

    /// Whether the request was sent to the upstream completely, or sending it failed.
    pub fn is_upload_finished(&self) -> bool {
        self.source.download().is_none_or(Download::is_upload_finished)
    }

    pub(crate) fn is_given_whole(&self) -> bool {
        self.given_bytes > 0
    }

    /// Returns the size in bytes of the buffers that hold the body's data.
    pub fn buffer_bytes(&self) -> usize {
        self.filtered.capacity()
            + self.backlog.as_ref().map_or(0, |backlog| backlog.memory_bytes())
            + self.filters.iter().map(|filter| filter.buffered_bytes()).sum::<usize>()
            + match &self.source {
                ResponseBodySource::Upstream(download) => download.buffer_bytes(),
                ResponseBodySource::Cached(body) => body.download().map_or(0, Download::buffer_bytes),
                ResponseBodySource::Queued(body) => body.buffer_bytes(),
                ResponseBodySource::Bytes(bytes) if self.is_filtered && bytes.is_empty() => 0,
                ResponseBodySource::Bytes(_) => self.given_bytes,
                ResponseBodySource::Stream(_, bytes) => bytes.len(),
            }
    }

    /// Returns the trailers. Call it once, after the end of the body.
    pub fn take_trailers(&mut self) -> Option<HeaderMap> {
        match &mut self.source {
            _ if self.trailers.is_some() => self.trailers.take().map(|trailers| *trailers),
            ResponseBodySource::Upstream(download) => download.take_trailers(),
            ResponseBodySource::Cached(body) => body.take_trailers(),
            ResponseBodySource::Queued(body) => body.take_trailers(),
            ResponseBodySource::Bytes(_) | ResponseBodySource::Stream(..) => None,
        }
    }

    /// Lets a later response from an upstream reuse the allocations of `head`.
    #[inline(always)]
    pub fn recycle(&mut self, head: Box<ResponseHead>) {
        if let ResponseBodySource::Upstream(download) = &mut self.source {
            download.recycle(head);
        }
    }

    /// Returns the upstream's part of the body, which gives access to the connection for a tunnel.
    pub fn into_download(mut self) -> Option<Download> {
        self.source.take_download()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use tidegate_core::plugin::BodyFilter;
    use tidegate_core::plugin::chain::LONG_BODY_BYTES;

    use super::*;
    use crate::cache::detached::NoClient;

    /// Holds the body back until its end, and appends `!`.
    struct Holding(Vec<u8>);

    impl BodyFilter for Holding {
        fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
            self.0.extend_from_slice(chunk);
            if is_last {
                out.append(&mut self.0);
                out.push(b'!');
            }
        }

        fn buffered_bytes(&self) -> usize {
            self.0.len()
        }
    }

    #[test]
    fn a_step_ends_one_filter_that_holds_a_long_body() {
        for (filters, length, steps) in [(3, LONG_BODY_BYTES, 3), (1, LONG_BODY_BYTES, 1), (3, 100, 1)] {
            let holding = (0..filters).map(|_| Box::new(Holding(Vec::new())) as Box<dyn BodyFilter>);
            let mut body =
                ResponseBody::new(ResponseBodySource::Bytes(vec![0; length].into()), holding.collect(), None);
            let cx = &mut Context::from_waker(Waker::noop());
            let ready_at =
                (1..10).find(|_| body.poll_data(cx, &mut NoClient::default(), &mut Deadline::default()).is_ready());
            assert_eq!((ready_at, body.ready(), body.is_last()), (Some(steps), length + filters, true));
        }
    }
}
