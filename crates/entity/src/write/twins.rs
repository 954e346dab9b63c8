//! Warns of a write that reaches only one of several entities with the same unique name or key.
//!
//! Nodes with the embedded store can each create such a *twin*. A name refers to one of them, so a block, a deletion or a
//! new plugin misses the other. The write is not repeated for the twin, which may be another customer or service.

use std::collections::BTreeSet;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::catalog::keys::references;
use crate::revocation::revokes;
use crate::stored::Entity;

/// Maximum number of warnings about one transaction.
const WARNINGS_MAX: usize = 5;

/// Returns the warnings about the twins of the edited entities, and of the entities that these refer to. A warning has
/// the id of a twin only if `is_visible` holds for it.
pub fn of_edits(edits: &[EntityEdit], draft: &Draft<'_>, is_visible: impl Fn(&Entity) -> bool) -> Vec<String> {
    if !draft.has_key_conflicts() {
        return Vec::new();
    }

    let (_, now_s) = draft.beginning();
    let mut named = BTreeSet::new();
    let mut warnings = Vec::new();
    for EntityEdit { kind, before, after, .. } in edits {
        // A replaced key passes to its twin, whereas a new name resolves the conflict.
        let is_revocation = revokes(*kind, before.as_deref(), after.as_deref(), now_s);
        let state = if is_revocation { before.as_ref().or(after.as_ref()) } else { after.as_ref().or(before.as_ref()) };
        let Some(entity) = state else { continue };
        let parents = references(*kind, &entity.indexed_members());
        let parents = parents.into_iter().filter_map(|(_, kind, id)| draft.peek(kind, id));
        for (twin, fields) in parents.chain([entity]).flat_map(|own| draft.twins_of(own)) {
            if !named.insert((twin.kind(), twin.id())) {
                continue;
            }
            warnings.push(warning(twin, &fields, is_visible(twin)));
            if warnings.len() == WARNINGS_MAX {
                return warnings;
            }
        }
    }
    warnings
}

/// Leaves out the value of the key, which may be a secret.
fn warning(twin: &Entity, fields: &str, is_visible: bool) -> String {
    let kind = twin.kind();
    let other = if is_visible { format!("{kind}/{}", twin.id()) } else { format!("another one of the {kind}") };
    format!(
        "this write does not apply to {other}, which has the same {fields} after concurrent writes on two nodes: \
         unless you mean to keep that entity as it is, repeat the write with its id"
    )
}
