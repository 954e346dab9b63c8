//! What belongs to the process: its files, signals, resource limits and identity.

pub(crate) mod build_id;
pub(crate) mod control;
pub(super) mod earlier_processes;
pub(crate) mod identity;
pub(crate) mod listeners;
pub(super) mod other_process;
pub(crate) mod ownership;
pub(crate) mod pid_file;
pub(crate) mod ports;
pub(super) mod prefix_survey;
pub(crate) mod private_files;
pub(super) mod process_limits;
pub(crate) mod program;
pub(crate) mod signals;
pub(crate) mod systemd;
