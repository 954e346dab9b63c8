//! Released paths of `tidegate_core::plugin::limit_reports::exposure`.

#[doc(hidden)]
pub use tidegate_core::plugin::limit_reports::exposure::{expose, is_limit_header, join_lists};
