//! The transfers of the response cache that need no exchange. `exchange::fill` requests the responses.

pub mod body;
pub mod detached;
