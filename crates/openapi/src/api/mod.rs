//! Compiles an OpenAPI document into the rules of its operations, and finds the operation of a request.

mod dialect;
mod discriminator;
mod index;
pub(crate) mod reader;
mod references;
