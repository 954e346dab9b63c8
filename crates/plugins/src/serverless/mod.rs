//! Plugins that call functions in a cloud.

pub mod aws_lambda;
pub mod azure_functions;

#[doc(hidden)]
pub use crate::compat::moved::{functions, post_function, pre_function};
