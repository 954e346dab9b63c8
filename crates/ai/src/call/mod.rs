//! One call to a model, from the request of a client to the record of what it has used.
//!
//! `prepare` gets the credentials and the budgets, and `compose` writes the request. `proxy` has the gateway's proxy send
//! it, while `ask` sends it for a transformer. `answer` reads and translates the response, and reports to `record`.

mod answer;
pub(super) mod ask;
pub(super) mod balancer;
pub(super) mod body_text;
mod compose;
mod prepare;
pub(super) mod proxy;
mod record;
