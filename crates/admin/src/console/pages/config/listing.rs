//! Searches and sorts the entities of a kind, and shows them as a table.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

use maud::{Html, html};
use serde_json::Value;
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_entity::kinds::credentials::keyauth_credential::{HASH_KEY, LAST_USED_AT};
use tidegate_entity::kinds::setting_tags::KEY_NAME;
use tidegate_entity::stored::api_key::hint_of;
use tidegate_entity::stored::checked::expired;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::console::page::ApiAnswer;
use crate::console::pages::config::certificate::CertificateFacts;
use crate::console::pages::config::customer;
use crate::console::pages::config::form::entries::text_of;
use crate::console::pages::config::kinds::KindView;
use crate::console::pages::config::stored::{StoredEntities, title};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// Maximum number of the elements of a list that a cell shows.
const CELL_ELEMENTS_MAX: usize = 3;

/// Some rows of a list of entities of one kind, which is in the alphabetical order of their titles.
pub(super) struct EntityListing {
    pub view: &'static KindView,
    /// Number of entities in the whole list.
    pub total: usize,
    pub rows: Vec<(String, Arc<Entity>)>,
}

impl EntityListing {
    /// Lists the entities that have all words of `search` in their id, title, tags or columns. `parent` selects those
    /// whose foreign key has an id. `shown` gets the number of entities, and returns the positions of the rows.
    pub(super) async fn search(
        visit: &Visit,
        view: &'static KindView,
        parent: Option<(&'static str, Uuid)>,
        search: &str,
        shown: impl FnOnce(&Visit, usize) -> Range<usize> + Send + 'static,
    ) -> Result<Self, ApiAnswer> {
        let search = search.to_lowercase();
        let select = move |visit: &Visit| {
            let stored = StoredEntities(visit);
            let mut entities = match parent {
                Some((field, id)) => stored.children(view.kind, field, id),
                None => stored.all(view.kind),
            };
            let now_s = unix_s();
            entities.retain(|entity| {
                pace::yield_point();
                let has_expired = view.kind.ttl && expired(view.kind, &entity.members(&["expires_at"]), now_s);
                !has_expired && (search.is_empty() || has_words(&searched_text(stored, view, entity), &search))
            });
            Self::of(view, &entities, shown(visit, entities.len()))
        };
        // In the background, a busy node gives the search little time.
        if StoredEntities(visit).has_many(view.kind, parent) {
            visit.in_background(select).await
        } else {
            Ok(select(visit))
        }
    }

    /// Lists `entities`, with the rows at the positions `shown`.
    pub(super) fn of(view: &'static KindView, entities: &[Arc<Entity>], shown: Range<usize>) -> Self {
        let keys = entities.iter().enumerate().map(|(at, entity)| {
            pace::yield_point();
            (title(view, entity).to_lowercase(), at)
        });
        let rows = sorted_part(keys, shown).into_iter().filter_map(|(_, at)| entities.get(at));
        Self {
            view,
            total: entities.len(),
            rows: rows.map(|entity| (title(view, entity), Arc::clone(entity))).collect(),
        }
    }

    /// Returns the table, and a link to `all` if the list has more entities.
    pub(super) fn excerpt(&self, stored: StoredEntities<'_>, omitted: &str, all: &str) -> Html {
        html! {
            (self.table(stored, omitted))
            @if self.total > self.rows.len() {
                p.paging {
                    a href=(all) { "Show all " (units::count(self.total as u64)) " " (self.view.several()) }
                }
            }
        }
    }

    /// Returns the table of the rows. It leaves out the column `omitted`, and those that are empty in all rows.
    pub(super) fn table(&self, stored: StoredEntities<'_>, omitted: &str) -> Html {
        let view = self.view;
        let rows: Vec<_> = self.rows.iter().map(|(title, entity)| (title, entity, stored.show(entity))).collect();
        let is_used =
            |field: &&str| *field != omitted && rows.iter().any(|(.., doc)| !elements(&doc[*field]).is_empty());
        let columns: Vec<&str> = view.columns.iter().copied().chain(["tags"]).filter(is_used).collect();
        let headings = [view.singular].into_iter().chain(columns.iter().copied()).map(heading);
        let is_key = view.kind.has_hashable_key();
        let expires = is_key || (view.kind.ttl && is_used(&"ttl"));
        let last = if view.kind.field("updated_at").is_some() { "Changed" } else { "Created" };
        let times = [is_key.then_some("Last used"), expires.then_some("Expires"), Some(last)];
        let is_customer = view.kind == Kind::CONSUMERS;
        let of_customer: &[&str] = if is_customer { &["State", "Plan"] } else { &[] };
        let headings = headings.chain(of_customer.iter().copied().map(str::to_owned));
        let headings: Vec<String> = headings.chain(times.into_iter().flatten().map(str::to_owned)).collect();
        let body = html! {
            @for (title, entity, doc) in &rows {
                tr {
                    th scope="row" {
                        a href=(view.page_path(entity.id())) { (parts::name(title)) } " " (marks(view, doc))
                        @if is_key { @if let Some(hint) = hint_of(entity).filter(|hint| hint != *title) {
                            span.below.mono { (parts::name(&hint)) }
                        } }
                    }
                    @for field in &columns { td { (cell(stored, view, field, &doc[*field])) } }
                    @if is_customer {
                        td { (customer::state(stored, entity.id())) }
                        td { (customer::plan(stored, entity.id())) }
                    }
                    @if is_key { td.nowrap { (last_use(&doc[LAST_USED_AT])) } }
                    @if expires { td.nowrap { (expiry(&doc["ttl"])) } }
                    td.muted.nowrap { (time(doc.get("updated_at").unwrap_or(&doc["created_at"]))) }
                }
            }
        };
        let headings: Vec<&str> = headings.iter().map(String::as_str).collect();
        parts::table(view.plural, &headings, body)
    }
}

/// Returns the signs for a disabled entity, a hashed key, and a plugin that applies to all requests.
pub(super) fn marks(view: &KindView, doc: &Value) -> Html {
    let is_global = view.kind == Kind::PLUGINS && view.references().all(|(field, _)| doc[field].is_null());
    html! {
        @if is_global { span.tag { "global" } " " }
        @if doc[HASH_KEY] == true { span.tag { "hashed" } " " }
        @if doc["enabled"] == false { (parts::badge(Tone::Warn, "disabled")) }
    }
}

/// Returns a time that an entity has in Unix seconds.
pub(super) fn time(unix_s: &Value) -> Html {
    html! { @if let Some(unix_s) = unix_s.as_f64() { (parts::time((unix_s * 1e3) as u64)) } }
}

/// Returns the name of a field or kind as a heading.
pub(super) fn heading(name: &str) -> String {
    let words = match name {
        "cert" => "expiry",
        "cert_alt" => "second certificate",
        "snis" => "server names",
        other => other,
    };
    let mut letters = words.chars().map(|letter| if letter == '_' { ' ' } else { letter });
    letters.next().map(|first| first.to_ascii_uppercase()).into_iter().chain(letters).collect()
}

/// Returns the time since the last use of a key, of which only the hour is known.
pub(super) fn last_use(hour_s: &Value) -> Html {
    html! {
        @match hour_s.as_i64().map(|hour_s| unix_s().saturating_sub(hour_s).max(0).unsigned_abs()) {
            None => { span.muted { "No use recorded" } }
            Some(0..3_600) => { "This hour" }
            Some(age_s) => { "About " (units::span(age_s / 3_600 * 3_600)) " ago" }
        }
    }
}

fn expiry(ttl: &Value) -> Html {
    match ttl.as_u64() {
        Some(left_s) => parts::badge(Tone::Warn, &format!("in {}", units::span(left_s))),
        None => html! { span.muted { "Never" } },
    }
}

fn cell(stored: StoredEntities<'_>, view: &KindView, field: &str, value: &Value) -> Html {
    if let Some((_, parent)) = view.references().find(|(name, _)| *name == field) {
        return foreign_id(value).map(|id| stored.link(parent.kind, id)).unwrap_or_default();
    }
    if let Some(certificate) = CertificateFacts::of_field(field, value) {
        return certificate.badge(unix_s());
    }
    // The title shows the name of a key.
    let is_name =
        |tag: &&Value| view.kind.has_hashable_key() && tag.as_str().is_some_and(|tag| KEY_NAME.value_of(tag).is_some());
    let elements = Vec::from_iter(elements(value).iter().filter(|element| !is_name(element)));
    html! {
        div.values {
            @for element in elements.iter().take(CELL_ELEMENTS_MAX) {
                span.tag[field == "tags"] { (parts::name(&text_of(element))) } " "
            }
            @if elements.len() > CELL_ELEMENTS_MAX {
                span.muted.nowrap { "and " (elements.len() - CELL_ELEMENTS_MAX) " more" }
            }
        }
    }
}

/// Returns the elements of a list, nothing for null, and any other value by itself.
fn elements(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(elements) => elements,
        other => std::slice::from_ref(other),
    }
}

