//! Fixtures for the tests of plugins, and those of the plugin interface.

pub mod instances;
pub mod sink;
pub mod tools;
pub mod trace;

pub use tidegate_core::plugin::testing::*;
