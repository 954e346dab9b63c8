//! The write operations on entities: one function per method, for all kinds.
//!
//! The functions only change a `Draft` within the store's transaction, so they use the latest state. They check last
//! whether the store accepts writes: as in Kong, an invalid body gets status 400 even without a database.

use std::sync::Arc;

use serde_json::{Value, json};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::stored::checked::Checked;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::child_list::{self, RequestedChildren};
use tidegate_entity::write::{Intent, prepare, ways_out};
use tidegate_entity::{Doc, Entity, Kind};
use uuid::Uuid;

use crate::entities::address::EntityAddress;
use crate::paths::NestedCollection;

/// The result of a valid write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// A POST created the entity.
    Created(Arc<Entity>),
    /// A PUT or PATCH stored the entity.
    Stored(Arc<Entity>),
    /// The outcome of a write, with the parts of its response that the stored entity does not show.
    Annotated(Box<WriteOutcome>, InputNotes),
    Deleted,
    /// The entity, or its parent or child in the path, does not exist.
    Missing,
    /// The path identifies an entity by a string that no entity lists, such as a server name. Contains the error
    /// message.
    Unlisted(&'static str),
    /// The entity does not support the method.
    NotAllowed,
}

/// What the response to a write says about its input.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct InputNotes {
    /// The new API key of which the entity has only the hash.
    pub clear_key: Option<Box<str>>,
    pub warnings: Vec<String>,
}

/// The reason why a write is invalid, and what may correct it.
#[derive(Debug)]
pub(crate) struct RejectedWrite {
    pub rejection: Rejection,
    pub advice: Vec<String>,
}

/// Writes entities of one kind to a draft.
#[derive(Clone, Copy)]
pub(crate) struct DraftWriter<'a> {
    pub kind: Kind,
    pub plugins: &'a Plugins,
    pub now_s: i64,
    /// Whether the store accepts writes of single entities; false with `database = off`.
    pub writable: bool,
}

/// The parent in the path of nested entities: `{service}` in `/services/{service}/routes`.
#[derive(Clone, Debug)]
pub(crate) struct ParentInPath {
    pub kind: Kind,
    pub address: EntityAddress,
    /// The foreign field of the child that refers to the parent.
    pub field: &'static str,
}

/// The child in the path of its parent: `{route}` in `/routes/{route}/service`.
#[derive(Debug)]
pub(crate) struct ChildInPath {
    pub kind: Kind,
    pub address: EntityAddress,
    /// The foreign field of the child that refers to the parent.
    pub field: &'static str,
}

pub(crate) type WriteResult = Result<WriteOutcome, RejectedWrite>;

impl From<Rejection> for RejectedWrite {
    fn from(rejection: Rejection) -> Self {
        Self { rejection, advice: Vec::new() }
    }
}

impl From<RejectedWrite> for Rejection {
    fn from(rejected: RejectedWrite) -> Self {
        rejected.rejection
    }
}

impl WriteOutcome {
    /// Returns the entity that was written.
    pub(crate) fn entity(&self) -> Option<&Entity> {
        match self {
            Self::Created(entity) | Self::Stored(entity) => Some(entity),
            Self::Annotated(outcome, _) => outcome.entity(),
            Self::Deleted | Self::Missing | Self::Unlisted(_) | Self::NotAllowed => None,
        }
    }

    /// Returns the same outcome with the entity of a `later` write.
    pub(crate) fn with_entity_of(self, later: &Self) -> Self {
        match (self, later) {
            (own, Self::Annotated(later, _)) => own.with_entity_of(later),
            (Self::Annotated(own, notes), _) => own.with_entity_of(later).with_notes(notes),
            (Self::Created(_), Self::Stored(entity)) => Self::Created(Arc::clone(entity)),
            (Self::Stored(_), Self::Stored(entity)) => Self::Stored(Arc::clone(entity)),
            (own, _) => own,
        }
    }

    fn with_notes(self, notes: InputNotes) -> Self {
        if notes == InputNotes::default() { self } else { Self::Annotated(Box::new(self), notes) }
    }
}

