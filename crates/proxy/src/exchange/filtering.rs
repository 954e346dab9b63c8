//! Passes the pieces and the end of a response body through the body filters of plugins.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Mutex;
use std::time::Instant;

use tidegate_base::lock::Lock;
use tidegate_base::memory;
use tidegate_core::plugin::BodyFilter;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;

use crate::shedding::cpu::turns::RequestTurns;
use crate::upstream::failure::ResponseFault;

/// Memory in bytes for each parsed byte of a response, if two workers parse such a response at once.
const TREE_BYTES_PER_BYTE: usize = 32;

/// Held while a worker parses a long response and memory is short.
static LONG_STEP: Mutex<()> = Mutex::new(());

/// Passes the end of a body through its filters in steps, so that the worker can serve other requests in between.
///
/// A filter that buffers the body, such as a JSON transformer, parses all of it when the body ends. A route can have any
/// number of these filters, so each step runs at most one that holds a long body.
#[derive(Default)]
pub(super) struct FilterEnding {
    /// Number of filters that earlier steps have ended.
    ended: usize,
    /// The worker's CPU scheduler. It is told of each long step, so that it detects an overload.
    pub(super) turns: Option<Rc<RequestTurns>>,
}

impl FilterEnding {
    pub(super) fn has_begun(&self) -> bool {
        self.ended > 0
    }

    /// Ends the filters up to the next one that holds a long body. Returns whether all filters have ended.
    pub(super) fn step(
        &mut self,
        filters: &mut [Box<dyn BodyFilter>],
        out: &mut Vec<u8>,
    ) -> Result<bool, ResponseFault> {
        let running = &mut filters[self.ended..];
        let long = running.iter().position(|filter| filter.buffered_bytes() >= LONG_BODY_BYTES);
        if long.is_some()
            && let Some(turns) = &self.turns
        {
            turns.watch(Instant::now());
        }
        // Nothing has reserved the tree of a response, so workers build one at a time while memory is short.
        let tree_bytes = long.map(|position| running[position].buffered_bytes() * TREE_BYTES_PER_BYTE);
        let is_short = tree_bytes.is_some_and(|bytes| bytes as u64 > memory::measure().spare_bytes());
        let _alone = is_short.then(|| LONG_STEP.locked());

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
