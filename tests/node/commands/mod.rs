//! The commands of the program, the files that they read, and the start and stop of a node.

pub mod any_node;
mod checks;
mod cluster_problems;
mod cluster_status;
pub mod command;
pub mod demo;
mod documentation;
mod explain_log;
mod from_openapi;
pub mod hand_over;
pub mod import_kong;
mod kong_commands;
mod kong_files;
mod lifecycle;
mod long_input;
mod other_versions;
mod ownership;
mod private_files;
mod reload;
mod running_node;
mod saved_files;
mod terminal;
mod typed_input;
mod warnings;
