//! All that decides about a running rollout. No socket, file or clock.
//!
//! - `harm` names what the changes must not do to requests, and `evidence` has the tests for it.
//! - `guard` looks for harm on one node, with a `watch` over each cohort of requests.
//! - `judgement` decides from the requests of all nodes whether harm is ruled out for each change.
//! - `node` is the state machine of one node: what it serves, what it answers, and what it has to do.
//! - `survey` decides from the answers of all nodes whether a rollout may start, advance or commit.
//!
//! A node aborts by itself: it records the abort on its disk, sends it to its peers, and then writes it to the store.
//! A commit needs a *hold* from each node that could abort. A node grants a hold only if it knows of no abort and no
//! commit, and only to one caller at a time. While the hold lasts, the node postpones its own aborts. So in a connected
//! cluster, a rollout is committed at most once, and never after an abort.
//!
//! A hold expires, because a caller that dies must not turn the guards off. So an abort can still cross a commit whose
//! writer was cut off. The abort then wins, and the commit is taken back.

mod compat;
mod evidence;
pub mod guard;
mod harm;
pub mod judgement;
pub mod node;
#[cfg(test)]
mod older_nodes;
pub mod survey;
mod watch;
