//! The parts of an OpenAPI document that both routing and validation read.

pub(crate) mod part;
pub(crate) mod paths;
pub(crate) mod remarks;
pub(crate) mod servers;
pub(crate) mod template;
