//! Kong's declarative format: a whole configuration in one YAML or JSON document.
//!
//! `load` runs these steps: `text` parses the document into an `outline`, `split` makes a flat list of its entities, `clones` gives
//! labels to the instances of cloned plugins, `ids` derives missing ids,
//! `entity::write` validates each entity, and `entity::catalog` checks unique keys and references. The
//! result is a list of validated entities or a `ConfigErrors`, which assigns each error to its position in the
//! document.
//!
//! Files have no schema of their own as in Kong, because two schemas would diverge.

mod clones;
mod config_entity;
mod errors;
mod export;
mod group_members;
mod ids;
pub mod kong_import;
mod kong_rows;
mod lost_negation;
mod outline;
mod places;
mod report;
mod split;
mod stray_text;
mod text;
mod warnings;
mod yaml;

#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_base::pace;
use tidegate_proto::Revision;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::{Catalog, billing_dates};
use crate::declarative::clones::ClonesRefused;
use crate::declarative::config_entity::ConfigEntity;
use crate::declarative::errors::EntityError;
use crate::declarative::split::SplitDocument;
use crate::declare::FieldType;
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kinds::plugin::condition_scope::STREAM_PARENTS;
use crate::stored::Entity;
use crate::stored::checked::Checked;
use crate::stored::index::sorted_by_id;
use crate::validate::rejection::Rejection;
use crate::write::{Intent, advice, condition, misspellings, prepare_standalone, supported};

pub use errors::ConfigErrors;
pub use export::{ExportWriter, export, export_to};
pub use outline::Outline;
pub use text::JsonProblem;
pub use text::{convert_strictly_to_json, convert_to_json, parse, parse_strict_tree, parse_tree};
pub use yaml::yaml_text;

/// A configuration that passed all checks.
#[derive(Debug, Default)]
pub struct LoadedConfig {
    /// All entities. An entity comes after the entities that it refers to.
    pub checked: Vec<Checked>,
}

impl LoadedConfig {
    pub fn entities(&self) -> Vec<Arc<Entity>> {
        self.checked.iter().inspect(|_| pace::yield_point()).map(|checked| checked.entity().clone()).collect()
    }

    /// Creates or replaces each entity by its id, and deletes none, for `tidegate config db_import`. Returns the number
    /// of entities.
    pub fn import(self, draft: &mut Draft<'_>) -> Result<usize, Rejection> {
        let count = self.checked.len();
        let has_anchored_plan = draft.has_anchored_plan();
        for checked in self.checked {
            let keeps_date = has_anchored_plan && checked.kind() == billing_dates::ANCHORED;
            let created_s = keeps_date.then(|| draft.get(checked.kind(), checked.id())?.created_s()).flatten();
            let redated = created_s.and_then(|created_s| billing_dates::redated(&checked, created_s));
            draft.put(redated.unwrap_or(checked))?;
        }
        Ok(count)
    }

    /// Makes billing periods independent of the time of the load, for a node without a store. Returns a warning about
    /// the consumers whose periods the document leaves open.
    pub fn fix_billing_dates(&mut self) -> Option<String> {
        billing_dates::mark_undated(&mut self.checked)
    }

    /// Returns the warnings that the Admin API would give for these entities. Each appears once and names its entities.
    pub fn warnings(&self, plugins: &Plugins) -> Vec<String> {
        warnings::of_entities(&self.checked, plugins)
    }

    /// Returns the `ConfigReview::advice` about these entities, each text once.
    pub fn advice(&self, plugins: &Plugins) -> BTreeSet<String> {
        self.checked.iter().flat_map(|checked| advice(checked.entity(), plugins)).collect()
    }
}

/// Parses and checks a text. `now_s` (Unix seconds) is the timestamp of entities that have none.
pub fn load(text: &[u8], plugins: &Plugins, now_s: i64) -> Result<LoadedConfig, ConfigErrors> {
    Outline::of_file(text)?.check(plugins, now_s).map(log_warnings)
}

/// Checks a parsed document.
pub fn check(document: Doc, plugins: &Plugins, now_s: i64) -> Result<LoadedConfig, ConfigErrors> {
    Outline::of_doc(document)?.check(plugins, now_s).map(log_warnings)
}

fn log_warnings((loaded, warnings): (LoadedConfig, Vec<String>)) -> LoadedConfig {
    warnings.iter().for_each(|warning| tracing::warn!("declarative configuration: {warning}"));
    loaded
}

