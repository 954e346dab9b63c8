//! The main job of the gateway on real processes, and its manual. These tests need no program but tidegate.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

mod cluster;
mod documentation;
#[allow(dead_code, reason = "`tests/node` uses the rest")]
#[path = "../node/harness/mod.rs"]
mod harness;
#[allow(dead_code, reason = "`tests/node` uses the rest")]
#[path = "../node/scenario/mod.rs"]
mod scenario;
mod scenarios;
mod tutorial;
