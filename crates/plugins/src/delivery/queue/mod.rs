//! The delivery queue for plugins that send batches of entries to a server, such as http-log. It behaves like Kong's
//! (`kong/tools/queue.lua` of Kong 3.9).
//!
//! `core` is a state machine without I/O, which gets the current time as an argument. `driver` runs the state machine
//! on a background task and gives plugins a handle whose `push` never waits. `options` reads the queue's parameters
//! from a plugin config.
//!
//! Kong has one queue per worker process; here all worker threads of a node share one queue per plugin instance.

mod common_room;
pub mod core;
pub mod driver;
pub mod instance;
pub mod options;