impl DraftWriter<'_> {
    /// POST. Creates an entity.
    pub(crate) fn insert(&self, draft: &mut Draft<'_>, mut input: Doc) -> WriteResult {
        let child_lists = child_list::take(self.kind, &mut input, false)?;
        child_list::check(draft, None, &child_lists)?;
        let (checked, notes) = self.prepare(draft, input, Intent::Insert)?;
        self.check_writable("create", None)?;
        let entity = draft.insert(checked)?;
        self.write_child_lists(draft, &entity, &child_lists)?;
        Ok(WriteOutcome::Created(entity).with_notes(notes))
    }

    /// PUT. The id or key in the path takes precedence over the body. As in Kong, an `id` in the body is used only if
    /// the path has a key and the entity is created.
    pub(crate) fn replace(&self, draft: &mut Draft<'_>, address: &EntityAddress, mut input: Doc) -> WriteResult {
        let id = match address {
            EntityAddress::Id(id) => Some(*id),
            EntityAddress::Key { field, value } => {
                input.insert((*field).to_owned(), Value::String(value.clone()));
                address.find(self.kind, draft).map(|entity| entity.id())
            }
            EntityAddress::Listed { .. } => address.find(self.kind, draft).map(|entity| entity.id()),
            // Only `replace_child` passes this variant, and only if the entity does not exist.
            EntityAddress::BelowParent { .. } => None,
        };
        if id.is_some() {
            input.remove("id");
        }
        let mut child_lists = child_list::take(self.kind, &mut input, true)?;
        if let EntityAddress::Listed { list, key } = address {
            // Kong ignores the name in the path if the body has no list. It then creates another entity at each retry.
            child_list::add(&mut child_lists, list, key);
        }
        child_list::check(draft, id, &child_lists)?;
        let (checked, notes) = self.prepare(draft, input, Intent::Replace { id })?;
        self.check_writable("create or update", Some(address))?;
        let stored = if id.is_some() { draft.put(checked) } else { draft.insert(checked) };
        let entity = stored?;
        self.write_child_lists(draft, &entity, &child_lists)?;
        Ok(WriteOutcome::Stored(entity).with_notes(notes))
    }

    /// PATCH. An `id` in the body is ignored; Kong would update the entity with that id instead.
    pub(crate) fn update(&self, draft: &mut Draft<'_>, address: &EntityAddress, mut input: Doc) -> WriteResult {
        let stored = address.find(self.kind, draft).ok_or_else(|| Rejection::NotFound { key: address.doc() })?;
        input.remove("id");
        let child_lists = child_list::take(self.kind, &mut input, false)?;
        child_list::check(draft, Some(stored.id()), &child_lists)?;
        let (checked, notes) = self.prepare(draft, input, Intent::Update { stored: &stored.doc() })?;
        self.check_writable("update", Some(address))?;
        let entity = draft.put(checked)?;
        self.write_child_lists(draft, &entity, &child_lists)?;
        Ok(WriteOutcome::Stored(entity).with_notes(notes))
    }

    /// DELETE. Succeeds also if the entity does not exist. Nodes with the embedded store can each have created a
    /// credential with the same key. All of them are deleted, because the next one would take the key over.
    pub(crate) fn remove(&self, draft: &mut Draft<'_>, address: &EntityAddress) -> WriteResult {
        while let Some(entity) = address.find(self.kind, draft) {
            self.check_writable("remove", Some(address))?;
            draft.delete(self.kind, entity.id())?;
            if !self.kind.is_credential() {
                break;
            }
        }
        Ok(WriteOutcome::Deleted)
    }

    /// POST of a nested entity.
    pub(crate) fn insert_child(
        &self,
        draft: &mut Draft<'_>,
        parent_in_path: &ParentInPath,
        mut input: Doc,
    ) -> WriteResult {
        let Some(parent) = parent_in_path.find(draft) else { return Ok(WriteOutcome::Missing) };
        set_reference(&mut input, parent_in_path.field, parent);
        self.insert(draft, input)
    }

    /// PUT of a nested entity. As in Kong, the entity is moved to this parent if it belonged to another one.
    pub(crate) fn replace_child(
        &self,
        draft: &mut Draft<'_>,
        parent_in_path: &ParentInPath,
        address: &EntityAddress,
        mut input: Doc,
    ) -> WriteResult {
        let Some(parent) = parent_in_path.find(draft) else { return Ok(WriteOutcome::Missing) };
        set_reference(&mut input, parent_in_path.field, parent);
        if let EntityAddress::BelowParent { field, value } = address {
            input.insert((*field).to_owned(), value.as_str().into());
            if let Some(child) = parent_in_path.child(self.kind, address, draft) {
                return self.replace(draft, &EntityAddress::Id(child.id()), input);
            }
        }
        self.replace(draft, address, input)
    }

    /// PATCH of a nested entity. The body may move it to another parent.
    pub(crate) fn update_child(
        &self,
        draft: &mut Draft<'_>,
        parent_in_path: &ParentInPath,
        address: &EntityAddress,
        mut input: Doc,
    ) -> WriteResult {
        let Some(child) = parent_in_path.child(self.kind, address, draft) else { return Ok(WriteOutcome::Missing) };
        // The hash of a secret may include the parent's id. The body need not have the id, since the path names the
        // parent.
        if self.kind.hash_secrets.is_some() && !input.contains_key(parent_in_path.field) {
            let parent = reference(&child.doc(), parent_in_path.field);
            parent.into_iter().for_each(|parent| set_reference(&mut input, parent_in_path.field, parent));
        }
        self.update(draft, &EntityAddress::Id(child.id()), input)
    }

    pub(crate) fn remove_child(
        &self,
        draft: &mut Draft<'_>,
        parent_in_path: &ParentInPath,
        address: &EntityAddress,
    ) -> WriteResult {
        let mut outcome = WriteOutcome::Missing;
        while let Some(child) = parent_in_path.child(self.kind, address, draft) {
            outcome = self.remove(draft, &EntityAddress::Id(child.id()))?;
            if !self.kind.gives_access() {
                break;
            }
        }
        Ok(outcome)
    }

    /// PUT of a child's parent. Replaces the parent, or creates one and makes the child refer to it.
    pub(crate) fn replace_parent(
        &self,
        draft: &mut Draft<'_>,
        child_in_path: &ChildInPath,
        mut input: Doc,
    ) -> WriteResult {
        let Some(child) = child_in_path.find(draft) else { return Ok(WriteOutcome::Missing) };
        if let Some(parent) = reference(&child.doc(), child_in_path.field) {
            return self.replace(draft, &EntityAddress::Id(parent), input);
        }
        input.remove("id");
        let WriteOutcome::Created(parent) = self.insert(draft, input)? else { return Ok(WriteOutcome::Missing) };
        let mut update = Doc::new();
        set_reference(&mut update, child_in_path.field, parent.id());
        Self { kind: child_in_path.kind, ..*self }.update(draft, &EntityAddress::Id(child.id()), update)?;
        Ok(WriteOutcome::Stored(parent))
    }

    pub(crate) fn update_parent(&self, draft: &mut Draft<'_>, child_in_path: &ChildInPath, input: Doc) -> WriteResult {
        match child_in_path.parent(draft) {
            Some(parent) => self.update(draft, &EntityAddress::Id(parent), input),
            None => Ok(WriteOutcome::Missing),
        }
    }

    /// Returns the plugin's name if the address identifies a stored plugin entity. The name determines the fields of
    /// its `config`. `None` for entities of other kinds.
    pub(crate) fn plugin_name(&self, draft: &Draft<'_>, address: &EntityAddress) -> Option<String> {
        let fields = self.kind.plugin_fields()?;
        Some(address.find(self.kind, draft)?.doc().get(fields.name)?.as_str()?.to_owned())
    }

    /// Stores the child entities that the request listed in its body, and deletes those that are no longer listed.
    fn write_child_lists(
        &self,
        draft: &mut Draft<'_>,
        entity: &Entity,
        child_lists: &[RequestedChildren],
    ) -> Result<(), Rejection> {
        child_list::replace(draft, entity.id(), child_lists, self.plugins, self.now_s)
    }

    /// Validates the input, and returns the entity to store.
    fn prepare(
        &self,
        draft: &Draft<'_>,
        input: Doc,
        intent: Intent<'_>,
    ) -> Result<(Checked, InputNotes), RejectedWrite> {
        let plugin = self.kind.plugin_fields().and_then(|fields| {
            let stored = if let Intent::Update { stored } = &intent { stored.get(fields.name) } else { None };
            Some(input.get(fields.name).or(stored)?.as_str()?.to_owned())
        });
        let mut checked = prepare(self.kind, input, intent, draft, self.plugins, self.now_s).map_err(|rejection| {
            let advice = ways_out::of_rejection(self.kind, plugin.as_deref(), &rejection, self.plugins);
            RejectedWrite { rejection, advice }
        })?;
        let notes = InputNotes { clear_key: checked.take_clear_key(), warnings: checked.input_warnings().to_vec() };
        Ok((checked, notes))
    }

    /// Returns an error if the store is read-only. `verb` and `address` are for the message.
    fn check_writable(&self, verb: &str, address: Option<&EntityAddress>) -> Result<(), Rejection> {
        if self.writable {
            return Ok(());
        }
        let by = match address {
            Some(EntityAddress::Key { field, .. }) => format!(" by '{field}'"),
            _ => String::new(),
        };
        let message = format!("cannot {verb} '{}' entities{by} when not using a database", self.kind);
        Err(Rejection::Unsupported { message })
    }
}

