//! Finds the customers that had a name, and the entities that may have the names of customers.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_base::pace;
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::doc::Doc;
use crate::erasure::credits;
use crate::history::format::expanded;
use crate::history::lines::ChangeLine;
use crate::kind::Kind;
use crate::rollout::changes;
use crate::stored::{Change, Entity};

/// The members of a consumer that name it.
const NAMES: [&str; 2] = ["username", "custom_id"];
/// The kinds that keep the names of a consumer after its deletion.
const LASTING: [Kind; 4] = [Kind::HISTORY_ENTRIES, Kind::HISTORY_PARTS, Kind::LIMIT_CREDITS, Kind::ROLLOUT_CHANGES];

/// Returns the customer of an entity of the kind `erasures`, and `None` for any other.
pub fn erased_by(entity: &Entity) -> Option<Uuid> {
    if entity.kind() != Kind::ERASURES {
        return None;
    }
    entity.doc().get("customer")?.as_str()?.parse().ok()
}

/// Whether a store has to remove its copies of replaced entities after these changes.
pub fn has_erasure(changes: &[Change]) -> bool {
    changes.iter().any(|change| change.kind == Kind::ERASURES && change.entity.is_some())
}

/// Returns the consumers that have this username or `custom_id` now.
pub fn present_holders<'a>(catalog: &'a Catalog, name: &'a str) -> impl Iterator<Item = Uuid> {
    NAMES.into_iter().flat_map(move |field| catalog.ids_by_key(Kind::CONSUMERS, field, name))
}

/// Returns the entities that may have names of these customers, or of any deleted one.
pub fn candidates(catalog: &Catalog, customers: &BTreeSet<Uuid>) -> Vec<Arc<Entity>> {
    let mut entities: Vec<_> = LASTING.into_iter().flat_map(|kind| catalog.all(kind)).cloned().collect();
    entities.extend(customers.iter().filter_map(|id| catalog.get(Kind::CONSUMERS, *id)).cloned());
    entities.extend(catalog.all(Kind::BLOCKS).filter(|block| block.text_member("subject").is_some()).cloned());

    // At the time 0, so that expired credentials are found too.
    let draft = Draft::new(catalog, 0);
    for kind in Kind::all().iter().filter(|kind| kind.field("consumer").is_some()) {
        entities.extend(customers.iter().flat_map(|id| draft.children(*kind, "consumer", *id)));
    }
    entities
}

/// Returns the customers that have this id or name in one of the entities.
pub fn customers_known_as(entities: &[Arc<Entity>], key: &str) -> BTreeSet<Uuid> {
    let id = key.parse::<Uuid>().ok();
    let quoted = json!(key).to_string();
    let is_wanted = |line: &ChangeLine<'_>, text: &str| Some(line.id) == id || text.contains(&quoted);

    let mut found = BTreeSet::new();
    for_each_state(entities, &is_wanted, &mut |kind, own_id, doc| {
        if kind == Kind::CONSUMERS && (Some(own_id) == id || names_in(doc).any(|name| name == key)) {
            found.insert(own_id);
        } else if kind == Kind::LIMIT_CREDITS {
            found.extend(credits::customer_known_as(doc, key));
        }
    });
    found
}

pub(super) fn names_in(consumer: &Doc) -> impl Iterator<Item = &str> {
    NAMES.into_iter().filter_map(|field| consumer.get(field)?.as_str())
}

/// Visits the documents of entities, and those within the history and rollouts. Only wanted lines are parsed.
pub(super) fn for_each_state(
    entities: &[Arc<Entity>],
    is_wanted: &dyn Fn(&ChangeLine<'_>, &str) -> bool,
    visit: &mut dyn FnMut(Kind, Uuid, &Doc),
) {
    for entity in entities {
        pace::yield_point();
        if !entity.kind().is_history() {
            for state in states_in(entity) {
                visit(state.kind(), state.id(), &state.doc());
            }
            continue;
        }

        let doc = entity.doc();
        let chunk = doc.get("changes").and_then(Value::as_str).and_then(expanded).unwrap_or_default();
        for line in chunk.lines().filter_map(|text| ChangeLine::parse(text).filter(|line| is_wanted(line, text))) {
            let Some((kind, before, after)) = line.states() else { continue };
            for state in before.iter().chain(&after) {
                visit(kind, line.id, state);
            }
        }
    }
}

/// Returns the states in a change of a rollout, or else the entity itself.
pub(super) fn states_in(entity: &Arc<Entity>) -> Vec<Arc<Entity>> {
    if entity.kind() != Kind::ROLLOUT_CHANGES {
        return vec![entity.clone()];
    }
    changes::decode(entity).into_iter().flat_map(|edit| [edit.before, edit.after]).flatten().collect()
}