/// Returns what a list shows of an entity, its id and those of its CA certificates, in lower case.
fn searched_text(stored: StoredEntities<'_>, view: &KindView, entity: &Entity) -> String {
    let columns = view.columns.iter().copied().chain(["id", "tags", "ca_certificates"]);
    let fields = Vec::from_iter(columns.filter(|field| !["cert", "cert_alt"].contains(field)));
    let doc = if view.kind.child_lists.is_empty() { entity.members(&fields).into() } else { stored.show(entity) };
    let own = fields.iter().flat_map(|field| elements(&doc[*field])).filter(|value| !value.is_object()).map(text_of);
    let parents = view
        .references()
        .filter(|(field, _)| view.columns.contains(field))
        .filter_map(|(field, parent)| stored.title(parent.kind, foreign_id(&doc[field])?));
    let hint = view.kind.has_hashable_key().then(|| hint_of(entity)).flatten();
    own.chain(parents).chain(hint).chain([title(view, entity)]).collect::<Vec<_>>().join("\n").to_lowercase()
}

fn has_words(text: &str, search: &str) -> bool {
    search.split_whitespace().all(|word| text.contains(word))
}

/// Returns the keys that would be at these positions if all were sorted. Keeps only the keys between the positions and
/// the nearer end, so the first and the last pages of a long list take little memory.
fn sorted_part<K: Ord>(keys: impl ExactSizeIterator<Item = K>, positions: Range<usize>) -> Vec<K> {
    let end = positions.end.min(keys.len());
    let start = positions.start.min(end);
    let to_end = keys.len() - start;
    if end <= to_end {
        return least(keys, end).split_off(start);
    }
    least(keys.map(Reverse), to_end).into_iter().rev().take(end - start).map(|Reverse(key)| key).collect()
}

/// Returns the `count` least keys in ascending order.
fn least<K: Ord>(keys: impl Iterator<Item = K>, count: usize) -> Vec<K> {
    let mut kept = BinaryHeap::with_capacity(count);
    for key in keys {
        if kept.len() < count {
            kept.push(key);
        } else if let Some(mut greatest) = kept.peek_mut().filter(|greatest| key < **greatest) {
            *greatest = key;
        }
    }
    kept.into_sorted_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_part_equals_that_of_the_sorted_list(mut keys: Vec<u8>, start in 0..120_usize, len in 0..60_usize) {
            let part = sorted_part(keys.iter().copied(), start..start + len);
            keys.sort_unstable();
            assert_eq!(part, Vec::from_iter(keys.into_iter().skip(start).take(len)));
        }
    }
}
