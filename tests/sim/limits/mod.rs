//! Accuracy of the rate limits that the whole cluster shares, under generated traffic on the cluster of `invariants`.
//!
//! `SEED=7 cargo test --test sim limits_failures::NAME` repeats a run that a failure named. The program
//! `tidegate-bench-limits` runs the same code, and prints a row for each scenario of `table`.
//!
//! Each step checks that a node's own counts never decrease, that no reported count exceeds the requests admitted by
//! that node in that window, that the usage in response headers never falls within a window, that frames and the output
//! of a poll are bounded, and that no node polls in an endless loop. Tests additionally check accuracy, and that all
//! nodes converge to the same counts.

pub mod central;
pub mod clients;
pub mod oracle;
pub mod run;
pub mod scenario;
pub mod table;
pub mod trace;
pub mod traffic;
