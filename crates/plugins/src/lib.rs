//! The list of all plugins (`bundled`), and by category those that are not in the crates `auth`, `ai` and `lua`.

pub mod broken;
pub mod bundled;
mod compat;
pub mod conditional;
pub mod delivery;
pub mod descriptions;
mod inert;
pub mod installed;
pub mod logging;
pub mod monitoring;
mod old_fields;
pub mod security;
pub mod serverless;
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

#[doc(hidden)]
pub use crate::compat::moved::{ai, auth, decode, fields, lua};