impl Outline {
    /// Checks the document. Also returns the warnings about it as a whole; `LoadedConfig::warnings` has the others.
    pub fn check(mut self, plugins: &Plugins, now_s: i64) -> Result<(LoadedConfig, Vec<String>), ConfigErrors> {
        let Some(stray) = self.stray_character.take() else { return self.check_entities(plugins, now_s) };
        self.warnings.push(stray.clone());
        self.check_entities(plugins, now_s).map_err(|mut errors| {
            errors.put(&[], "error", stray.into());
            errors
        })
    }

    fn check_entities(self, plugins: &Plugins, now_s: i64) -> Result<(LoadedConfig, Vec<String>), ConfigErrors> {
        let SplitDocument { mut entities, hashes_secrets, mut errors, mut warnings, clones, .. } = split::split(self);
        if errors.is_full() {
            return Err(errors);
        }
        match clones::apply(&clones, &mut entities, plugins, &mut errors) {
            Ok(of_clones) => warnings.extend(of_clones),
            Err(ClonesRefused) => return Err(errors),
        }
        ids::assign(&mut entities);
        let checked = check_each(&entities, &Intent::Document { hashes_secrets }, plugins, now_s, &mut errors);
        if errors.is_empty() {
            check_together(&entities, &checked, now_s, &mut errors);
        }
        // An export must load again, also if a route became a stream route after its plugin got a condition.
        if hashes_secrets {
            check_condition_scopes(&entities, &checked, &mut errors);
        }
        pace::drop_all(entities);
        if !errors.is_empty() {
            return Err(errors);
        }
        Ok((LoadedConfig { checked: checked.into_iter().flatten().collect() }, warnings))
    }
}

/// Resolves the references of each entity and validates the entity. Returns the results in the order of `entities`,
/// with `None` for an invalid entity.
fn check_each(
    entities: &[ConfigEntity],
    intent: &Intent<'_>,
    plugins: &Plugins,
    now_s: i64,
    errors: &mut ConfigErrors,
) -> Vec<Option<Checked>> {
    // Most large documents nest their entities or refer to them by `{"id": …}`, and need no index.
    let index = LazyCell::new(|| ReferenceIndex::of(entities));
    let mut check = |(at, entity): (usize, &ConfigEntity)| {
        pace::yield_point();
        if errors.is_full() {
            return None;
        }
        let (doc, reference_errors) = resolve(entities, entity, |kind, name| index.find(kind, name));
        let has_valid_references = reference_errors.is_empty();
        reference_errors.into_iter().for_each(|error| errors.add(entities, at, error));
        let checked = prepare_standalone(entity.kind, doc, intent.clone(), plugins, now_s);
        match checked.and_then(|checked| supported(checked, plugins)) {
            Ok(checked) => has_valid_references.then_some(checked),
            Err(rejection) => {
                let input = entity.input();
                let plugin = entity.kind.plugin_fields().and_then(|fields| input.get(fields.name)?.as_str());
                let misspellings = misspellings::of_rejection(entity.kind, plugin, &rejection, plugins);
                errors.suggest(&entity.path(entities), misspellings);
                errors.add(entities, at, EntityError::from_validation(rejection));
                None
            }
        }
    };
    entities.iter().enumerate().map(&mut check).collect()
}

/// Checks unique keys and references between all entities by inserting them into an empty catalog.
fn check_together(entities: &[ConfigEntity], checked: &[Option<Checked>], now_s: i64, errors: &mut ConfigErrors) {
    let catalog = Catalog::empty(Revision::default());
    if is_consistent(&catalog, checked, now_s) {
        return;
    }
    // In the order of the document, so that the later one of two entities gets the error.
    let mut draft = Draft::new(&catalog, now_s);
    for (at, checked) in checked.iter().enumerate() {
        pace::yield_point();
        let Some(checked) = checked else { continue };
        if let Err(rejection) = draft.insert(checked.clone()) {
            errors.add(entities, at, EntityError::between_entities(checked.kind(), rejection));
        }
    }
    draft.release();
}

