//! The side of clients: their requests, and the answers and errors in their formats.

pub(super) mod answer;
pub(super) mod anthropic;
pub(super) mod billing;
pub(super) mod body;
pub(super) mod error;
pub(super) mod model_list;
pub(super) mod openai;
mod operations;
pub(super) mod prompt;
pub(super) mod request;
