//! Assembles and runs a node: settings, telemetry, background tasks, and the commands of the program.

mod acme;
mod capacity;
mod catch_up;
mod cluster;
pub(crate) mod counting_alone;
mod counts;
mod database_access;
mod erasures;
pub(crate) mod handover;
mod hanging_database;
mod join;
pub(crate) mod kong_tables;
mod limits;
mod listener_resources;
mod lua;
mod maps;
pub(crate) mod members;
mod outbound;
mod parting;
mod peer_plugins;
mod plugin_tools;
mod poll_schedule;
pub(crate) mod process;
mod reload;
mod resumption;
mod rollouts;
mod seed_watch;
pub(crate) mod start;
pub(crate) mod stores;
mod strict;
mod tasks;
pub(crate) mod telemetry;
pub(crate) mod unfinished_files;

// Paths of earlier releases.
#[doc(hidden)]
pub use crate::cli as command;
#[doc(hidden)]
pub use crate::settings;
