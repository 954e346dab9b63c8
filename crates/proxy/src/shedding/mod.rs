//! Lets a shortage fall on its cause.
//!
//! Each worker lists the requests that wait for a service or a plugin. When a resource runs out, the service whose
//! waiting requests hold most of it loses some: they are *shed*, and get 503. No response has begun for them, so no
//! client is cut off. Connections are closed only for a shortage that waiting requests have not caused. Responses that
//! have begun are the last to be shed; see `quiet`.
//!
//! A lack of CPU time falls on the clients that use most instead; see `cpu`.

pub mod borrowing;
pub mod choice;
pub mod cpu;
pub mod quiet;
pub mod shortage;
mod silence;
pub mod waiting;
