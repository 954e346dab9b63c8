//! Decides requests under rate limits, quotas, budgets and concurrency limits, and records their usage for invoices.
//!
//! Nothing here uses a socket or a file, and the time is an argument. `tidegate-limits` sends the counts to peers and
//! stores them. It is a separate crate so that a change there recompiles no plugin. Methods that only `tidegate-limits`
//! calls are `#[doc(hidden)]`, which keeps them out of the stable interface.
//!
//! | module | job |
//! |---|---|
//! | [`counter`] | Counts requests in time windows, and admits or refuses them |
//! | `burst` | Bounds what a node admits before its peers have confirmed it |
//! | [`in_flight`] | Tracks what running requests occupy: concurrency slots, and the units that peers hold |
//! | [`usage`] | Records usage for invoices |
//! | [`policies`], [`weights`] | Plain values from the configuration |
//!
//! # Which method a plugin calls
//!
//! | method of `Counters` | limits | called by |
//! |---|---|---|
//! | `decide_rate` | requests per window | the rate-limiting plugins, `connection-limiting`, Lua counters |
//! | `decide_quota` | a price, taken from several limits at once | `quota` |
//! | `decide_budgets` | an amount that is known only at the end, such as tokens | the budgets of `tidegate-ai` |
//! | `decide_slot` | requests in progress | `concurrency-limiting`, `connection-limiting` |
//! | `await_confirmation`, `read_usage`, then `charge` | an amount that the response reports | `response-ratelimiting` |
//!
//! `try_hit`, `take_quota` and `reserve` are the steps behind the first three. `hit_any` decides a rate limit for a
//! caller that cannot wait.
//!
//! # Terms
//!
//! - A *subject* is the keyed hash of what is limited, such as one consumer on one route. A *counter* has the counts of
//!   one subject and one period. A *hit* is one request at one counter.
//! - The *own count* is what this process has counted in a window. The *forecast* estimates the requests that peers
//!   have admitted and not yet reported. *Room* is the limit minus the known counts.
//! - A counter is *local* (this node only), *shared* (`Consistency::Cluster`) or *strict*. Local and shared counters
//!   are called *estimated*. A strict limit is never exceeded, because each request spends a *permit* that only one
//!   node has. Released names say `rights` for permits.
//! - A request whose cost is not final *holds* units of a limit. *Settling* the request counts what it has used, and
//!   releases the rest.
//! - A refusal is *provisional* if the counts have room for the request, so that a retry may pass at once.
//! - A *credit* raises the limit of one counter in one window. The *penalty* counts refused requests too. A limit in
//!   *shadow mode* records the requests that it would refuse, and lets them pass.
//! - A period is *brief* below 10 seconds, and *lasting* from an hour on. Lasting counts are stored.
//! - *Cluster time* is Unix time, corrected to the median clock of all nodes.
//! - In a zero-downtime restart, the old process *drains*: it finishes its requests, while its *successor* decides
//!   them.
//!
//! Three background components of `tidegate-limits` read and write the counters:
//!
//! - The *counter sync* exchanges counts with peers, in periodic *rounds*, and at once for counters near their limit.
//! - The *persister* writes the lasting counts to the *checkpoint*, their copy on the disk and in PostgreSQL.
//! - The *escrow* moves permits between nodes.

#[doc(hidden)]
pub mod burst;
mod compat;
pub mod counter;
pub mod in_flight;
pub mod policies;
mod statement_periods;
pub mod usage;
pub mod weights;

#[doc(hidden)]
pub use crate::in_flight as places;
#[doc(hidden)]
pub use crate::usage as meter;
