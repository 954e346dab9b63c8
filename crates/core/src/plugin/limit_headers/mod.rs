//! Writes the response headers of all limits. Plugins only report their room and their refusals, to `limit_reports`.
//!
//! - `RateLimit-*` and the IETF field `RateLimit` describe the *tightest* limit, the one with least room. While any
//!   limit has no room for the next request, they show nothing left, and the time until all limits have room.
//! - `Retry-After` is the longest wait of all limits. After a refusal, the chain asks each other limit for its room, also
//!   those whose turn had not come (`Plugin::report_room`).
//! - Of several limits whose own headers have the same name, the one with least room is shown.
//! - The headers of the service count as one more limit.
//! - A hidden limit adds no header. It lengthens a wait that is shown anyway, and while it has no room, `RateLimit-*` are
//!   left out instead of promising some.
//!
//! Each report updates `Exchange::response_headers` at once, because later plugins can read them.

mod ietf;
mod names;
mod response;
pub mod room;
mod service;
pub mod state;
