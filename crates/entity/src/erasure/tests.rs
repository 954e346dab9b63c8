//! After any sequence of writes, an erasure leaves no name of its customer, and the history of all others.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::billing_dates::replaced_anchors;
use crate::catalog::draft::Draft;
use crate::erasure::eraser::NameEraser;
use crate::erasure::search;
use crate::history;
use crate::history::format::expanded;
use crate::history::going_back::GoingBack;
use crate::history::going_back::terms::HistoryTarget;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::stored::Entity;
use crate::write::{Intent, prepare_standalone};

const ERASED: Uuid = Uuid::from_u128(1);
const KINDS: [Kind; 2] = [Kind::CONSUMERS, Kind::ACLS];

/// Renames or deletes a consumer, or gives it one of the ACLs, which so move between consumers.
fn write(draft: &mut Draft<'_>, (action, consumer, number): (u8, u128, u128)) {
    let id = Uuid::from_u128(consumer);
    let name = format!("name-of-{consumer}-\"{number}\t{}", "x".repeat(200 * number as usize));
    let (kind, id, doc) = match action {
        0 => return drop(draft.delete(Kind::CONSUMERS, id)),
        1 | 2 => (Kind::CONSUMERS, id, json!({ "username": name })),
        _ => (Kind::ACLS, Uuid::from_u128(10 + number), json!({ "group": name, "consumer": { "id": id } })),
    };
    let doc = doc.as_object().unwrap().clone();
    let _ = draft.put(prepare_standalone(kind, doc, Intent::Replace { id: Some(id) }, &Plugins::default(), 1).unwrap());
}

fn commit(catalog: &mut Catalog, decide: impl FnOnce(&mut Draft<'_>)) {
    let mut draft = Draft::new(catalog, 1);
    decide(&mut draft);
    let changes = draft.into_changes();
    catalog.apply(&changes, catalog.revision().next());
}

fn restored(catalog: &Catalog, entry: Uuid) -> BTreeSet<String> {
    let mut draft = Draft::new(catalog, 1);
    let plugins = &Plugins::default();
    let target = HistoryTarget::Restore(entry);
    GoingBack { target, with_credentials: true, is_multi_leader: false, plugins }.execute(&mut draft).unwrap();
    let entities = KINDS.into_iter().flat_map(|kind| draft.peek_all(kind));
    entities.map(|entity| format!("{} {:?}", entity.digest(), history::lines::name_of(&entity.doc()))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn no_name_is_left_and_each_restore_gives_the_others_what_it_gave_before(
        transactions in prop::collection::vec(prop::collection::vec((0..5u8, 1..4u128, 0..4u128), 1..8), 1..8),
    ) {
        let mut catalog = Catalog::default();
        for writes in transactions {
            commit(&mut catalog, |draft| {
                writes.into_iter().for_each(|step| write(draft, step));
                let edits = draft.take_edits();
                history::record(draft, "operator", edits);
            });
        }
        let entries = catalog.all(Kind::HISTORY_ENTRIES).map(|entry| (entry.id(), restored(&catalog, entry.id())));
        let entries: Vec<_> = entries.collect();

        let entities = search::candidates(&catalog, &[ERASED].into());
        let eraser = NameEraser::new([ERASED].into(), &entities);
        commit(&mut catalog, |draft| eraser.apply(draft, &eraser.affected(&entities)));

        for entity in catalog.everything() {
            let doc = Value::from(entity.doc());
            let text = format!("{doc} {:?}", doc["changes"].as_str().map(expanded));
            prop_assert!(!text.contains("name-of-1") && eraser.change(entity).is_none(), "{}", text);
        }
        for (entry, mut expected) in entries {
            expected.retain(|entity| !entity.contains("name-of-1"));
            prop_assert_eq!(restored(&catalog, entry), expected);
        }
    }
}

#[test]
fn credits_of_an_earlier_release_are_found_by_name_unless_another_consumer_has_it() {
    let sample: Vec<Value> = serde_json::from_str(include_str!("../../../../tests/releases/credits-1.json")).unwrap();
    let entity = |kind, doc: &Value| Arc::new(Entity::from_text(kind, &doc.to_string()).unwrap());
    let consumer = |id: Uuid| entity(Kind::CONSUMERS, &json!({ "id": id, "username": "ada" }));
    let credit = entity(Kind::LIMIT_CREDITS, sample.iter().find(|it| it.to_string().contains("answer")).unwrap());

    let mut eraser = NameEraser::new([ERASED].into(), &[consumer(ERASED)]);
    let erased = eraser.change(&credit).unwrap().entity.unwrap();
    assert!(credit.contains("\"ada") && !erased.contains("\"ada") && eraser.change(&erased).is_none());
    assert_eq!(erased.doc()["amount"], credit.doc()["amount"]);
    assert!(erased.doc()["note"].as_str() < credit.doc()["note"].as_str());

    eraser.spare_others(&Catalog::of([consumer(Uuid::max())], Default::default()));
    assert!(eraser.change(&credit).is_none());
}

#[test]
fn the_samples_of_the_records_about_customers_open() {
    let samples: Value =
        serde_json::from_str(include_str!("../../../../tests/releases/customer-records-1.json")).unwrap();
    let [erasure, anchors] = [(Kind::ERASURES, "erasures"), (Kind::BILLING_ANCHORS, "billing_anchors")]
        .map(|(kind, name)| Entity::from_text(kind, &samples[name].to_string()).unwrap());
    assert_eq!(search::erased_by(&erasure), Some(ERASED));
    assert_eq!(
        replaced_anchors(&anchors),
        [(1_798_735_200, Some(1_790_000_000), Some(5)), (1_798_821_600, None, None)]
    );
}
