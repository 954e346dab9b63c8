//! Decoders of bodies, headers and config values that several plugins share.

pub mod body;
pub(crate) mod content_coding;
pub mod header_config;
pub(crate) mod json_object;
pub mod lenient_base64;
pub(crate) mod request_headers;
pub mod response_text;
