//! Decides whether a failed try is followed by another one.
//!
//! `failed_try` says what may be repeated at all. `request` counts the tries of one request, and charges those that add
//! load to the `budget` of its service.

pub(crate) mod budget;
pub(super) mod failed_try;
pub(super) mod request;