impl ParentInPath {
    pub(crate) fn parse(nested: &NestedCollection<'_>) -> Result<Self, Rejection> {
        let address = EntityAddress::parse(nested.parent, &nested.key)?;
        Ok(Self { kind: nested.parent, address, field: nested.field })
    }

    /// Parses both keys in the path of a nested entity.
    pub(crate) fn parse_with_child(
        nested: &NestedCollection<'_>,
        key: &str,
    ) -> Result<(Self, EntityAddress), Rejection> {
        Ok((Self::parse(nested)?, EntityAddress::parse_below_parent(nested.child, key)?))
    }

    /// Returns the id of the parent, or `None` if it does not exist.
    pub(crate) fn find(&self, draft: &Draft<'_>) -> Option<Uuid> {
        self.address.find(self.kind, draft).map(|parent| parent.id())
    }

    /// Returns the nested entity if it exists and belongs to this parent.
    pub(crate) fn child(&self, kind: Kind, address: &EntityAddress, draft: &Draft<'_>) -> Option<Arc<Entity>> {
        let parent = self.find(draft)?;
        if let EntityAddress::BelowParent { value, .. } = address {
            let member = |name: &&str| {
                let value = if *name == self.field { json!({ "id": parent }) } else { json!(value) };
                ((*name).to_owned(), value)
            };
            return draft.by_unique_together(kind, &kind.unique_together.iter().map(member).collect());
        }
        let child = address.find(kind, draft)?;
        (reference(&child.doc(), self.field) == Some(parent)).then_some(child)
    }
}

impl ChildInPath {
    fn find(&self, draft: &Draft<'_>) -> Option<Arc<Entity>> {
        self.address.find(self.kind, draft)
    }

    /// Returns the id of the parent. `None` if the child does not exist or refers to no parent.
    pub(crate) fn parent(&self, draft: &Draft<'_>) -> Option<Uuid> {
        reference(&self.find(draft)?.doc(), self.field)
    }
}

fn set_reference(doc: &mut Doc, field: &str, id: Uuid) {
    doc.insert(field.to_owned(), json!({ "id": id }));
}

fn reference(doc: &Doc, field: &str) -> Option<Uuid> {
    doc.get(field)?.get("id")?.as_str()?.parse().ok()
}
