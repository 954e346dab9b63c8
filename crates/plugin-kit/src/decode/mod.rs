//! Decoders of bodies, headers and config values that several plugins share.

pub mod body;
pub mod content_coding;
pub mod durations;
pub mod header_config;
pub mod json_object;
pub mod lenient_base64;
pub mod request_headers;
pub mod response_text;
pub mod tree_memory;
