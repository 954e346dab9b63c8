//! Kong's own tables in the same database. They are only read.

pub(super) mod drift;
pub(super) mod record;
pub(super) mod site;
pub(super) mod tables;
