//! The entities of one kind with their compiled forms, and the function that compiles them.

use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::plugin::tools::Tools;
use tidegate_entity::catalog::conflicts::EntitiesInForce;
use tidegate_entity::{Change, Entity, Kind};
use uuid::Uuid;

use crate::compile_cache::{CompileCache, CompileOutput, Recompiled};
use crate::compiled::{BuildError, EntityList};

/// All entities of one kind, each compiled independently. `build` links the compiled forms of different kinds
/// afterwards. Clones share the compiled forms until one of them changes any.
#[derive(Clone)]
pub(crate) struct CompiledKind<T> {
    kind: Kind,
    compile: Arc<Compile<T>>,
    /// Whether `compile` gets the previous versions of entities.
    inherits: bool,
    /// The compiled forms of the last build.
    cache: Arc<CompileCache<T>>,
    /// The entities that the last `refresh` compiled or dropped.
    recompiled: Vec<Recompiled<T>>,
}

/// Compiles an entity. The second argument is the compiled form of the entity's previous version. May run on any
/// thread.
type Compile<T> = dyn Fn(&Arc<Entity>, Option<&T>, &Tools) -> CompileOutput<T> + Send + Sync;

/// A `CompiledKind` with any type of compiled form.
pub(crate) trait AnyCompiledKind {
    /// Compiles new and changed entities, and drops the compiled forms of deleted ones.
    fn refresh(&mut self, updates: &mut UpdatesByKind, tools: &Tools);

    /// Drops the list of the entities that the last `refresh` compiled, when all links are updated.
    fn finish(&mut self);

    /// Appends the errors of all entities that could not be compiled.
    fn append_errors(&self, errors: &mut Vec<BuildError>);
}

impl<T> CompiledKind<T> {
    pub(crate) fn new(
        kind: Kind,
        compile: impl Fn(&Arc<Entity>, Option<&T>, &Tools) -> CompileOutput<T> + Send + Sync + 'static,
    ) -> Self {
        Self { kind, compile: Arc::new(compile), inherits: true, cache: Arc::default(), recompiled: Vec::new() }
    }

    pub(crate) fn kind(&self) -> Kind {
        self.kind
    }

    /// Whether the last `refresh` changed anything.
    pub(crate) fn changed(&self) -> bool {
        !self.recompiled.is_empty()
    }

    /// Returns the entities that the last `refresh` compiled or dropped.
    pub(crate) fn recompiled(&self) -> &[Recompiled<T>] {
        &self.recompiled
    }

    /// Returns the entities that had a compiled form before the last `refresh`, and have none now.
    pub(crate) fn removed(&self) -> impl Iterator<Item = Uuid> {
        let had_one = self.recompiled.iter().inspect(|_| pace::yield_point()).filter(|item| item.previous.is_some());
        had_one.map(|item| item.id).filter(|id| self.get(*id).is_none())
    }

    /// Returns the compiled form of an entity.
    pub(crate) fn get(&self, id: Uuid) -> Option<&T> {
        self.cache.get(id)?.compiled.as_ref()
    }

    pub(crate) fn cache(&self) -> &CompileCache<T> {
        &self.cache
    }

    pub(crate) fn compiled(&self) -> impl Iterator<Item = &T> {
        self.cache.compiled()
    }

    /// Makes later versions of entities inherit nothing from the previous ones.
    pub(crate) fn ignore_previous_versions(&mut self) {
        self.inherits = false;
    }
}

impl<T: Clone> CompiledKind<T> {
    /// Makes the next `refresh` compile the entities for which `is_outdated` returns true.
    pub(crate) fn invalidate(&mut self, is_outdated: impl Fn(&Entity) -> bool) {
        Arc::make_mut(&mut self.cache).invalidate(is_outdated);
    }

    pub(crate) fn compiled_mut(&mut self) -> impl Iterator<Item = &mut T> {
        Arc::make_mut(&mut self.cache).compiled_mut()
    }
}

impl<T: Clone> AnyCompiledKind for CompiledKind<T> {
    fn refresh(&mut self, updates: &mut UpdatesByKind, tools: &Tools) {
        let compile = |entity: &Arc<Entity>, previous: Option<&T>| {
            (self.compile)(entity, previous.filter(|_| self.inherits), tools)
        };
        self.recompiled = match updates {
            UpdatesByKind::All(lists) => Arc::make_mut(&mut self.cache).refresh_all(take(lists, self.kind), compile),
            UpdatesByKind::Changes(lists) => match take(lists, self.kind) {
                changes if changes.is_empty() && !self.cache.has_outdated() => Vec::new(),
                changes => Arc::make_mut(&mut self.cache).refresh_changed(changes, compile),
            },
        };
    }

    fn finish(&mut self) {
        pace::drop_all(std::mem::take(&mut self.recompiled));
    }

    fn append_errors(&self, errors: &mut Vec<BuildError>) {
        let kind = self.kind;
        errors.extend(self.cache.errors().map(|(id, reason)| BuildError { kind, id, reason: reason.to_owned() }));
    }
}

/// All entities of each kind, or the changes of each kind.
pub(crate) enum UpdatesByKind {
    All(Vec<(Kind, EntityList)>),
    Changes(Vec<(Kind, Vec<Change>)>),
}

impl UpdatesByKind {
    pub(crate) fn group(entities: EntitiesInForce) -> Self {
        match entities {
            EntitiesInForce::All(entities) => Self::All(grouped(entities, |entity| entity.kind())),
            EntitiesInForce::Changes(changes) => Self::Changes(grouped(changes, |change| change.kind)),
        }
    }
}

/// Groups a list by kind. There are few kinds, and the items of one kind arrive together, so a linear search from the
/// end is sufficient.
fn grouped<I>(items: Vec<I>, kind: fn(&I) -> Kind) -> Vec<(Kind, Vec<I>)> {
    let mut lists: Vec<(Kind, Vec<I>)> = Vec::new();
    for item in items {
        pace::yield_point();
        let kind = kind(&item);
        match lists.iter_mut().rev().find(|(other, _)| *other == kind) {
            Some((_, list)) => list.push(item),
            None => lists.push((kind, vec![item])),
        }
    }
    lists
}

/// Removes and returns the items of a kind.
pub(crate) fn take<I>(lists: &mut [(Kind, Vec<I>)], kind: Kind) -> Vec<I> {
    lists.iter_mut().find(|(other, _)| *other == kind).map(|(_, list)| std::mem::take(list)).unwrap_or_default()
}
