//! Erases the names of customers from the entities that outlast them: the history, credits, and rollouts.
//!
//! Each transaction that does so adds an entity of the kind `erasures` with the customer's id. By it, stores drop their
//! copies of replaced entities, and nodes repeat the erasure on entities that were written concurrently. It has no hash
//! of a name, because a hash of an e-mail address can be guessed.

mod credits;
pub mod eraser;
pub mod search;

#[cfg(test)]
mod tests;
