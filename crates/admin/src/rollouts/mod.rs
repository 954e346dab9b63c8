//! `/rollouts` and the header `Tidegate-Rollout`. `tidegate_entity::rollout` has the stored form, and
//! `tidegate_cluster::core::rollout` the decisions.

mod accept;
pub mod ending;
pub mod evidence;
pub(crate) mod header;
pub(crate) mod notice;
pub(crate) mod operations;
mod room;
pub(crate) mod show;
mod shown_evidence;
mod stages;
mod survey;
