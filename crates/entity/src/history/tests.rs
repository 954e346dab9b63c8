//! Tests of the history on a catalog. `tests/node/storage/going_back.rs` tests it through the Admin API.

#![allow(clippy::unwrap_used)]

use serde_json::{Value, json};

use super::*;
use crate::doc::Doc;
use crate::history::format::StoredHistory;
use crate::history::going_back::GoingBack;
use crate::history::going_back::terms::{HistoryRefusal, HistoryTarget};
use crate::history::lines::ChangeLine;
use crate::kind::plugin_declaration::Plugins;
use crate::write::{Intent, prepare_standalone};

const NOW_S: i64 = 1_800_000_000;
const NOW_MS: u64 = 1_800_000_000_000;
const SMALL: HistoryLimits = HistoryLimits { days: 90, bytes: 64 << 10 };

fn id(number: u128) -> Uuid {
    Uuid::from_u128(number)
}

/// Returns the changes of a transaction that gives consumers a `custom_id`, with its entry.
fn transaction(catalog: &Catalog, consumers: &[(u128, String)], at_ms: u64, limits: HistoryLimits) -> Vec<Change> {
    let mut draft = Draft::new(catalog, NOW_S);
    for (number, text) in consumers {
        let doc = Doc::from_iter([("custom_id".to_owned(), json!(text))]);
        let intent = Intent::Replace { id: Some(id(*number)) };
        draft.put(prepare_standalone(Kind::CONSUMERS, doc, intent, &Plugins::default(), NOW_S).unwrap()).unwrap();
    }
    let edits = draft.take_edits();
    record_within(&mut draft, &HistoryAuthor::named("ann"), edits, at_ms, limits);
    draft.into_changes()
}

fn set(catalog: &Catalog, number: u128, text: &str, after_ms: u64) -> Vec<Change> {
    transaction(catalog, &[(number, text.to_owned())], NOW_MS + after_ms, SMALL)
}

/// Applies a transaction, and returns the id of its entry.
fn commit(catalog: &mut Catalog, changes: impl FnOnce(&Catalog) -> Vec<Change>) -> Uuid {
    let changes = changes(catalog);
    catalog.apply(&changes, Revision::new(1, catalog.revision().number + 1));
    changes.iter().find(|change| change.kind == Kind::HISTORY_ENTRIES && change.entity.is_some()).unwrap().id
}

fn go_back(catalog: &Catalog, target: HistoryTarget) -> Result<Draft<'_>, HistoryRefusal> {
    let (mut draft, plugins) = (Draft::new(catalog, NOW_S), &Plugins::default());
    GoingBack { target, with_credentials: false, is_multi_leader: true, plugins }.execute(&mut draft)?;
    Ok(draft)
}

fn custom_id(draft: &Draft<'_>, number: u128) -> Value {
    draft.get(Kind::CONSUMERS, id(number)).map_or(Value::Null, |entity| entity.doc()["custom_id"].clone())
}

fn random_consumers(count: u128) -> Vec<(u128, String)> {
    (100..100 + count).map(|number| (number, Uuid::new_v4().to_string())).collect()
}

#[test]
fn ids_grow_even_if_the_clock_goes_back() {
    let mut last = next_id(None, NOW_MS);
    for step in 0..5_000 {
        let next = next_id(Some(last), NOW_MS - step);
        assert!(next > last && next.get_version_num() == 7, "{last} {next}");
        last = next;
    }
}

#[test]
fn the_bound_holds_at_every_revision_and_a_restore_across_trimmed_entries_is_refused() {
    let mut catalog = Catalog::default();
    let first = commit(&mut catalog, |catalog| set(catalog, 1, "first", 0));
    let stored = catalog.get(Kind::HISTORY_ENTRIES, first).cloned();
    for step in 1..400 {
        commit(&mut catalog, |catalog| set(catalog, 1, &step.to_string(), step));
        assert!(retention::size(&Draft::new(&catalog, NOW_S)) <= SMALL.bytes);
    }
    assert!(matches!(go_back(&catalog, HistoryTarget::Restore(first)), Err(HistoryRefusal::NoEntry(_))));
    assert!(matches!(go_back(&catalog, HistoryTarget::RestoreTime(NOW_MS + 5)), Err(HistoryRefusal::Gap)));
    assert_eq!(custom_id(&go_back(&catalog, HistoryTarget::RestoreTime(NOW_MS + 350)).unwrap(), 1), "350");

    // A node that was away brings an old entry back.
    commit(&mut catalog, |_| vec![Change { kind: Kind::HISTORY_ENTRIES, id: first, entity: stored }]);
    assert!(matches!(go_back(&catalog, HistoryTarget::Restore(first)), Err(HistoryRefusal::Gap)));
}

