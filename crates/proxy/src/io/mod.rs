//! Buffers and timers used for both client and upstream connections.

pub mod buffer;
pub mod deadline;
pub mod inbox;
pub mod receive_window;
pub mod slow_lane;
pub mod socket;
pub mod task_memory;
pub mod write_buffer;
