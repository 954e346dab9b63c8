//! Plugins that run functions, in a cloud or in Lua.

pub mod aws_lambda;
pub mod azure_functions;
pub mod functions;
pub mod post_function;
pub mod pre_function;