#[test]
fn a_large_entry_has_parts_and_one_that_is_too_large_cannot_be_undone() {
    for (limits, is_complete) in [(HistoryLimits::DEFAULT, true), (SMALL, false)] {
        let mut catalog = Catalog::default();
        let first = commit(&mut catalog, |catalog| set(catalog, 1, "first", 0));
        let large = commit(&mut catalog, |catalog| transaction(catalog, &random_consumers(2_000), NOW_MS, limits));
        assert_eq!(catalog.count(Kind::HISTORY_PARTS) > 0, is_complete);
        for target in [HistoryTarget::Revert(large), HistoryTarget::Restore(first)] {
            match go_back(&catalog, target) {
                Ok(draft) => assert!(is_complete && draft.edits().len() == 2_000),
                Err(refusal) => assert!(!is_complete && matches!(refusal, HistoryRefusal::Incomplete(_))),
            }
        }
        let mut later = Draft::new(&catalog, NOW_S + 91 * 86_400);
        assert_eq!((retention::make_room(&mut later, 0, 10, limits), retention::size(&later)), (2, 0));
    }
}

#[test]
fn a_restore_between_concurrent_writes_gives_the_state_of_the_first() {
    let mut catalog = Catalog::default();
    let base = commit(&mut catalog, |catalog| set(catalog, 1, "base", 0));
    let (one, other) = (set(&catalog, 1, "one", 1), set(&catalog, 1, "other", 2));
    let (one, _) = (commit(&mut catalog, |_| one), commit(&mut catalog, |_| other));
    for (entry, expected) in [(one, "one"), (base, "base")] {
        assert_eq!(custom_id(&go_back(&catalog, HistoryTarget::Restore(entry)).unwrap(), 1), expected);
    }
    assert!(matches!(go_back(&catalog, HistoryTarget::Revert(one)), Err(HistoryRefusal::Changed(_))));
}

#[test]
fn a_forwarded_entry_follows_those_that_were_committed_before_it() {
    let mut catalog = Catalog::default();
    let proposed = set(&catalog, 1, "far", 0);
    let near = commit(&mut catalog, |catalog| set(catalog, 2, "near", 9));
    let far = commit(&mut catalog, |catalog| {
        proposed.iter().map(|change| placed(&Draft::new(catalog, NOW_S), change)).collect()
    });
    let entry = StoredHistory::of(&Draft::new(&catalog, NOW_S)).entry(far).unwrap();
    assert_eq!((far > near, entry.previous, entry.revision.as_str()), (true, Some(near), "1.2"));
}

#[test]
fn the_sample_of_the_first_format_is_read_and_undone() {
    let sample: Doc = serde_json::from_str(include_str!("../../../../tests/releases/history-1.json")).unwrap();
    let entities = sample.iter().flat_map(|(kind, docs)| {
        let kind = Kind::named_or_record(kind).unwrap();
        docs.as_array().unwrap().iter().map(move |doc| Entity::from_doc(kind, doc.as_object().unwrap()).unwrap())
    });
    let catalog = Catalog::of(entities.map(Arc::new), Revision::new(1, 2));
    let history = StoredHistory::of(&Draft::new(&catalog, NOW_S));
    let entries: Vec<_> = history.newest_first(None).collect();
    assert_eq!((entries[1].actor.as_deref(), entries[1].at_ms), (Some("ci"), NOW_MS));
    let last_chunk = history.chunks(&entries[0]).last().flatten().unwrap();
    let names = ChangeLine::parse(last_chunk.lines().last().unwrap()).unwrap().names();
    assert_eq!(names.parent, Some(("consumers".to_owned(), "ann".to_owned())));

    let draft = go_back(&catalog, HistoryTarget::Restore(entries[1].id)).unwrap();
    let service = draft.by_key(Kind::SERVICES, "name", "orders").unwrap().doc();
    assert_eq!((&service["port"], &service["retries"], service.get("tls_sans")), (&json!(80), &json!(5), None));
    assert_eq!(draft.edits().len(), 3);
}
