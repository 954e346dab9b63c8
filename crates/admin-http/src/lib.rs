//! HTTP for the Admin API, the console and the status listener: the `server`, and the bodies, queries and responses of
//! their requests. It knows no endpoint.

pub mod body;
mod compat;
pub mod query;
mod raw_condition;
mod redaction;
pub mod reply;
pub mod reply_stream;
pub mod server;
pub mod time;
pub mod typed;
