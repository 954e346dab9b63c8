//! Kinds of entities that this version of tidegate does not declare, because a newer version introduced them.
//!
//! During a rolling upgrade a node receives such entities from the database or from peers. It stores them and forwards
//! them unchanged, so nothing is lost, but no API lists them and no rule applies to them. An unknown kind has a name
//! and no fields. `Kind` refers to a `'static` declaration, so each unknown kind allocates memory that is never freed;
//! their number is therefore bounded.
//!
//! Raw records have no type of their own, because every store, the local snapshot and the transfer between nodes would
//! then need a second code path.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use tidegate_proto::frame::NAME_LEN_MAX;

use crate::declare::Declaration;
use crate::kind::Kind;

/// Maximum number of unknown kinds per process. Entities of further kinds are dropped.
const UNKNOWN_KINDS_MAX: usize = 32;

/// Kinds without a declaration that this version itself uses, for records of the store. No warning is logged about
/// them.
const INTERNAL_KINDS: &[&str] = &["retired_origins"];

static UNKNOWN_KINDS: RwLock<BTreeMap<&'static str, Kind>> = RwLock::new(BTreeMap::new());

impl Kind {
    /// Returns the kind with this internal plural name. An undeclared name is registered as an unknown kind. Returns
    /// `None` when the name is not valid for a kind, or when there are too many unknown kinds.
    pub fn named_or_unknown(name: &str) -> Option<Kind> {
        Kind::named_or_record(name).or_else(|| registered(name)).or_else(|| register(name))
    }

    /// Whether this version of tidegate does not declare the kind.
    pub fn is_unknown(self) -> bool {
        self.fields.is_empty()
    }
}

/// Returns an unknown kind that was registered before.
fn registered(name: &str) -> Option<Kind> {
    UNKNOWN_KINDS.read().unwrap_or_else(PoisonError::into_inner).get(name).copied()
}

/// Registers an unknown kind and logs a warning. Returns `None` if the name is invalid or there are too many kinds.
fn register(name: &str) -> Option<Kind> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if name.is_empty() || name.len() > NAME_LEN_MAX || !name.bytes().all(is_allowed) {
        return None;
    }
    let mut kinds = UNKNOWN_KINDS.write().unwrap_or_else(PoisonError::into_inner);
    if let Some(kind) = kinds.get(name) {
        return Some(*kind);
    }
    if kinds.len() >= UNKNOWN_KINDS_MAX {
        return None;
    }
    if !INTERNAL_KINDS.contains(&name) {
        tracing::warn!(
            kind = name,
            "unknown kind of entity: stored but not used: upgrade this node to the newer tidegate"
        );
    }
    let name: &'static str = Box::leak(name.to_owned().into_boxed_str());
    let kind = Kind(Box::leak(Box::new(Declaration { name, ..Declaration::EMPTY })));
    kinds.insert(name, kind);
    Some(kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undeclared_name_is_registered_once() {
        assert_eq!(Kind::named_or_unknown("services"), Some(Kind::SERVICES));
        let first = Kind::named_or_unknown("future_things");
        assert!(first.is_some_and(|kind| kind.is_unknown() && kind.name == "future_things"));
        assert_eq!(first, Kind::named_or_unknown("future_things"));
        assert!(!Kind::all().iter().any(|kind| kind.is_unknown()));
    }

    #[test]
    fn invalid_names_are_rejected() {
        for name in ["", "a b", "(a)", "a\0", "ä", &"x".repeat(65)] {
            assert_eq!(Kind::named_or_unknown(name), None, "{name:?}");
        }
    }
}
