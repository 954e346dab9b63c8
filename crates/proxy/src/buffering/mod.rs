//! Holds bodies, so that no service waits for a client.
//!
//! With `request_buffering`, the service gets a request when its body is complete (`upload`). With `response_buffering`,
//! the node takes the response as fast as the service sends it (`download`). The speed of the client decides nothing.
//!
//! Both directions use one `queue`. It holds data in memory while that is little, and otherwise in the temporary file of
//! the `spool`. A body gets a part of the `room` in each, and its rest is streamed when those parts are used up.
//!
//! A long request that a plugin reads waits in the same queue, until `loads` has reserved the memory for it.

pub(crate) mod backlog;
pub mod download;
pub mod loads;
mod queue;
pub mod request_body;
pub mod room;
mod slots;
pub mod spool;
pub mod upload;
