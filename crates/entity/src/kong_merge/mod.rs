//! The three-way merge of Kong's entities with those of tidegate.
//!
//! The base of an entity is its state in Kong at the last import, as digests of its fields. A field that only Kong has
//! changed since then is imported. An entity in conflict stays as it is and keeps its base, so the next import names it
//! again. A credential that either side has revoked ends up revoked.

mod fields;
mod plan;
pub mod sparse;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;

use crate::catalog::Catalog;
use crate::catalog::draft::Draft;
use crate::declarative::kong_import::RefusedRow;
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kinds::credentials::keyauth_credential::{is_hashed, key_of};
use crate::kong_merge::fields::{FieldDigests, with_fields};
use crate::kong_merge::plan::{ISSUED, MergeKey, MergePlan, parents};
use crate::stored::Entity;
use crate::validate::recheck::recheck;
use crate::validate::rejection::Rejection;
use crate::write::key_hashing::hash_in;

/// The inputs of a merge, besides the draft with the entities of tidegate.
pub struct KongMerge<'a> {
    pub kong: &'a Catalog,
    /// The rows that `kong` lacks although Kong has not deleted them.
    pub refused: &'a [RefusedRow],
    pub bases: &'a ImportBases,
    pub plugins: &'a Plugins,
    pub policy: ConflictPolicy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConflictPolicy {
    /// Conflicts stay open.
    Report,
    /// Kong's changes that are in conflict are dropped for good.
    KeepOurs,
    /// All writes of tidegate are undone, except revocations and erasures.
    Replace,
}

pub type ImportBases = BTreeMap<(Kind, Uuid), ImportBase>;

/// What an import has stored about one entity of Kong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportBase {
    /// The consumer whose erasure removes `digests`, because the digest of a name can be guessed.
    pub customer: Option<Uuid>,
    /// A JSON object. `None`: the entity is never imported again.
    pub digests: Option<String>,
}

/// The result of a merge, besides the edits of the draft.
#[derive(Debug, Default)]
pub struct KongMergeReport {
    pub conflicts: Vec<RefusedRow>,
    /// The writes of tidegate that `ConflictPolicy::Replace` undoes.
    pub undone: Vec<RefusedRow>,
    /// The bases that change; `None` removes one.
    pub bases: Vec<(Kind, Uuid, Option<ImportBase>)>,
}

/// The three states of an entity; `None` where it does not exist.
struct Sides {
    base: Option<FieldDigests>,
    ours: Option<FieldDigests>,
    theirs: Option<FieldDigests>,
}

/// What a merge does with an entity that is not in conflict.
enum Choice {
    Keep,
    Delete,
    Write(Arc<Entity>),
}

/// Returns the kinds that an import compares: the configuration, without blocks and what nodes write by themselves.
pub fn merged_kinds() -> impl Iterator<Item = Kind> {
    let left_out = [Kind::AUTOMATIC_WEIGHTS, Kind::BLOCKS, Kind::CACHE_PURGES];
    Kind::all().iter().copied().filter(move |kind| !left_out.contains(kind))
}

/// Returns the kinds among `merged_kinds` that the traffic of a running Kong does not change.
pub fn watched_kinds() -> impl Iterator<Item = Kind> {
    merged_kinds().filter(|kind| is_watched(*kind))
}

/// Returns the kinds among `merged_kinds` that are not `watched_kinds`, such as tokens and sessions.
pub fn unwatched_kinds() -> impl Iterator<Item = Kind> {
    merged_kinds().filter(|kind| !is_watched(*kind))
}

fn is_watched(kind: Kind) -> bool {
    !ISSUED.contains(&kind) && kind != Kind::ACME_STORAGE
}

