//! `/history`: who changed what, and going back. `tidegate_entity::history` has the rules.

pub(crate) mod arguments;
mod entity_filter;
pub(crate) mod going_back;
pub(crate) mod list;
pub(crate) mod shown;
mod time;
mod visible;
