//! The request of an exchange: its checks, its sender, its body, and the headers that the gateway adds.

pub mod admission;
pub mod body_allowance;
pub mod client_address;
pub mod fly_proxy;
pub mod forwarded;
pub mod identity_headers;
pub mod request_id;
