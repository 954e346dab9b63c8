//! Compiles the config of `request-validator` into the rules of one operation.

mod kong_schema;
pub(crate) mod reader;
