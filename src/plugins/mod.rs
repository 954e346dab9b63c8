//! The plugins that come with tidegate, by category, and the code that several of them share. `bundled` lists them.

pub mod ai;
pub mod auth;
pub mod broken;
pub mod bundled;
pub mod decode;
pub mod delivery;
pub mod fields;
pub(crate) mod identity;
pub mod logging;
pub mod lua;
pub mod monitoring;
pub mod security;
pub mod serverless;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod test_plugins;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
pub(crate) mod tests;
pub mod traffic;
pub mod transform;
