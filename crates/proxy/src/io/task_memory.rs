//! Reuses the memory of the futures of connections and streams.
//!
//! These futures take about 9 KB. The runtime moves a spawned future several times, and the allocator keeps only a few
//! blocks of this size at hand, so a new one would cost a tenth of a short connection's time in user space.

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use tidegate_core::plugin::exchange::extensions::Extensions;

/// Maximum number of unused blocks for each type of future; further ones are freed.
const POOLED_MAX: usize = 64;

type Block<F> = Pin<Box<Option<F>>>;

/// The unused blocks of one worker: a `Vec<Block<F>>` for each type of future.
#[derive(Default)]
pub struct TaskMemory(RefCell<Extensions>);

/// A future in a block that returns to the pool when the future ends. The block of an aborted task is freed.
pub struct PooledTask<F> {
    block: Option<Block<F>>,
    pool: Rc<TaskMemory>,
}

impl TaskMemory {
    /// Returns the future that `start` creates, stored in a pooled block. The argument is a closure so that the compiler
    /// can construct the future in the block instead of copying it there.
    #[inline]
    pub fn task<F: 'static>(self: &Rc<Self>, start: impl FnOnce() -> F) -> PooledTask<F> {
        let unused = self.0.borrow_mut().find_mut::<Vec<Block<F>>>().and_then(Vec::pop);
        let mut block = unused.unwrap_or_else(|| Box::pin(None));
        block.set(Some(start()));
        PooledTask { block: Some(block), pool: Rc::clone(self) }
    }

    fn put<F: 'static>(&self, block: Block<F>) {
        let mut by_type = self.0.borrow_mut();
        match by_type.find_mut::<Vec<Block<F>>>() {
            Some(blocks) if blocks.len() < POOLED_MAX => blocks.push(block),
            Some(_) => {}
            None => by_type.insert(vec![block]),
        }
    }
}

impl<F: Future<Output = ()> + 'static> Future for PooledTask<F> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(future) = self.block.as_mut().and_then(|block| block.as_mut().as_pin_mut()) {
            ready!(future.poll(cx));
        }
        if let Some(mut block) = self.block.take() {
            block.set(None);
            self.pool.put(block);
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn hold(_value: Rc<()>) {
        tokio::task::yield_now().await;
    }

    fn address<F>(task: &PooledTask<F>) -> Option<*const Option<F>> {
        task.block.as_deref().map(std::ptr::from_ref)
    }

    #[tokio::test]
    async fn an_ended_task_drops_its_values_and_leaves_its_block_to_the_next() {
        let (memory, value) = (Rc::<TaskMemory>::default(), Rc::new(()));
        let first = memory.task(|| hold(Rc::clone(&value)));
        let block = address(&first);
        first.await;
        assert_eq!(Rc::strong_count(&value), 1);

        let (second, third) = (memory.task(|| hold(Rc::clone(&value))), memory.task(|| hold(Rc::clone(&value))));
        assert_eq!(address(&second), block);
        assert_ne!(address(&third), block);
        drop((second, third));
        assert_eq!(Rc::strong_count(&value), 1);
    }
}
