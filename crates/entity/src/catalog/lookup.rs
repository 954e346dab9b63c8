//! What a transaction read from the catalog.
//!
//! A node that is far from the database decides on a write with its own catalog, and sends the changes to a peer
//! together with its lookups and their outcomes. The peer commits the changes if the outcomes still hold. So writes
//! conflict only if one changes what the other has read.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// One way to find entities. The first field is the name of a kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Lookup {
    Entity(String, Uuid),
    /// The owner of a unique key.
    Key(String, String),
    /// The entities of the kind whose foreign field with this name has this id.
    Children(String, String, Uuid),
    /// The entities of all kinds that refer to this one.
    Referrers(String, Uuid),
    All(String),
}

impl Lookup {
    pub(super) fn kind(&self) -> &str {
        let (Self::Entity(kind, _)
        | Self::Key(kind, _)
        | Self::Children(kind, ..)
        | Self::Referrers(kind, _)
        | Self::All(kind)) = self;
        kind
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::{Value, json};
    use tidegate_proto::Revision;

    use super::*;
    use crate::catalog::Catalog;
    use crate::catalog::draft::Draft;
    use crate::stored::checked::Checked;
    use crate::{Entity, Kind};

    fn id(number: u128) -> Uuid {
        Uuid::from_u128(number)
    }

    fn entity(kind: Kind, number: u128, mut doc: Value) -> Entity {
        doc["id"] = json!(id(number));
        Entity::from_doc(kind, doc.as_object().unwrap()).unwrap()
    }

    fn consumer(number: u128, name: &str) -> Entity {
        entity(Kind::CONSUMERS, number, json!({"username": name}))
    }

    fn key(number: u128, owner: u128) -> Entity {
        entity(Kind::KEYAUTH_CREDENTIALS, number, json!({"key": number.to_string(), "consumer": {"id": id(owner)}}))
    }

    /// Whether a write that was decided on a catalog with only the consumer 1 still holds on one with `later`.
    fn holds(write: impl Fn(&mut Draft<'_>), later: Vec<Entity>) -> bool {
        let catalog = |entities: Vec<Entity>| Catalog::of(entities.into_iter().map(Arc::new), Revision::default());
        let (before, later, lookups) = (catalog(vec![consumer(1, "ann")]), catalog(later), Mutex::default());
        write(&mut Draft::recording(&before, 0, &lookups));
        let (before, later) = (Draft::new(&before, 0), Draft::new(&later, 0));
        lookups.into_inner().unwrap().iter().all(|lookup| before.outcome(lookup) == later.outcome(lookup))
    }

    #[test]
    fn a_write_holds_unless_something_that_it_read_has_changed() {
        let add_bob = |draft: &mut Draft<'_>| drop(draft.insert(Checked::assume_checked(consumer(2, "bob"))));
        assert!(holds(add_bob, vec![consumer(3, "eve")]));
        assert!(!holds(add_bob, vec![consumer(3, "bob")]));
        assert!(!holds(add_bob, vec![consumer(2, "eve")]));

        let add_key = |draft: &mut Draft<'_>| drop(draft.insert(Checked::assume_checked(key(7, 1))));
        assert!(holds(add_key, vec![consumer(1, "ann"), key(8, 1)]));
        assert!(!holds(add_key, vec![]));

        // The first catalog has never had a key.
        let delete_ann = |draft: &mut Draft<'_>| drop(draft.delete(Kind::CONSUMERS, id(1)));
        assert!(holds(delete_ann, vec![consumer(1, "ann"), consumer(2, "bob"), key(8, 2)]));
        assert!(!holds(delete_ann, vec![consumer(1, "ann"), key(8, 1)]));

        let list = |draft: &mut Draft<'_>| _ = draft.digest(Kind::CONSUMERS);
        assert!(holds(list, vec![consumer(1, "ann"), key(8, 1)]));
        assert!(!holds(list, vec![consumer(1, "anna")]));
    }
}
