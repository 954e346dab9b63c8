//! What the plugins with limits share: whose requests count together, strict limits, fields and headers.

pub(crate) mod checks;
pub(crate) mod header_names;
pub(crate) mod identifier;
pub(crate) mod strict;
pub(crate) mod subject;
pub(crate) mod units;
pub(crate) mod windows;
