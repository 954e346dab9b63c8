//! The bodies and queries of requests to the Admin API, and its responses.

pub(super) mod body;
pub(super) mod query;
pub(super) mod reply;
pub(super) mod reply_stream;
pub(crate) mod typed;
