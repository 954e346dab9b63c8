//! Declarations of what the endpoints accept and return. The rows of the endpoint tables refer to them, and the
//! OpenAPI description and `docs/reference/admin-api.md` are generated from them.
//!
//! The shapes of most of tidegate's own answers are derived from their types in `answers`. Requests, Kong's irregular
//! formats, and the types that nodes also send to each other are declared here.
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
