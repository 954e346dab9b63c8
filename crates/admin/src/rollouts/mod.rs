//! `/rollouts` and the header `Tidegate-Rollout`. `tidegate_entity::rollout` has the stored form, and
//! `tidegate_cluster::core::rollout` the decisions.

pub mod ending;
pub(crate) mod header;
pub(crate) mod notice;
pub(crate) mod operations;
mod room;
pub(crate) mod show;
mod stages;
mod survey;
