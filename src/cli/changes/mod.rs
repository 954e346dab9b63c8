//! The commands that show changes of the configuration, try them, take them back, say who may make them, block
//! clients, and revoke keys.

pub(super) mod block;
pub(super) mod difference;
pub(super) mod erase;
mod evidence;
pub(super) mod history;
pub(super) mod key;
pub(super) mod rollout;
pub(super) mod token;
