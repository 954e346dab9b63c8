//! Reads entities from the catalog, and names them.

use std::sync::Arc;

use http::header::IF_MATCH;
use http::{HeaderMap, HeaderValue, StatusCode};
use maud::{Html, html};
use serde_json::Value;
use tidegate_access::right::Right;
use tidegate_access::secret_fields::is_secret_of;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::catalog::ListFilter;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::linked::LinkedEntities;
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kinds::plugin::CONDITION;
use tidegate_entity::stored::api_key::{hint_of, name_of};
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::console::page::{ApiAnswer, Page};
use crate::console::pages::config::certificate::CertificateFacts;
use crate::console::pages::config::form::model::FormField;
use crate::console::pages::config::kinds::{CONFIG_PATH, KindView};
use crate::console::parts::{self, Tone};
use crate::console::visit::Visit;
use crate::entities::address::EntityAddress;
use crate::entities::conditional::entity_tag;
use crate::entities::visibility::is_guess;
use crate::entities::{EntityApi, linked};

/// Number of entities that are read under one lock of the catalog.
const ENTITIES_PER_LOCK: usize = 500;

/// The entities of the node that a visitor sees.
#[derive(Clone, Copy)]
pub(crate) struct StoredEntities<'a>(pub &'a Visit);

/// An entity as the Admin API shows it.
pub(super) struct OpenedEntity {
    pub view: &'static KindView,
    pub id: Uuid,
    pub title: String,
    pub doc: Value,
    /// The `ETag` of `doc`.
    pub tag: String,
    /// The plugin that the entity configures, if this node has it.
    pub plugin: Option<&'static PluginDeclaration>,
    pub form: FormField,
}

impl StoredEntities<'_> {
    /// Returns a link to an entity, or says that it is gone.
    pub(crate) fn link(self, kind: Kind, id: Uuid) -> Html {
        html! {
            @match KindView::of(kind).zip(self.title(kind, id)) {
                Some((view, title)) => { a href=(view.page_path(id)) { (parts::name(&title)) } }
                None if self.0.caller.identity.scope().is_some() || !self.0.may_read(Right::of_kind(kind)) => {
                    span.muted { "not visible to this token" }
                }
                None => { span.muted { span.mono title=(id) { (short(id)) } " (deleted)" } }
            }
        }
    }

    pub(crate) fn title(self, kind: Kind, id: Uuid) -> Option<String> {
        Some(title(KindView::of(kind)?, &*self.entity(kind, id)?))
    }

    pub(super) fn entity(self, kind: Kind, id: Uuid) -> Option<Arc<Entity>> {
        self.read(|draft| draft.get(kind, id).filter(|entity| self.0.caller.sees(entity, draft)))
    }

    pub(super) fn all(self, kind: Kind) -> Vec<Arc<Entity>> {
        self.seen(self.0.handles().ledger.read(|catalog| catalog.all(kind).cloned().collect()))
    }

    pub(super) fn count(self, kind: Kind) -> usize {
        match self.0.caller.identity.scope() {
            Some(_) => self.all(kind).len(),
            None => self.0.handles().ledger.read(|catalog| catalog.count(kind)),
        }
    }

    /// Returns the entities of a kind whose foreign key `field` refers to `parent`, also expired ones.
    pub(super) fn children(self, kind: Kind, field: &'static str, parent: Uuid) -> Vec<Arc<Entity>> {
        let filter = ListFilter { parent: Some((field, parent)), tags: None };
        let mut children = Vec::new();
        let mut after = None;
        loop {
            let page = self.0.handles().ledger.read(|catalog| catalog.page(kind, &filter, after, ENTITIES_PER_LOCK));
            children.extend(page.entities);
            after = page.next;
            if after.is_none() {
                return self.seen(children);
            }
        }
    }

    /// Returns the entities of a kind that belong to a consumer, and have not expired.
    pub(super) fn of_consumer(self, kind: Kind, consumer: Uuid) -> Vec<Arc<Entity>> {
        self.seen(self.read(|draft| draft.children(kind, "consumer", consumer)))
    }

    /// Whether there are too many entities of a kind, or below a parent, for a thread that has other work.
    pub(super) fn has_many(self, kind: Kind, parent: Option<(&'static str, Uuid)>) -> bool {
        let filter = ListFilter { parent, tags: None };
        self.0.handles().ledger.read(|catalog| catalog.page(kind, &filter, None, ENTITIES_PER_LOCK).next.is_some())
    }

    /// Returns the members of the group with this id or name, if they are too many to be read at once.
    pub(super) fn long_list(self, kind: Kind, key: &str) -> Option<LinkedEntities> {
        let entity = self.find(kind, key)?;
        self.read(|draft| linked::long_list(&entity, draft))
    }

    /// Returns the tags that the visitor's new entities need.
    pub(super) fn needed_tags(self) -> Value {
        self.0.caller.identity.scope().filter(|scope| !scope.tags.is_empty()).map(|scope| scope.tags.clone()).into()
    }

    /// Takes the lock of the catalog for some entities at a time, so that writes need not wait for all.
    fn seen(self, entities: Vec<Arc<Entity>>) -> Vec<Arc<Entity>> {
        if self.0.caller.identity.token().is_none() {
            return entities;
        }
        let mut seen = Vec::new();
        for part in entities.chunks(ENTITIES_PER_LOCK) {
            self.read(|draft| seen.extend(part.iter().filter(|entity| self.0.caller.sees(entity, draft)).cloned()));
        }
        seen
    }

    /// Returns the entity that has this id or name.
    pub(super) fn find(self, kind: Kind, key: &str) -> Option<Arc<Entity>> {
        self.api().find(kind, &self.address(kind, key)?)
    }

    fn address(self, kind: Kind, key: &str) -> Option<EntityAddress> {
        EntityAddress::parse(kind, key).ok().filter(|address| !is_guess(&self.0.caller, kind, address))
    }

    pub(super) fn open(self, view: &'static KindView, key: &str) -> Result<OpenedEntity, ApiAnswer> {
        let opened = self.address(view.kind, key).and_then(|address| {
            self.read(|draft| {
                let entity = address.find(view.kind, draft).filter(|entity| self.0.caller.sees(entity, draft))?;
                Some((self.api().show_in(&entity, draft), entity_tag(&entity, draft), entity))
            })
        });
        let gone = format!("there is no such {}: it may have been deleted", view.singular);
        let (doc, tag, entity) = opened.ok_or_else(|| ApiAnswer::refusal(StatusCode::NOT_FOUND, &gone))?;
        let plugins = &self.0.handles().plugins;
        let plugin = view.kind.plugin_fields().and_then(|fields| plugins.named(doc[fields.name].as_str()?));
        let form = FormField::of_entity(plugins.declared(view.kind), plugin);
        Ok(OpenedEntity { view, id: entity.id(), title: title(view, &entity), doc, tag, plugin, form })
    }

    pub(super) fn show(self, entity: &Entity) -> Value {
        self.api().show(entity)
    }

    /// Returns a document with the text that a person would type in place of each foreign key.
    pub(super) fn with_names(self, view: &KindView, doc: &Value) -> Value {
        let mut named = doc.clone();
        for (field, parent) in view.references() {
            if let Some(id) = foreign_id(&doc[field]) {
                named[field] = self.key(parent, id).into();
            }
        }
        // Kong's files have `false` for no condition. As a text, it would be a condition that skips the plugin.
        if let Some(condition) = named.get_mut(CONDITION).filter(|value| **value == false) {
            *condition = Value::Null;
        }
        named
    }

    /// Returns the name by which `find` finds an entity, or else its id.
    pub(super) fn key(self, view: &KindView, id: Uuid) -> String {
        let is_secret = view.kind.endpoint_key.is_some_and(|field| is_secret_of(view.kind, field));
        let name = self.title(view.kind, id).filter(|_| !is_secret);
        let can_be_typed =
            |name: &String| name.trim() == name && !name.contains(char::is_control) && parts::visible(name) == *name;
        let is_found = |name: &String| self.find(view.kind, name).is_some_and(|found| found.id() == id);
        name.filter(can_be_typed).filter(is_found).unwrap_or_else(|| id.to_string())
    }

    fn read<T>(self, read: impl FnOnce(&Draft<'_>) -> T) -> T {
        self.api().read(read)
    }

    fn api(&self) -> EntityApi<'_> {
        EntityApi::of(self.0.handles(), &self.0.caller)
    }
}

