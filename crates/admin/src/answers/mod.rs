//! The answers of tidegate's own endpoints. Handlers write these types, and the console and the commands read them.
//!
//! The comment of a field is its description in the OpenAPI description and in the reference of the Admin API.
//!
//! A command may read the answer of an older or a newer node. So the public types ignore unknown members, give missing
//! members their defaults, and keep unknown values of an enumeration in a [`word::Word`]. `!default` leaves these
//! defaults out of the schemas, which describe what this version writes.

pub(crate) mod acme;
pub mod cluster;
pub(crate) mod conflicts;
pub mod counters;
pub mod diagnosis;
pub mod explanation;
pub mod history;
pub mod keys;
pub(crate) mod models;
mod proto_schemas;
pub mod rollout_notice;
pub mod rollouts;
pub mod route_probes;
pub mod route_table;
pub mod shared;
pub(crate) mod timeline;
pub mod tokens;
pub mod traffic;
pub(crate) mod upstreams;
pub mod usage;
pub mod usage_report;
pub mod word;
