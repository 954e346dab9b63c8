//! The plugins `openid-connect` and `oidc`: authentication by an outside identity provider.
//!
//! Both are declarations over one engine. `access` finds the credentials of a request, `verifier` turns them into claims
//! with the help of `provider`, `policy` decides by the claims, and `admissions` keeps the result for the next request.

mod access;
mod admissions;
mod browser;
mod claims;
mod clock;
pub mod community;
mod config;
mod credentials;
mod ending;
mod engine;
pub mod facts;
mod failure;
mod headers;
mod instance;
mod policy;
mod provider;
mod purpose;
mod refresh;
mod request;
mod responses;
pub mod review;
mod schema;
mod second_tokens;
mod skipped;
mod token_rules;
mod tokens;
pub mod users;
mod verifier;

use tidegate_core::plugin::{BuildContext, BuildResult, PluginDefinition};

/// The definition of `openid-connect`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &schema::DECLARATION, credentials: None, build: Some(build) };

fn build(build: BuildContext<'_>) -> BuildResult {
    if let Some((path, reason)) = schema::unsupported::find(build.config).next() {
        return Err(format!("{path}: {reason}"));
    }
    instance::build(build.config.clone(), build.tools)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