impl OpenedEntity {
    pub(super) fn path(&self) -> String {
        self.view.page_path(self.id)
    }

    /// Returns a page about an action on this entity, such as `Edit`.
    pub(super) fn action_page(&self, verb: &str, content: Html) -> Page {
        page_below(self.view, format!("{verb} {}", self.view.singular), content).parent(&self.title, &self.path())
    }
}

/// Returns a page whose parent is the list of a kind.
pub(super) fn page_below(view: &KindView, title: String, content: Html) -> Page {
    let page = Page::new(view.section(), title, content);
    page.parent("Configuration", CONFIG_PATH).parent(view.plural, &view.list_path())
}

/// Returns the name of an entity for people, or else what tells it apart. It is never a secret or an id.
pub(super) fn title(view: &KindView, entity: &Entity) -> String {
    let name = if view.columns.contains(&"cert") {
        entity.doc().get("cert").and_then(|cert| CertificateFacts::of_field("cert", cert)).map(|facts| facts.name)
    } else if view.kind.has_hashable_key() {
        name_of(entity).or_else(|| hint_of(entity))
    } else {
        view.title.iter().find_map(|field| entity.text_member(field)).map(String::from)
    };
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| description(view, entity))
}

/// Returns the title of an entity without a name.
fn description(view: &KindView, entity: &Entity) -> String {
    let fields: &[&str] = match view.kind.name {
        "services" => &["host"],
        "routes" => &["paths", "hosts", "snis", "methods"],
        "blocks" => &["ip", "subject"],
        _ => &[],
    };
    let doc = Value::Object(entity.members(fields));
    let detail = fields.iter().find_map(|field| doc[*field].get(0).unwrap_or(&doc[*field]).as_str());
    match (view.kind.name, detail) {
        ("blocks", client) => format!("Block of {}", client.unwrap_or("a consumer")),
        (_, Some(detail)) => format!("Unnamed {} {detail}", view.singular),
        (_, None) => format!("Unnamed {}", view.singular),
    }
}

/// Shows an API key that was just created.
pub(super) fn new_key(key: &str, is_hashed: bool) -> Html {
    html! {
        @if is_hashed {
            (parts::notice(Tone::Warn, "Copy the key now. Only its hash is stored, so no page can show it again."))
        }
        (parts::card("Key", parts::copyable("new-key", "the key", key)))
    }
}

/// Returns the header that lets a write succeed only while the entity has this `ETag`.
pub(super) fn if_match(tag: &str) -> HeaderMap {
    HeaderMap::from_iter([(IF_MATCH, utf8_value(tag).unwrap_or(HeaderValue::from_static("\"\"")))])
}

/// Returns the first 8 characters of an id.
fn short(id: Uuid) -> String {
    format!("{:08x}", id.as_fields().0)
}
