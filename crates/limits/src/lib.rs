//! Rate limits, quotas and usage that hold for a whole cluster, although each node decides its requests alone.
//!
//! Nothing here uses a socket or a file. Each part is a state machine: frames and the time go in, and frames and writes
//! come out. `tidegate-cluster` and the binary drive the machines, and `tests/sim` runs the same code on a virtual network.
//!
//! ```text
//!                              request
//!                                 │ admit, wait or refuse
//!                                 ▼
//!   ┌───────────┐  open units  ┌─────────┐  price  ┌───────┐
//!   │ in_flight │◄────────────►│ counter │────────►│ usage │───► statements
//!   └─────▲─────┘              └─▲─────▲─┘         └───▲───┘
//!         │         totals,      │     │ permits       │
//!         │         forecasts    │     │               │
//!         │                ┌─────▼┐   ┌▼───────┐       │
//!         │   ┌────────────► sync │   │ escrow │       │
//!         │   │            └──▲───┘   └───▲────┘       │
//!         │ ┌─▼──────────┐    │           │            │
//!         │ │ checkpoint │    │           │            │
//!         │ └─────▲──────┘    │           │            │
//!         ▼       ▼           ▼           ▼            ▼
//!      peers;  and for checkpoint, escrow and usage also the disk and PostgreSQL
//! ```
//!
//! | module | job |
//! |---|---|
//! | [`counter`] | Decides a request: windows, atomic cells, reservations and waits |
//! | [`sync`] | Sends counts to the peers, and turns their counts into forecasts and caps |
//! | [`checkpoint`] | Keeps the counts of long windows on the disk and in PostgreSQL |
//! | [`escrow`] | Divides the permits of strict limits among the nodes |
//! | [`in_flight`] | Shares amounts that can shrink: concurrency slots, and units whose price is still open |
//! | [`usage`] | Keeps what is invoiced |
//!
//! `counter`, and the parts of `in_flight` and `usage` that requests touch, are compiled in `tidegate-counters`, so that no
//! plugin depends on the protocols.
//!
//! # One request
//!
//! Ann has a quota of 1,000 requests a day, and her request arrives in Frankfurt.
//!
//! 1. The plugin hashes her id into a *subject*. A subject and a period identify a *counter*, which is one cache line.
//! 2. `counter` adds the node's own count, the counts that peers have reported, and a forecast of what they have admitted
//!    since. If the sum is below 1,000, it admits the request. Most requests end here.
//! 3. If the counts alone have reached 1,000, it refuses the request. If only the forecast is in the way, the request waits
//!    for about one round trip, until `sync` has the answers of the peers.
//! 4. If the response decides the price, the request *holds* its unit until then. Near the limit, `in_flight` shows the held
//!    units to the peers.
//! 5. The price is added to the counter and to `usage`, both in the window that admitted the request.
//!
//! Under a strict limit, step 2 takes a *permit* instead. `escrow` makes sure that only one node has each permit, and
//! fetches one from a peer if this node has none.
//!
//! # One count
//!
//! Frankfurt's total for Ann is now 42. A total belongs to one process and one window, and only grows. Every copy of it
//! therefore merges by taking the maximum, and a lost, late or repeated message does no harm.
//!
//! 1. Ann is far below her limit, so her counter is *cold*: the request has only set a bit. Within 3 seconds, `sync` sends
//!    42 to all peers in its next *round*. Near the limit the counter is *hot*, and `sync` sends each change at once.
//! 2. Sydney keeps 42 as the total of Frankfurt's process, and writes the sum of all such totals into its own counter.
//! 3. On both nodes, `checkpoint` appends the total to a file. It compares digests with the peers and with PostgreSQL, and
//!    passes on what they lack, whichever node has counted it.
//! 4. After a restart, Frankfurt's new process counts from 0, and the 42 of the old one still use up Ann's limit.
//!
//! # Released names
//!
//! Methods, fields, frames and files keep the words with which they were released.
//!
//! | released word | meaning |
//! |---|---|
//! | rights | permits; also the escrow that holds them |
//! | bequest, estate; heir | the handoff of a stopping node's permits; its recipient |
//! | gift | a rebalancing of shares |
//! | tally | the counter sync |
//! | book; keeper | a checkpoint; its persister |
//! | places | concurrency slots; in `Share`, the equal parts into which a limit is divided |
//! | brief; lasting | of a window: shorter than 10 seconds; an hour or longer, and so stored |
//! | late counts | what a draining process counts after its successor has taken over |
//! | standing; doubts | whether usage is final; its failed and estimated parts |

pub mod checkpoint;
mod compat;
pub mod database_poll;
pub mod escrow;
pub mod in_flight;
mod node_name;
mod pacing;
mod process;
pub mod report;
pub mod sync;
pub mod usage;

pub use tidegate_counters::counter;

#[doc(hidden)]
pub use crate::checkpoint as books;
#[doc(hidden)]
pub use crate::checkpoint::persister as keeper;
#[doc(hidden)]
pub use crate::compat::lock;
#[doc(hidden)]
pub use crate::escrow as rights;
#[doc(hidden)]
pub use crate::sync as tally;
#[doc(hidden)]
pub use crate::usage as metering;
#[doc(hidden)]
pub use crate::usage::drain_deltas as late;
#[doc(hidden)]
pub use tidegate_counters::{in_flight as places, usage as meter};
