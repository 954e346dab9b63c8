//! Credentials and signatures for requests to Amazon Web Services.
//!
//! The crate `reqsign-aws-v4` is not used, because its dependencies add more than 2 % to the CPU time of a build.

pub mod credential_cache;
pub mod credential_chain;
mod credential_process;
pub mod credentials;
pub mod environment;
mod profile;
pub mod signature;
pub mod token_service;

/// Returns the host of an AWS service in a region.
pub fn aws_host(service: &str, region: &str) -> String {
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("{service}.{region}.amazonaws.com{country}")
}
