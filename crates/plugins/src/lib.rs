//! The plugins that come with tidegate, by category, and the code that several of them share. `bundled` lists them.

pub mod ai;
pub mod auth;
pub(crate) mod aws;
pub mod broken;
pub mod bundled;
mod compat;
pub mod decode;
pub mod delivery;
pub mod descriptions;
pub mod fields;
pub(crate) mod identity;
pub mod installed;
pub(crate) mod limiting;
pub mod logging;
pub mod lua;
pub mod monitoring;
pub(crate) mod reach;
pub(crate) mod renewed;
pub mod security;
pub mod serverless;
pub(crate) mod steps;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
mod test_plugins;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used)]
pub mod testing;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
pub mod traffic;
pub mod transform;
pub(crate) mod unfiltered_headers;
