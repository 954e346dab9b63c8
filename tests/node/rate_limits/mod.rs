//! Rate limits on one node and in a cluster.

mod advanced;
mod clocks;
pub mod credits;
mod erasures;
mod fullest;
mod held;
mod in_progress;
mod lasting;
mod limits;
pub mod limits_cluster;
mod limits_policy;
mod metering;
mod million;
mod periods;
mod prices;
mod quotas;
mod repairs;
mod served;
mod starting;
mod statements;
mod strict;
mod strict_automatic;
mod strict_moves;
mod strict_operations;
mod strict_survival;
pub mod usage;
mod year_of_usage;
