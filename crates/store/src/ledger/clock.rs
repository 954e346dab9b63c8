//! The clock and the random numbers of this machine.

use uuid::Uuid;

/// Returns a random number. It is part of an `origin`, the id under which a node process writes transactions.
pub fn random() -> u32 {
    Uuid::new_v4().as_fields().0
}