impl KongMerge<'_> {
    /// Writes Kong's changes to a draft that has no edits.
    pub fn run(&self, draft: &mut Draft<'_>) -> KongMergeReport {
        self.merge(draft, self.kong.everything(), false)
    }

    /// As `run`, but leaves out the `watched_kinds`, for when Kong has not changed their rows since the last import. Such
    /// rows can still read differently, because a key has expired or a release has another default.
    pub fn run_without_watched(&self, draft: &mut Draft<'_>) -> KongMergeReport {
        self.merge(draft, self.kong.everything(), true)
    }

    /// Of Kong's entities, merges the `candidates` and those that have a base.
    fn merge<'e>(
        &self,
        draft: &mut Draft<'_>,
        candidates: impl Iterator<Item = &'e Arc<Entity>>,
        skips_watched: bool,
    ) -> KongMergeReport {
        let revoked = self.revoked_logins(draft);
        let mut plan = MergePlan::default();
        let mut report = KongMergeReport::default();
        let mut undone = Vec::new();
        for key in self.keys(draft, candidates, skips_watched) {
            let (kind, id) = key;
            let sides = self.sides(key, draft);
            match self.choose(key, &sides, draft).and_then(|choice| sides.unless_revoked(choice, &revoked)) {
                Ok(Choice::Keep) => {}
                Ok(Choice::Delete) => drop(plan.writes.insert(key, None)),
                Ok(Choice::Write(entity)) => drop(plan.writes.insert(key, Some(keeping_hash(entity, draft)))),
                Err(reason) => drop(plan.conflicts.insert(key, reason)),
            }
            if self.policy == ConflictPolicy::Replace && sides.ours != sides.base {
                undone.extend(self.named(key, draft, sides.own_write().to_owned()));
            }

            // The base of a revoked credential outlasts Kong's row, which may return with another id.
            let is_revoked = sides.base.as_ref().and_then(FieldDigests::login).is_some_and(|it| revoked.contains(&it));
            if sides.theirs != sides.base && (sides.theirs.is_some() || !is_revoked) {
                report.bases.push((kind, id, sides.theirs.map(|digests| ImportBase::with(key, &digests, self.kong))));
            }
        }

        plan.writes.extend(self.copies_of_revoked(draft, skips_watched).into_iter().map(|key| (key, None)));
        plan.write(draft, self.kong);
        undone.retain(|row| row.key().is_some_and(|key| plan.writes.contains_key(&key)));
        report.undone = undone;
        self.add_conflicts(plan, draft, &mut report);
        report
    }

    /// Returns the entities that the merge may change.
    fn keys<'e>(
        &self,
        draft: &Draft<'_>,
        candidates: impl Iterator<Item = &'e Arc<Entity>>,
        skips_watched: bool,
    ) -> BTreeSet<MergeKey> {
        let key = |entity: &Arc<Entity>| (entity.kind(), entity.id());
        let mut keys = BTreeSet::from_iter(candidates.map(key).chain(self.bases.keys().copied()));
        if self.policy == ConflictPolicy::Replace {
            let ours = merged_kinds().flat_map(|kind| draft.visible(kind)).map(key);
            keys.extend(ours.filter(|(kind, id)| self.kong.get(*kind, *id).is_none()));
        } else {
            for refused in self.refused.iter().filter_map(RefusedRow::key) {
                keys.remove(&refused);
            }
        }
        if skips_watched {
            keys.retain(|(kind, _)| !is_watched(*kind));
        }
        let is_erased = |key: &MergeKey| self.bases.get(key).is_some_and(|base| base.digests.is_none());
        keys.retain(|key| !is_erased(key) || draft.get(key.0, key.1).is_some());
        keys
    }

    fn sides(&self, (kind, id): MergeKey, draft: &Draft<'_>) -> Sides {
        Sides {
            base: self.bases.get(&(kind, id)).map(ImportBase::fields),
            ours: draft.get(kind, id).map(|entity| FieldDigests::of(&entity)),
            theirs: self.kong.get(kind, id).map(|entity| FieldDigests::of(entity)),
        }
    }

    /// Returns the logins that were imported, and that tidegate has deleted or replaced since.
    fn revoked_logins(&self, draft: &Draft<'_>) -> BTreeSet<String> {
        let credentials = self.bases.iter().filter(|((kind, _), _)| kind.is_credential());
        let revoked = credentials.filter_map(|(&(kind, id), base)| {
            let current = draft.get(kind, id).and_then(|entity| FieldDigests::of(&entity).login());
            base.fields().login().filter(|login| current.as_ref() != Some(login))
        });
        revoked.collect()
    }

    /// Returns the credentials that tidegate has created again under its own id, and whose login Kong has revoked.
    fn copies_of_revoked(&self, draft: &Draft<'_>, skips_watched: bool) -> Vec<MergeKey> {
        let login = |entity: &Entity| FieldDigests::of(entity).login();
        let refused = BTreeSet::from_iter(self.refused.iter().filter_map(RefusedRow::key));
        let bases = self.bases.iter().filter(|(key, _)| key.0.is_credential() && !refused.contains(*key));
        let ended = bases.filter(|_| !skips_watched).filter_map(|(&(kind, id), base)| {
            let current = self.kong.get(kind, id).and_then(|entity| login(entity));
            base.fields().login().filter(|login| current.as_ref() != Some(login))
        });
        let mut revoked = BTreeSet::from_iter(ended);
        if revoked.is_empty() {
            return Vec::new();
        }

        for kept in self.kong.everything().filter(|it| it.kind().is_credential()).filter_map(|it| login(it)) {
            revoked.remove(&kept);
        }
        let credentials = merged_kinds().filter(|kind| kind.is_credential()).flat_map(|kind| draft.visible(kind));
        let own = credentials.filter(|entity| self.kong.get(entity.kind(), entity.id()).is_none());
        let copies = own.filter(|entity| login(entity).is_some_and(|login| revoked.contains(&login)));
        copies.map(|entity| (entity.kind(), entity.id())).collect()
    }

    /// The error is the reason of a conflict.
    fn choose(&self, (kind, id): MergeKey, sides: &Sides, draft: &Draft<'_>) -> Result<Choice, String> {
        let Sides { base, ours, theirs } = sides;
        let replaces = self.policy == ConflictPolicy::Replace;
        if theirs == ours || (theirs == base && !replaces) {
            return Ok(Choice::Keep);
        }
        let of_kong = self.kong.get(kind, id);
        if ours == base || replaces {
            return Ok(of_kong.cloned().map_or(Choice::Delete, Choice::Write));
        }

        let login = |side: &Option<FieldDigests>| side.as_ref().and_then(FieldDigests::login);
        match (draft.get(kind, id), of_kong) {
            (Some(own), Some(of_kong)) => self.merge_fields(sides, &own, of_kong),
            (Some(_), None) if kind.is_credential() && login(ours) == login(base) => Ok(Choice::Delete),
            // Both have revoked the imported login, and tidegate has given the credential a new one.
            (Some(_), None) if kind.is_credential() && login(base).is_some() => Ok(Choice::Keep),
            (Some(_), None) => Err("deleted in Kong, but changed in tidegate".to_owned()),
            (None, _) => Err("changed in Kong, but deleted in tidegate".to_owned()),
        }
    }

    fn merge_fields(&self, sides: &Sides, own: &Entity, of_kong: &Entity) -> Result<Choice, String> {
        let Sides { base: Some(base), ours: Some(ours), theirs: Some(theirs) } = sides else {
            return Err("created in both, with different values".to_owned());
        };
        let differing = ours.differences(theirs);
        let wanted = &base.differences(theirs) & &differing;
        let contested = Vec::from_iter(&base.differences(ours) & &wanted);
        if !contested.is_empty() {
            return Err(format!("both have changed {}", contested.join(", ")));
        }
        if wanted.is_empty() {
            return Ok(Choice::Keep);
        }
        if own.kind() == Kind::PLUGINS && differing.contains("name") {
            return Err("both have changed it, and one into another plugin".to_owned());
        }

        let doc = with_fields(own.doc(), &of_kong.doc(), &wanted);
        let merged = Entity::from_doc(own.kind(), &doc).ok_or("its id is not valid")?;
        recheck(&merged, self.plugins).map_err(|violations| {
            format!("the changes of both do not fit together: {}", Rejection::Schema(violations).message())
        })?;
        Ok(Choice::Write(Arc::new(merged)))
    }

    fn add_conflicts(&self, mut plan: MergePlan, draft: &Draft<'_>, report: &mut KongMergeReport) {
        // A token keeps its base too, so that it follows when the conflict of its client is settled.
        if self.policy == ConflictPolicy::Report {
            report.bases.retain(|(kind, id, _)| !plan.conflicts.contains_key(&(*kind, *id)));
        }
        let is_erased = |id| self.bases.get(&(Kind::CONSUMERS, id)).is_some_and(|base| base.digests.is_none());
        for base in report.bases.iter_mut().filter_map(|(.., base)| base.as_mut()) {
            if base.customer.is_some_and(|id| is_erased(id) && draft.get(Kind::CONSUMERS, id).is_none()) {
                base.digests = None;
            }
        }

        plan.conflicts.retain(|(kind, _), _| !ISSUED.contains(kind));
        report.conflicts.extend(plan.conflicts.into_iter().filter_map(|(key, reason)| self.named(key, draft, reason)));
    }

    fn named(&self, (kind, id): MergeKey, draft: &Draft<'_>, reason: String) -> Option<RefusedRow> {
        let entity = draft.get(kind, id).or_else(|| self.kong.get(kind, id).cloned())?;
        Some(RefusedRow::of(&entity, reason))
    }
}

