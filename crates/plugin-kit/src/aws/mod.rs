//! Credentials and signatures for requests to Amazon Web Services.
//!
//! Not `reqsign-aws-v4`, because it adds 20 packages, and more than 2 % to the CPU time of a build.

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
