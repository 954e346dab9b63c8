//! Credentials and signatures for requests to Amazon Web Services.

pub(crate) mod credential_cache;
pub(crate) mod credential_chain;
mod credential_process;
pub(crate) mod credentials;
pub(crate) mod environment;
mod profile;
pub(crate) mod signature;
pub(crate) mod token_service;

/// Returns the host of an AWS service in a region.
pub(crate) fn aws_host(service: &str, region: &str) -> String {
    let country = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("{service}.{region}.amazonaws.com{country}")
}