impl ImportBase {
    /// Returns the base that records the present state of an entity of `kong`.
    pub fn of(entity: &Entity, kong: &Catalog) -> Self {
        Self::with((entity.kind(), entity.id()), &FieldDigests::of(entity), kong)
    }

    fn with(key: MergeKey, digests: &FieldDigests, kong: &Catalog) -> Self {
        Self { customer: customer(key, kong), digests: serde_json::to_string(digests).ok() }
    }

    /// Without digests, both sides count as changed.
    fn fields(&self) -> FieldDigests {
        self.digests.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

impl Sides {
    /// Refuses a write that would admit a client whose credential tidegate has revoked.
    fn unless_revoked(&self, choice: Choice, revoked: &BTreeSet<String>) -> Result<Choice, String> {
        if let Choice::Write(entity) = &choice
            && entity.kind().is_credential()
        {
            let was_deleted = self.base.is_some() && self.ours.is_none();
            let current = self.ours.as_ref().and_then(FieldDigests::login);
            let new_login = FieldDigests::of(entity).login().filter(|login| current.as_ref() != Some(login));
            if was_deleted || new_login.is_some_and(|login| revoked.contains(&login)) {
                return Err("it was revoked in tidegate".to_owned());
            }
        }
        Ok(choice)
    }

    fn own_write(&self) -> &'static str {
        match (&self.ours, &self.theirs) {
            (None, _) => "deleted in tidegate, and comes back",
            (Some(_), None) => "only in tidegate, and is deleted",
            (Some(_), Some(_)) => "differs in tidegate, and gets Kong's values",
        }
    }
}

/// Returns the consumer that an entity of Kong belongs to. References between kinds have no cycles.
fn customer((kind, id): MergeKey, kong: &Catalog) -> Option<Uuid> {
    if kind == Kind::CONSUMERS {
        return Some(id);
    }
    parents(kong.get(kind, id)?).into_iter().find_map(|parent| customer(parent, kong))
}

/// Hashes an API key if tidegate has hashed that credential or that key.
fn keeping_hash(entity: Arc<Entity>, draft: &Draft<'_>) -> Arc<Entity> {
    let kind = entity.kind();
    if !kind.has_hashable_key() {
        return entity;
    }
    let mut doc = entity.doc();
    let owner = key_of(&doc).and_then(|key| draft.by_key(kind, "key", key));
    if !draft.get(kind, entity.id()).iter().chain(&owner).any(|own| is_hashed(&own.doc())) {
        return entity;
    }
    hash_in(&mut doc);
    Entity::from_doc(kind, &doc).map_or(entity, Arc::new)
}
