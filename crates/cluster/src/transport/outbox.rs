//! Queues of the frames that wait to be sent to a peer.
//!
//! Each queue has a bound and a policy for frames beyond it. Adding a frame never blocks, so a peer that does not read
//! delays no other peer and uses a bounded amount of memory.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use tidegate_base::lock::Lock;
use tidegate_proto::kind::FrameKind;
use tokio::sync::Notify;

/// Maximum length of the control frames that wait or are being written, in bytes. Beyond it, the peer counts as too
/// slow, and the connection is closed.
const CONTROL_LEN_MAX: usize = 64 << 10;
/// Maximum length of the transactions that wait, in bytes. Further ones are dropped, and the peer pulls them later.
const SPANS_LEN_MAX: usize = 1 << 20;
/// Maximum length of the `Counts` frames that wait or are not acknowledged, in bytes. Further ones are rejected, and
/// the caller has to send all slots again later.
const COUNTS_LEN_MAX: usize = 1 << 20;
/// Maximum number of `Counts` frames that wait.
const COUNTS_FRAMES_MAX: usize = 64;
/// Length of the waiting control frames, in bytes, above which droppable frames are rejected. Otherwise a flood of them
/// would close the connection.
const DROPPABLE_LEN_MAX: usize = CONTROL_LEN_MAX / 2;

/// Send queues of one connection.
pub struct Outbox {
    pub control: SendQueue,
    pub spans: SendQueue,
    pub gossip: SendQueue,
    pub counts: SendQueue,
}

/// Treatment of a new frame if the queue is full.
#[derive(Clone, Copy, Debug)]
enum OverflowPolicy {
    /// The new frame is rejected if the queue would exceed `len_max` bytes or `frames_max` waiting frames. An empty
    /// queue accepts a frame of any length.
    Bounded { len_max: usize, frames_max: usize },
    /// The new frame replaces the waiting one.
    NewestWins,
}

/// Queue of frames with one reader.
pub struct SendQueue {
    policy: OverflowPolicy,
    state: Mutex<QueueState>,
    wake: Notify,
}

#[derive(Default)]
struct QueueState {
    waiting: VecDeque<QueuedFrame>,
    /// Length in bytes of the waiting frames and of those that were taken but not released.
    len: usize,
    /// Whether `finish` was called.
    finished: bool,
}

/// An encoded frame.
#[derive(Clone, Debug)]
pub struct QueuedFrame {
    pub kind: FrameKind,
    pub bytes: Bytes,
}

impl Outbox {
    pub fn new() -> Self {
        Self {
            control: SendQueue::new(OverflowPolicy::Bounded { len_max: CONTROL_LEN_MAX, frames_max: usize::MAX }),
            spans: SendQueue::new(OverflowPolicy::Bounded { len_max: SPANS_LEN_MAX, frames_max: usize::MAX }),
            gossip: SendQueue::new(OverflowPolicy::NewestWins),
            counts: SendQueue::new(OverflowPolicy::Bounded { len_max: COUNTS_LEN_MAX, frames_max: COUNTS_FRAMES_MAX }),
        }
    }

    /// Adds a control frame that may be dropped. Returns `false` if the control queue is half full.
    pub fn push_droppable(&self, frame: QueuedFrame) -> bool {
        self.control.state().len <= DROPPABLE_LEN_MAX && self.control.push(frame)
    }

    /// Closes all queues for new frames. Readers still get the waiting frames, then `None`.
    pub fn finish(&self) {
        for queue in [&self.control, &self.spans, &self.gossip, &self.counts] {
            queue.state().finished = true;
            queue.wake.notify_one();
        }
    }
}

impl SendQueue {
    fn new(policy: OverflowPolicy) -> Self {
        Self { policy, state: Mutex::default(), wake: Notify::new() }
    }

    /// Adds a frame. Returns `false` if the queue is full or finished.
    pub fn push(&self, frame: QueuedFrame) -> bool {
        let mut state = self.state();
        if state.finished {
            return false;
        }
        match self.policy {
            OverflowPolicy::Bounded { len_max, frames_max } => {
                let full = state.len + frame.bytes.len() > len_max || state.waiting.len() >= frames_max;
                if state.len > 0 && full {
                    return false;
                }
                state.len += frame.bytes.len();
            }
            OverflowPolicy::NewestWins => state.waiting.clear(),
        }
        state.waiting.push_back(frame);
        drop(state);
        self.wake.notify_one();
        true
    }

    /// Waits for the next frame. Returns `None` if the queue is finished and empty. Call `release` after the frame was
    /// sent.
    pub async fn next(&self) -> Option<QueuedFrame> {
        loop {
            {
                let mut state = self.state();
                if let Some(frame) = state.waiting.pop_front() {
                    return Some(frame);
                }
                if state.finished {
                    return None;
                }
            }
            self.wake.notified().await;
        }
    }

    /// Frees the space of a sent frame of `len` bytes.
    pub fn release(&self, len: usize) {
        let mut state = self.state();
        state.len = state.len.saturating_sub(len);
    }

    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.locked()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(len: usize, fill: u8) -> QueuedFrame {
        QueuedFrame { kind: FrameKind::Heartbeat, bytes: Bytes::from(vec![fill; len]) }
    }

    #[tokio::test]
    async fn a_frame_uses_space_until_it_is_released() {
        let outbox = Outbox::new();
        assert!(outbox.control.push(frame(CONTROL_LEN_MAX, 1)));
        assert!(!outbox.control.push(frame(1, 2)));
        let taken = outbox.control.next().await.map(|frame| frame.bytes.len());
        assert_eq!(taken, Some(CONTROL_LEN_MAX));
        assert!(!outbox.control.push(frame(1, 2)), "the frame was taken, but not released");
        outbox.control.release(CONTROL_LEN_MAX);
        assert!(outbox.control.push(frame(1, 2)));
    }

    #[tokio::test]
    async fn the_number_of_waiting_counts_is_bounded() {
        let outbox = Outbox::new();
        let pushed = (0..200).filter(|_| outbox.counts.push(frame(10, 1))).count();
        assert_eq!(pushed, COUNTS_FRAMES_MAX);
        assert!(outbox.counts.next().await.is_some() && outbox.counts.push(frame(10, 1)));
    }

    #[tokio::test]
    async fn droppable_frames_leave_space_for_other_control_frames() {
        let outbox = Outbox::new();
        assert!(outbox.control.push(frame(DROPPABLE_LEN_MAX, 1)) && outbox.push_droppable(frame(1, 2)));
        assert!(!outbox.push_droppable(frame(1, 2)) && outbox.control.push(frame(1, 1)));
    }

    #[tokio::test]
    async fn an_empty_queue_accepts_a_frame_beyond_its_bound() {
        assert!(Outbox::new().control.push(frame(CONTROL_LEN_MAX + 1, 1)));
    }

    #[tokio::test]
    async fn newer_gossip_replaces_waiting_gossip() {
        let outbox = Outbox::new();
        assert!(outbox.gossip.push(frame(10, 1)) && outbox.gossip.push(frame(10, 2)));
        outbox.finish();
        assert_eq!(outbox.gossip.next().await.map(|frame| frame.bytes[0]), Some(2));
        assert!(outbox.gossip.next().await.is_none());
    }

    #[tokio::test]
    async fn waiting_frames_remain_readable_after_finish() {
        let outbox = Outbox::new();
        assert!(outbox.control.push(frame(1, 1)));
        outbox.finish();
        assert!(!outbox.control.push(frame(1, 2)));
        assert!(outbox.control.next().await.is_some() && outbox.control.next().await.is_none());
    }
}
