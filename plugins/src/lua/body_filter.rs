//! Runs Lua code of the phase `body_filter` for each piece of a response's body.

use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::{BodyFilter, Exchange};

use crate::lua::call::{FilteredChunk, LuaPhase};
use crate::lua::context::LuaContext;
use crate::lua::stored_exchange::StoredExchange;

/// Maximum length in bytes of a body that is kept for the phase `log`. Pieces that exceed it are left out.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// Runs the code for one piece, and returns whether it succeeded.
pub(crate) type PieceCode = Box<dyn Fn(&mut Exchange<'_>, LuaPhase<'_>) -> bool>;

/// Filters the body of one response.
pub(crate) struct LuaFilter {
    /// `None`: the filter only keeps a copy.
    run: Option<PieceCode>,
    /// Set if the filter keeps a copy of the body for the phase `log`.
    context: Option<LuaContext>,
    exchange: StoredExchange,
    chunk: FilteredChunk,
    state: FilterState,
    /// The state after the code has failed.
    on_failure: FilterState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FilterState {
    Running,
    /// A function failed. The rest of the body is sent unchanged.
    Failed,
    /// A function failed. The rest of the body is withheld, and the response is aborted.
    BrokenOff,
    /// The last piece was sent, or a function ended the body early. Further pieces are dropped.
    Ended,
}

impl LuaFilter {
    /// `context`: where the filter keeps a copy of the body.
    pub(crate) fn new(
        run: Option<PieceCode>,
        context: Option<LuaContext>,
        exchange: &mut Exchange<'_>,
        head: &ResponseHead,
    ) -> Self {
        let chunk = FilteredChunk { status: head.status, headers: head.headers.clone(), ..FilteredChunk::default() };
        let (state, on_failure) = (FilterState::Running, FilterState::Failed);
        Self { run, context, exchange: StoredExchange::new(exchange), chunk, state, on_failure }
    }

    /// Makes a failure of the code abort the response.
    #[cfg(feature = "lua")]
    pub(crate) fn breaking_off(self) -> Self {
        Self { on_failure: FilterState::BrokenOff, ..self }
    }
}

impl BodyFilter for LuaFilter {
    fn filter(&mut self, data: &[u8], is_last: bool, out: &mut Vec<u8>) {
        if let Some(context) = &self.context {
            context.extend_response_body(data, KEPT_BYTES_MAX);
        }
        let Self { run: Some(run), exchange, chunk, state, on_failure, .. } = self else {
            return out.extend_from_slice(data);
        };
        match state {
            FilterState::Running => {}
            FilterState::Failed => return out.extend_from_slice(data),
            FilterState::BrokenOff | FilterState::Ended => return,
        }
        (chunk.data, chunk.is_last) = (data.to_vec(), is_last);
        let phase = LuaPhase::BodyFilter(chunk);
        if !run(&mut exchange.exchange(), phase) {
            *state = *on_failure;
            if *state == FilterState::BrokenOff {
                return;
            }
            out.append(&mut std::mem::take(&mut chunk.collected));
        } else if chunk.is_last {
            *state = FilterState::Ended;
        }
        out.append(&mut chunk.data);
    }

    fn keeps_length(&self) -> bool {
        self.run.is_none()
    }

    fn failure(&self) -> Option<&'static str> {
        (self.state == FilterState::BrokenOff).then_some("the body_filter of a plugin failed")
    }

    fn buffered_bytes(&self) -> usize {
        let kept = self.context.as_ref().and_then(|context| Some(context.response_body()?.len()));
        self.chunk.collected.capacity() + kept.unwrap_or_default()
    }
}
