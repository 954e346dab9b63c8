//! Holding units (`hold`) and waiting for room (`wait`), for rate limits, quotas and budgets alike.
//!
//! A count never shrinks. So a request whose cost is not final is not counted, but *holds* its units. *Settling* the
//! request counts what it has used, and releases the hold. Held units take room only in the window that admitted the
//! request. Near the limit, they are reported to peers too (`sharing`).
//!
//! Each counter has an *owner*, which selects its lock: the counter's subject, or the payer of a quota. Decisions read
//! the counts and the held units under that lock, and settlements turn held units into counts under it. So each
//! decision, and each report to peers, sees each unit exactly once. Only a counter without held units decides without
//! the lock (`Gate`). The owner's lock is taken before the locks of the counters.

pub(crate) mod hold;
mod inherited;
pub(crate) mod overdue;
mod sharing;
pub(crate) mod wait;
