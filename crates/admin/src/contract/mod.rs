//! Declarations of what the endpoints accept and return. The rows of the endpoint tables refer to them, and the
//! OpenAPI description and `docs/reference/admin-api.md` are generated from them.
//!
//! Not derived from Rust types, because most responses are built with `json!` in Kong's irregular formats.
//! `tests/counterparts/openapi.py` compares the declarations with the responses of running nodes.

pub(crate) mod acme;
pub(crate) mod cluster;
pub(crate) mod configuration;
pub(crate) mod history;
pub(crate) mod kinds;
pub(crate) mod node;
pub(crate) mod operation;
pub(crate) mod overview;
pub(crate) mod requests;
pub(crate) mod rollouts;
pub(crate) mod shape;
pub(crate) mod shared;
pub(crate) mod tokens;
pub(crate) mod usage;
pub(crate) mod usage_report;
