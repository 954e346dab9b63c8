//! The parts of `grpc-web` and `grpc-gateway`: `.proto` files, the JSON form of messages, and the frames of gRPC.

mod builtin_imports;
pub(super) mod call_end;
mod compile;
pub(super) mod cors;
mod field_path;
pub(super) mod frames;
pub(super) mod http_rules;
pub(super) mod input_rules;
pub(super) mod json_dialect;
pub(super) mod json_messages;
pub(super) mod json_reader;
pub(super) mod json_response;
mod json_writer;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
mod lenient_syntax;
mod message_memory;
mod path_template;
pub(crate) mod proto_file;
pub(super) mod request;
pub(super) mod status;

#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(super) mod tests;
