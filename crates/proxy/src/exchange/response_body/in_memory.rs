//! Keeps a slow client from holding a long body in memory that plugins have collected or made.

use std::sync::Arc;
use std::task::{Context, Poll, ready};

use crate::buffering::backlog::{BACKLOG_BYTES_MIN, Backlog};
use crate::buffering::download::unreadable;
use crate::buffering::spool::Spool;
use crate::exchange::filtering::run_filters;
use crate::exchange::response_body::ResponseBody;
use crate::exchange::response_source::ResponseBodySource;
use crate::upstream::failure::ResponseFault;

impl ResponseBody {
    /// Whether the gateway holds a long body that plugins have collected or made.
    pub(in crate::exchange) fn is_in_memory(&self) -> bool {
        let holds_given_body = self.given_bytes > BACKLOG_BYTES_MIN && !self.given_rest().is_empty();
        self.backlog.is_some() || (holds_given_body && self.compressor.is_none())
    }

    /// As `Backlog::move_out`, for a body that `is_in_memory`.
    pub(in crate::exchange) fn move_out(
        &mut self,
        cx: &mut Context<'_>,
        spool: &Arc<Spool>,
        plentiful_bytes: usize,
    ) -> bool {
        if self.backlog.is_none() {
            self.filter_given_rest();
        }
        self.backlog.as_mut().is_some_and(|backlog| backlog.move_out(cx, spool, plentiful_bytes))
    }

    /// As `ResponseMemory::clear`.
    pub(in crate::exchange) fn clear_memory(&mut self) {
        self.ending.memory.iter_mut().for_each(|memory| memory.clear());
    }

    /// Returns what the filters have yet to get of a body that is given whole.
    fn given_rest(&self) -> &[u8] {
        if let ResponseBodySource::Bytes(bytes) = &self.source { bytes } else { &[] }
    }

    /// Makes `given_rest` the backlog, if the filters only pass it on and the node has memory for their copies.
    fn filter_given_rest(&mut self) {
        if !self.keeps_length() {
            return;
        }
        let Ok(_copies) = self.ending.reserve_copies(self.given_rest().len()) else { return };
        let ResponseBodySource::Bytes(rest) = &mut self.source else { return };
        let mut output = Vec::with_capacity(rest.len());
        // A filter that fails reports that again for the end of the body.
        if run_filters(&mut self.filters, &std::mem::take(rest), false, &mut output).is_ok() {
            let allocated_bytes = output.capacity();
            self.backlog = Some(Backlog::new(output.into(), allocated_bytes));
        }
    }

    /// Makes the next piece of the backlog ready.
    #[inline(never)]
    pub(super) fn poll_backlog(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ResponseFault>> {
        let Some(backlog) = &mut self.backlog else { return Poll::Ready(Ok(())) };
        self.filtered = ready!(backlog.poll_take(cx)).map_err(|error| unreadable(&error))?;
        self.consumed = 0;
        self.backlog.take_if(|backlog| backlog.is_empty());
        Poll::Ready(Ok(()))
    }
}
