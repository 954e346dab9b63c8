//! Passes the pieces and the end of a response body through the body filters of plugins.

use std::borrow::Cow;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use futures_util::FutureExt;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::plugin::BodyFilter;
use tidegate_core::plugin::body_filter::FilterStage;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;

use crate::exchange::response_memory::ResponseMemory;
use crate::shedding::cpu::turns::AwaitedTurn;
use crate::upstream::failure::ResponseFault;

/// Number of copies that filters make of the data that they pass on in one step.
const STEP_COPIES: usize = 2;

/// Passes the end of a body through its filters in steps, so that the worker can serve other requests in between.
///
/// A filter that buffers the body, such as a JSON transformer, parses all of it when the body ends. A route can have any
/// number of these filters, so each step runs at most one that holds a long body.
#[derive(Default)]
pub(super) struct FilterEnding {
    /// Number of filters that earlier steps have ended.
    ended: usize,
    turn: Option<AwaitedTurn>,
    /// `None` if the body has no filters.
    pub(super) memory: Option<Box<ResponseMemory>>,
}

impl FilterEnding {
    pub(super) fn has_begun(&self) -> bool {
        self.ended > 0
    }

    /// Waits for a turn to run the filters on a long body. Ready at once unless the worker lags.
    pub(super) fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.turn.is_none()
            && let Some(memory) = &self.memory
        {
            self.turn = memory.connection.worker.turns.join_long(memory.client);
        }
        if let Some(turn) = &mut self.turn {
            ready!(turn.poll_unpin(cx));
            self.turn = None;
        }
        Poll::Ready(())
    }

    /// Reserves the memory of a step in which the filters pass this many bytes on.
    pub(super) fn reserve_copies(&self, bytes: usize) -> Result<Option<StepMemory>, ResponseFault> {
        let Some(memory) = &self.memory else { return Ok(None) };
        StepMemory::reserve(STEP_COPIES * bytes).map(Some).map_err(|shortage| memory.cut_off(shortage.to_string()))
    }

    /// Ends the filters up to the next one that holds a long body. Returns whether all filters have ended.
    pub(super) fn step(
        &mut self,
        filters: &mut [Box<dyn BodyFilter>],
        out: &mut Vec<u8>,
    ) -> Result<bool, ResponseFault> {
        let running = &mut filters[self.ended..];
        let long = running.iter().position(|filter| filter.buffered_bytes() >= LONG_BODY_BYTES);
        // So the worker detects an overload. A short body can take long too, if a filter decompresses it.
        if let Some(memory) = &self.memory {
            memory.connection.worker.turns.watch(Instant::now());
        }
        // The buffer of a response that no filter reads becomes the output.
        let is_handed_over = matches!(running, [only] if only.stage() == FilterStage::Copy);
        let copied_bytes = if is_handed_over { 0 } else { long.map_or(0, |at| running[at].buffered_bytes()) };
        let _copies = self.reserve_copies(copied_bytes)?;

        let (ending, later) = running.split_at_mut(long.map_or(running.len(), |position| position + 1));
        if later.is_empty() {
            run_filters(ending, &[], true, out)?;
            return Ok(true);
        }
        let mut passed = Vec::new();
        run_filters(ending, &[], true, &mut passed)?;
        self.ended += ending.len();
        run_filters(later, &passed, false, out)?;
        Ok(false)
    }
}

/// Passes one piece of the body through all filters in order. If one withholds the rest of the body, later ones get
/// nothing, so that none takes the body for complete.
pub(super) fn run_filters(
    filters: &mut [Box<dyn BodyFilter>],
    piece: &[u8],
    last: bool,
    out: &mut Vec<u8>,
) -> Result<(), ResponseFault> {
    let run = |filter: &mut dyn BodyFilter, piece: &[u8], out: &mut Vec<u8>| {
        filter.filter(piece, last, out);
        filter.failure().map_or(Ok(()), |reason| Err(ResponseFault::Plugin(reason.into())))
    };
    let Some((final_filter, earlier)) = filters.split_last_mut() else {
        out.extend_from_slice(piece);
        return Ok(());
    };
    let mut passed = Cow::Borrowed(piece);
    for filter in earlier {
        let mut next = Vec::with_capacity(passed.len());
        run(&mut **filter, &passed, &mut next)?;
        passed = next.into();
    }
    run(&mut **final_filter, &passed, out)
}
