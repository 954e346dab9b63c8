//! Plays recorded conversations with Kong (`tests/scenarios`) against a node.

pub mod all;
pub mod client;
pub mod expectations;
pub mod http2;
pub mod matching;
pub mod player;
pub mod request;
pub mod saved;
pub mod stream;
pub mod text;
pub mod upstream;
