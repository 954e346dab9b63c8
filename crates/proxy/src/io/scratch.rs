//! Reusable write buffers and timers for HTTP/1 connections and HTTP/2 streams.

use std::cell::RefCell;

use crate::io::deadline::Deadline;
use crate::io::write_buffer::WriteBuffer;

/// Maximum number of pooled `Scratch` values per worker; further ones are dropped.
const POOLED_MAX: usize = 64;

/// Buffer and timer of an exchange. Reusing them is cheaper than allocating them for each exchange.
#[derive(Default)]
pub struct Scratch {
    pub output: WriteBuffer,
    pub deadline: Deadline,
}

/// Pool of unused `Scratch` values.
///
/// A pooled timer still holds the waker of its previous task. The memory of that task is freed only when the timer
/// fires or is used again, so up to `POOLED_MAX` finished tasks stay in memory.
#[derive(Default)]
pub struct ScratchPool(RefCell<Vec<Scratch>>);

impl ScratchPool {
    pub fn take(&self) -> Scratch {
        self.0.borrow_mut().pop().unwrap_or_default()
    }

    pub fn put(&self, mut scratch: Scratch) {
        let mut pooled = self.0.borrow_mut();
        if pooled.len() < POOLED_MAX {
            scratch.deadline.reset_for_next_task();
            pooled.push(scratch);
        }
    }
}
