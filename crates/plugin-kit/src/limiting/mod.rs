//! What the plugins with limits share: whose requests count together, strict limits, fields and headers.

pub mod advanced;
pub mod checks;
#[doc(hidden)]
pub mod exposure;
pub mod facts;
pub mod header_names;
pub mod selector;
pub mod strict;
pub mod subject;
pub mod units;
pub mod windows;

#[doc(hidden)]
pub use crate::compat::identifier;
