//! Runs one step of the body filters, once it has its memory and its turn.

use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tidegate_core::http1::body::Slices;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;

use crate::buffering::request_body::SHORT_BODY_BYTES_MAX;
use crate::exchange::filtering::run_filters;
use crate::exchange::response_body::{PIECE_BYTES_MAX, ResponseBody};
use crate::exchange::response_source::ResponseBodySource;
use crate::representation;
use crate::upstream::failure::ResponseFault;

/// The part of the rest of a body for which memory is reserved if the filters pass it on unchanged. They keep only an
/// excerpt, such as a payload for the log.
const EXCERPT_BYTES: u64 = 1 << 20;

const NO_ROOM: &str = "client_memory_max is reached: raise that setting, or add memory";

impl ResponseBody {
    /// Returns the length to which filters will decompress the body; 0 until they have all of it.
    fn inflated_bytes(&self) -> usize {
        if self.source.is_ended() { self.filters.iter().map(|filter| filter.inflated_bytes()).sum() } else { 0 }
    }

    /// As `filter`, within the memory for clients: waits before the filters collect a long body, and fails if what they
    /// have made has no room.
    #[inline(never)]
    pub(super) fn poll_filter(&mut self, cx: &mut Context<'_>, bytes_max: usize) -> Poll<Result<(), ResponseFault>> {
        let collecting = self.filters.iter().filter(|filter| filter.stage() != FilterStage::Copy);
        let collected_bytes = collecting.map(|filter| filter.buffered_bytes()).sum();
        let piece_bytes = self.source.ready().min(bytes_max);
        let is_given_whole = piece_bytes > 2 * PIECE_BYTES_MAX;
        ready!(self.poll_room(cx, collected_bytes, is_given_whole))?;

        // Any piece may complete what the filters have collected, which they then parse.
        let parsed_bytes = if self.keeps_length() { 0 } else { self.inflated_bytes().max(collected_bytes) };
        if parsed_bytes >= LONG_BODY_BYTES || is_given_whole {
            ready!(self.ending.poll_turn(cx));
        }

        // A full buffer doubles for the next piece.
        let expected_bytes = self.buffer_bytes() + collected_bytes + piece_bytes.min(PIECE_BYTES_MAX);
        let _copies = self.ending.reserve_copies(piece_bytes)?;
        self.filter(bytes_max)?;
        let made_bytes = self.buffer_bytes().saturating_sub(expected_bytes);
        // Filters that only pass the body on may end in a later step.
        let is_complete = self.is_flushed || (self.ending.has_begun() && !self.filtered.is_empty());
        let Some(memory) = &mut self.ending.memory else { return Poll::Ready(Ok(())) };
        if !memory.admits(made_bytes) {
            self.filtered = Vec::new();
            return Poll::Ready(Err(memory.cut_off(NO_ROOM.to_owned())));
        }
        if is_complete {
            memory.pass_on(self.filtered.len());
        }
        Poll::Ready(Ok(()))
    }

    /// Waits until the filters may take the memory for their next step.
    fn poll_room(
        &mut self,
        cx: &mut Context<'_>,
        collected_bytes: usize,
        is_given_whole: bool,
    ) -> Poll<Result<(), ResponseFault>> {
        let inflated_bytes = self.inflated_bytes();
        let keeps_length = self.keeps_length();
        let Some(memory) = &mut self.ending.memory else { return Poll::Ready(Ok(())) };

        let room = if inflated_bytes > LONG_BODY_BYTES {
            memory.poll_inflation(cx, inflated_bytes)
        } else if self.source.is_ended() {
            Poll::Ready(Ok(()))
        } else if collected_bytes <= SHORT_BODY_BYTES_MAX && !is_given_whole {
            memory.release();
            Poll::Ready(Ok(()))
        } else if keeps_length {
            let excerpt_bytes = self.source.remaining().unwrap_or(u64::MAX).min(EXCERPT_BYTES);
            memory.poll_room(cx, collected_bytes, Some(excerpt_bytes))
        } else {
            memory.poll_room(cx, collected_bytes, self.source.remaining())
        };
        room.map_err(|_| memory.cut_off(NO_ROOM.to_owned()))
    }

    /// Passes at most `bytes_max` bytes of the data that the source has ready through the filters.
    fn filter(&mut self, bytes_max: usize) -> Result<(), ResponseFault> {
        let mut slices = Slices::new();
        self.source.slices(&mut slices);
        let length = slices.iter().map(|piece| piece.len()).sum::<usize>().min(bytes_max);
        (self.consumed, self.filtered) = (0, Vec::with_capacity(length));
        let mut left = length;
        for piece in &slices {
            let piece = &piece[..piece.len().min(left)];
            run_filters(&mut self.filters, piece, false, &mut self.filtered)?;
            left -= piece.len();
        }
        drop(slices);
        self.source.consume(length);
        if !self.source.is_ended() {
            return Ok(());
        }
        if self.is_given_whole() {
            // Frees it, because the filters have their copy.
            self.source = ResponseBodySource::Bytes(Bytes::new());
        }
        // The final chunk makes the filters decompress, so it follows in the next step, which first reserves that memory.
        if length > 0 && self.inflated_bytes() > LONG_BODY_BYTES {
            return Ok(());
        }
        if !self.ending.has_begun() {
            let mut trailers = self.take_trailers();
            self.filters.iter_mut().for_each(|filter| filter.trailers(&mut trailers));
            if let Some(trailers) = &mut trailers
                && (self.compressor.is_some() || !self.keeps_length())
            {
                representation::mark_changed(trailers, None);
            }
            self.trailers = trailers.map(Box::new);
        }
        self.is_flushed = self.ending.step(&mut self.filters, &mut self.filtered)?;
        Ok(())
    }
}
