//! A node passes to a new process while it serves.

mod draining;
mod failures;
mod head_start;
mod limits;
pub mod shop;
mod supervisors;
mod under_load;
