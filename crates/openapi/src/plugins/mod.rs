//! The two plugins that validate requests. They differ in where their rules come from, and share `validation`.

mod compiled;
pub mod oas_validation;
pub mod request_validator;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
mod validation;