/// Refuses the conditions on plugins of stream routes and stream services.
fn check_condition_scopes(entities: &[ConfigEntity], checked: &[Option<Checked>], errors: &mut ConfigErrors) {
    let parents = LazyCell::new(|| {
        let all = checked.iter().flatten().inspect(|_| pace::yield_point());
        let parents = all.filter(|checked| STREAM_PARENTS.iter().any(|parent| parent.kind == checked.kind().name));
        parents.map(|parent| ((parent.kind().name, parent.id()), parent.entity())).collect::<HashMap<_, _>>()
    });
    let find = |kind: Kind, id| parents.get(&(kind.declaration().name, id)).copied().cloned();
    for (at, checked) in checked.iter().enumerate() {
        pace::yield_point();
        let Some(checked) = checked else { continue };
        if let Err(violations) = condition::check_scope(checked.entity(), &find) {
            errors.add(entities, at, EntityError::from_validation(Rejection::Schema(violations)));
        }
    }
}

/// Whether the entities can be inserted into the empty catalog, in the order in which that is fastest.
fn is_consistent(catalog: &Catalog, checked: &[Option<Checked>], now_s: i64) -> bool {
    let mut draft = Draft::new(catalog, now_s);
    let kinds = checked.chunk_by(|one, other| one.as_ref().map(Checked::kind) == other.as_ref().map(Checked::kind));
    let mut all = kinds.flat_map(|of_kind| sorted_by_id(of_kind.iter().flatten(), |checked| checked.id()));
    let is_consistent = all.all(|checked| draft.insert(checked.clone()).is_ok());
    draft.release();
    is_consistent
}

/// Index of all entities in the document by id and by endpoint key, for resolving references.
struct ReferenceIndex<'a> {
    ids: HashSet<(Kind, Uuid)>,
    /// Ids by the value of the endpoint key, such as `name`.
    keys: HashMap<(Kind, &'a str), Uuid>,
}

impl<'a> ReferenceIndex<'a> {
    fn of(entities: &'a [ConfigEntity]) -> Self {
        // The map is allocated with its final size. A growing map moves all entries in one step, which would delay
        // requests.
        let mut keys = HashMap::with_capacity(entities.iter().filter(|entity| entity.key.is_some()).count());
        for entity in entities {
            pace::yield_point();
            if let Some(key) = entity.key.as_deref() {
                keys.entry((entity.kind, key)).or_insert(entity.id);
            }
        }
        let ids = entities.iter().inspect(|_| pace::yield_point()).map(|entity| (entity.kind, entity.id)).collect();
        Self { ids, keys }
    }

    /// Returns the id of the entity that `name`, an id or the value of the endpoint key, refers to.
    fn find(&self, kind: Kind, name: &str) -> Option<Uuid> {
        let by_id = Uuid::try_parse(name).ok().filter(|id| self.ids.contains(&(kind, *id)));
        by_id.or_else(|| self.keys.get(&(kind, name)).copied())
    }
}

/// Returns an entity's document with all references as `{"id": …}`, and the errors of its references. A reference
/// to a missing entity is replaced by the nil UUID, so that the other fields can still be validated.
fn resolve(
    entities: &[ConfigEntity],
    entity: &ConfigEntity,
    find: impl Fn(Kind, &str) -> Option<Uuid>,
) -> (Doc, Vec<EntityError>) {
    let mut doc = entity.input();
    let mut reference_errors = Vec::new();
    for field in entity.kind.fields {
        let FieldType::Foreign { kind, .. } = field.field_type else { continue };
        let Some(Value::String(name)) = doc.get(field.name) else { continue };
        let id = Kind::named(kind).and_then(|kind| find(kind, name)).unwrap_or_else(|| {
            reference_errors.push(EntityError::ListUnderName(errors::dangling_reference(field.name, name, kind)));
            Uuid::nil()
        });
        doc.insert(field.name.to_owned(), reference(id));
    }
    if let Some((field, parent)) = entity.parent.and_then(|(field, at)| Some((field, entities.get(at)?))) {
        let enclosing = reference(parent.id);
        // Kong ignores a reference to another entity than the enclosing one. Here it is an error.
        if doc.get(field).is_some_and(|named| !named.is_null() && *named != enclosing) {
            reference_errors.push(EntityError::Fields(json!({ field: "value must be null" })));
        }
        doc.insert(field.to_owned(), enclosing);
    }
    if !doc.contains_key("id") {
        doc.insert("id".to_owned(), entity.id.to_string().into());
    }
    (doc, reference_errors)
}

fn reference(id: Uuid) -> Value {
    json!({ "id": id })
}
