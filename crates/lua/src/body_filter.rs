//! Runs Lua code of the phase `body_filter` for each piece of a response's body.

use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::{BodyFilter, Exchange};

use crate::call::{FilteredChunk, LuaPhase};
use crate::stored_exchange::StoredExchange;

/// Runs the code for one piece, and returns whether it succeeded.
pub(crate) type PieceCode = Box<dyn Fn(&mut Exchange<'_>, LuaPhase<'_>) -> bool>;

/// Filters the body of one response.
pub(crate) struct LuaFilter {
    run: PieceCode,
    exchange: StoredExchange,
    chunk: FilteredChunk,
    state: FilterState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FilterState {
    Running,
    /// A function failed. The rest of the body is withheld, and the response is aborted.
    BrokenOff,
    /// The last piece was sent, or a function ended the body early. Further pieces are dropped.
    Ended,
}

impl LuaFilter {
    pub(crate) fn new(run: PieceCode, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Self {
        let chunk = FilteredChunk { status: head.status, headers: head.headers.clone(), ..FilteredChunk::default() };
        Self { run, exchange: StoredExchange::new(exchange), chunk, state: FilterState::Running }
    }
}

impl BodyFilter for LuaFilter {
    fn filter(&mut self, data: &[u8], is_last: bool, out: &mut Vec<u8>) {
        let Self { run, exchange, chunk, state } = self;
        match state {
            FilterState::Running => {}
            FilterState::BrokenOff | FilterState::Ended => return,
        }
        chunk.data = data.to_vec();
        chunk.is_last = is_last;
        let phase = LuaPhase::BodyFilter(chunk);
        if !run(&mut exchange.exchange(), phase) {
            *state = FilterState::BrokenOff;
            return;
        }
        if chunk.is_last {
            *state = FilterState::Ended;
        }
        // A whole body is neither copied again, nor does its buffer stay with the filter.
        let data = std::mem::take(&mut chunk.data);
        if out.is_empty() { *out = data } else { out.extend(data) }
    }

    fn failure(&self) -> Option<&'static str> {
        (self.state == FilterState::BrokenOff).then_some("the body_filter of a plugin failed")
    }

    fn buffered_bytes(&self) -> usize {
        self.chunk.collected.capacity()
    }
}
