//! Label values of metrics, and the bound on their number.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use foldhash::fast::RandomState;
use tidegate_entity::kinds::consumer::Consumer;
use tidegate_entity::{Doc, Entity};

/// Maximum number of pairs of a service and a route with series of their own. Further pairs share the labels `other`.
pub(super) const ROUTES_MAX: usize = 50_000;
/// Maximum number of consumers with series of their own. Further consumers share the label `other`.
pub(super) const CONSUMERS_MAX: usize = 10_000;

/// The position of a label text in its `LabelTable`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct LabelId(u32);

impl LabelId {
    /// The entry that all texts share for which the table has no room.
    pub(super) const OVERFLOW: Self = Self(0);

    pub(super) fn position(self) -> usize {
        self.0 as usize
    }
}

/// The label values of all shards.
pub(super) struct Labels {
    /// Text such as `service="s",route="r"`.
    pub routes: LabelTable,
    /// Usernames.
    pub consumers: LabelTable,
}

impl Default for Labels {
    fn default() -> Self {
        Self {
            routes: LabelTable::new("service=\"other\",route=\"other\"", ROUTES_MAX),
            consumers: LabelTable::new("other", CONSUMERS_MAX),
        }
    }
}

/// Labels of routes and of consumers.
#[derive(Default)]
pub(super) struct LabelSets {
    pub routes: HashSet<LabelId, RandomState>,
    pub consumers: HashSet<LabelId, RandomState>,
}

/// Distinct label texts with their ids. When the table is full, all further texts get the id `OVERFLOW`.
pub(super) struct LabelTable {
    texts: Vec<Arc<str>>,
    ids: HashMap<Arc<str>, LabelId, RandomState>,
    /// Positions in `texts` whose labels were removed.
    free: Vec<LabelId>,
    len_max: usize,
}

impl LabelTable {
    /// Creates a table for `len_max` texts. `overflow` is the text that is shown for further ones.
    pub(super) fn new(overflow: &str, len_max: usize) -> Self {
        let overflow: Arc<str> = overflow.into();
        let ids = HashMap::from_iter([(overflow.clone(), LabelId::OVERFLOW)]);
        Self { ids, texts: vec![overflow], free: Vec::new(), len_max }
    }

    /// Returns the id of a text. A new text is added if there is room, otherwise its id is `OVERFLOW`.
    pub(super) fn id(&mut self, text: &str) -> LabelId {
        if let Some(id) = self.ids.get(text) {
            return *id;
        }
        if self.is_full() {
            return LabelId::OVERFLOW;
        }
        let id = self.free.pop().unwrap_or(LabelId(self.texts.len() as u32));
        let text: Arc<str> = text.into();
        match self.texts.get_mut(id.0 as usize) {
            Some(removed) => *removed = text.clone(),
            None => self.texts.push(text.clone()),
        }
        self.ids.insert(text, id);
        id
    }

    /// Removes a label that no shard uses. Another text may then get its id.
    pub(super) fn remove(&mut self, id: LabelId) {
        self.ids.remove(&self.texts[id.0 as usize]);
        self.free.push(id);
    }

    /// Whether there is no room for further texts.
    pub(super) fn is_full(&self) -> bool {
        self.ids.len() > self.len_max
    }

    pub(super) fn all(&self) -> HashMap<Arc<str>, LabelId, RandomState> {
        self.ids.clone()
    }

    /// Returns the texts by the positions of their ids.
    pub(super) fn texts(&self) -> Vec<Arc<str>> {
        self.texts.clone()
    }

    pub(super) fn text(&self, id: LabelId) -> &Arc<str> {
        &self.texts[id.0 as usize]
    }
}

/// Returns the labels `service="…",route="…"` with the names of both. A service without a name is shown by its host, a
/// route by its id.
pub(super) fn route_labels(route: &Entity, service: Option<&Entity>) -> String {
    let text = |doc: &Doc, name: &str| doc.get(name).and_then(|value| value.as_str().map(str::to_owned));
    let service = service.map(Entity::doc).and_then(|doc| text(&doc, "name").or_else(|| text(&doc, "host")));
    let route = text(&route.doc(), "name").unwrap_or_else(|| route.id().to_string());
    format!("service=\"{}\",route=\"{}\"", escaped(&service.unwrap_or_default()), escaped(&route))
}

/// Reverses `escaped`.
pub(super) fn unescaped(label: &str) -> String {
    let parts = label.split(r"\\").map(|part| part.replace(r"\n", "\n").replace(r#"\""#, "\""));
    parts.collect::<Vec<_>>().join(r"\")
}

/// Returns the username as a label value. As in Kong, a consumer without a username has no label.
pub(super) fn consumer_label(consumer: &Entity) -> Option<String> {
    Some(escaped(&consumer.read::<Consumer>().ok()?.username?))
}

/// Escapes backslashes, quotes and line breaks in the value of a label.
pub(super) fn escaped(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[test]
fn texts_beyond_the_bound_share_one_entry() {
    let mut table = LabelTable::new("other", 2);
    let ids = ["a", "b", "c", "a", "d"].map(|text| table.id(text));
    assert_eq!(ids.map(|id| table.text(id).to_string()), ["a", "b", "other", "a", "other"]);
    table.remove(ids[0]);
    let ids = ["c", "b", "a"].map(|text| table.id(text));
    assert_eq!(ids.map(|id| table.text(id).to_string()), ["c", "b", "other"]);
}
