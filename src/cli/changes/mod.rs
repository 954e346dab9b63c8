//! The commands that show changes of the configuration, and take them back.

mod difference;
pub(super) mod history;
