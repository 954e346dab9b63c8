//! Rate limits, quotas and usage that hold for a whole cluster, although each node decides its requests alone.
//!
//! Nothing here uses a socket or a file. Each part is a state machine: frames and the time go in, and frames and writes
//! come out. `tidegate-cluster` and the binary drive the machines, and `tests/sim` runs the same code on a virtual
//! network.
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
//! `counter`, and the parts of `in_flight` and `usage` that requests touch, are compiled in `tidegate-counters`, so
//! that no plugin depends on the protocols.
//!
//! # Nouns
//!
//! | noun | meaning |
//! |---|---|
//! | subject | Whom a limit counts: a keyed hash of the limit's scope and of an identifier, such as a consumer's id |
//! | counter | The counts of one subject in the windows of one period, such as a minute |
//! | family | All counters whose subjects have the same scope: a plugin's route and service, or its namespace |
//! | hit | A client's request, as a counter sees it |
//! | hold | Units that a request occupies in a counter until its price is known; then they are counted or freed |
//! | cold, hot | A cold counter is sent to peers every few seconds; a hot one nears its limit, and is sent at once |
//! | forecast | An estimate of the hits that peers have admitted since their last reports |
//! | claim | What a node has counted or holds of a limit, plus what its waiting requests want; peers *confirm* it |
//! | home | The only region that a client uses; it may admit the whole limit without a confirmation |
//! | feed | A set of changed counters, which `sync` or `checkpoint` reads instead of the whole table |
//! | checkpoint | The totals of all processes in windows of an hour or longer, as they are stored and compared |
//! | part | Of a limit, what a node admits unconfirmed; in `usage`, the usage of one process on one day; in `in_flight`, one message of a stream |
//! | anchor | What a consumer's billing periods start from: its `created_at`, or its tag `billing-day` |
//! | permit | The right to admit one request in one window of a strict limit; only one process has it at a time |
//! | share | A node's fraction of every strict limit: an interval on a cycle of 2^20 *places* |
//! | weights | The stored entity from which all nodes compute the shares |
//! | term | The number of a node's membership in the weights; it grows with a new disk, and when the node rejoins |
//! | span | In `escrow`, a range of window starts in which no share changes; in `usage`, a range of days |
//! | account | The permits that a process has given to and received from each peer, for one window of one counter |
//! | lease | The permits that a process may spend before its next write to the disk; a crash loses them |
//! | parcel | Shares and permits that move in one piece to a peer or to the database, as when a node stops |
//!
//! # Which plugin calls what
//!
//! The calls are methods of `Counters`. Those that decide are in `counter::decision`, apart from `hit_any`.
//!
//! | plugin | is decided by | is counted by |
//! |---|---|---|
//! | `rate-limiting` | `decide_rate` | that call; or `CountHold::settle`, if a later plugin may refuse the request |
//! | `rate-limiting-advanced` | `decide_rate` | the same, but with `count_statuses` only at the response |
//! | its throttling queue | `decide_slot` | a `HeldSlot`, while the request waits |
//! | `connection-limiting` | `decide_slot`, then `decide_rate` | a `HeldSlot` while open; then as `rate-limiting` |
//! | `concurrency-limiting` | `decide_slot` | a `HeldSlot`, until the request ends |
//! | `response-ratelimiting` | the plugin, from `read_usage` | `charge`, with the units in the response's header |
//! | `quota` | `decide_quota` | the plugin's `Bill`, which settles the `QuotaHold` and the usage at one price |
//! | `metering` | nothing: it never refuses | the same `Bill`, in the usage only |
//! | AI budgets | `decide_budgets` | `Reservation::settle`, with the tokens or the cost, when the call ends |
//! | Lua's `tidegate.counters` | `hit_any`; while draining, `decide_rate` | that call; Lua's `add` calls `charge` |
//!
//! After a zero-downtime restart, the new process owns the counts and permits, so the draining process forwards each
//! call of `counter::decision` to it and waits for the answer. The holds of admitted requests stay in the draining
//! process, which reports them and its later counts to the new one.
//!
//! # One request
//!
//! Ann has a quota of 1,000 requests a day, and her request arrives in Frankfurt.
//!
//! 1. The plugin hashes her id into a *subject*. A subject and a period identify a *counter*, which is one cache line.
//! 2. `counter` adds the node's own count, the counts that peers have reported, and a forecast of what they have
//!    admitted since. If the sum is below 1,000, and the node is within its part, it admits the request. Most requests
//!    end here.
//! 3. If the counts alone have reached 1,000, it refuses the request. If only the forecast or the part is in the way, the
//!    request waits for about one round trip, until `sync` has the answers of the peers.
//! 4. If the response decides the price, the request *holds* its unit until then. Near the limit, `in_flight` shows the
//!    held units to the peers.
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
//! 1. Ann is far below her limit, so her counter is *cold*: the request has only set a bit. Within 3 seconds, `sync`
//!    sends 42 to all peers in its next *round*. Near the limit the counter is *hot*, and `sync` sends each change at
//!    once.
//! 2. Sydney keeps 42 as the total of Frankfurt's process, and writes the sum of all such totals into its own counter.
//! 3. On both nodes, `checkpoint` appends the total to a file. It compares digests with the peers and with PostgreSQL,
//!    and passes on what they lack, whichever node has counted it.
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
