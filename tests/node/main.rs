//! Tests with real sockets, a real PostgreSQL and real node processes.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod admin;
#[cfg(feature = "lua")]
mod chains;
mod cluster;
mod commands;
#[path = "../counterparts/mod.rs"]
mod counterparts;
mod harness;
mod holes;
mod lua;
mod mesh;
mod missing_links;
mod plugins;
mod proxy;
mod rate_limits;
mod revocations;
mod rollouts;
mod scenario;
mod scenarios;
mod secrets;
mod state;
mod storage;
