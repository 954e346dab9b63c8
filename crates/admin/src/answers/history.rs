//! The answers about the history of the configuration.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tidegate_entity::Doc;
use tidegate_entity::history::going_back::terms::StayReason;
use uuid::Uuid;

use crate::answers::word::{Vocabulary, Word};

/// The answer to `GET /history`.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct HistoryPage {
    /// The entries.
    #[schemars(with = "Vec<ListedEntrySchema>")]
    pub data: Vec<ShownEntry>,
    /// Path and query of the next page; null on the last page.
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
    /// The size of the whole history.
    pub bytes: usize,
    /// The setting `history_max_size`.
    pub bytes_max: usize,
}

/// The answer to `GET /history/{id}`: an entry with one page of its changes.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "HistoryEntryPage")]
pub(crate) struct EntryPage {
    #[serde(flatten)]
    pub entry: ShownEntry,
    /// For a single entry: path and query of its next changes.
    #[schemars(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    /// The argument `offset` for the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub offset: Option<String>,
}

/// Generated clients have the members of `EntryPage` also in the entries of a list.
#[derive(JsonSchema)]
#[schemars(rename = "HistoryEntry")]
struct ListedEntrySchema {
    #[schemars(flatten)]
    _page: EntryPage,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ShownEntry {
    /// The id of the entry.
    pub id: Uuid,
    /// The revision of the change on the node that committed it, as `EPOCH.NUMBER`.
    pub revision: String,
    /// The time in Unix seconds.
    pub at: u64,
    /// The name of the token, or the user of a command that writes to the store.
    pub actor: Option<String>,
    /// The address of the client.
    pub client: Option<String>,
    /// The consumer, if the request came through a route of this gateway.
    pub consumer: Option<String>,
    /// What was done, such as `revert ID` or `db_import`; null for a plain write.
    pub action: Option<String>,
    /// The number of entities that were changed.
    pub count: usize,
    /// Whether all changes are stored. If not, the entry cannot be undone.
    pub complete: bool,
    /// Some or all of the changes.
    pub changes: Vec<ShownChange>,
    /// For the commit or abort of a rollout: who has created the rollout.
    pub drafted_by: Option<String>,
    /// Why a rollout was aborted; null for a token with a scope or the role `consumers`.
    pub reason: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "HistoryChange")]
#[non_exhaustive]
pub struct ShownChange {
    #[serde(flatten)]
    pub entity: ChangedEntity,
    /// What happened to the entity.
    pub operation: Word<ChangeOperation>,
    /// The entity before, with masked secrets.
    #[schemars(with = "Option<Doc>")]
    pub before: Value,
    /// The entity afterwards, with masked secrets.
    #[schemars(with = "Option<Doc>")]
    pub after: Value,
    /// The values that differ, apart from timestamps.
    pub differences: Vec<FieldDifference>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, inline)]
#[non_exhaustive]
pub struct ChangedEntity {
    /// The kind of the entity.
    pub kind: String,
    /// The id of the entity.
    pub id: Uuid,
    /// Its name at that time.
    pub name: Option<String>,
    /// The entity that it belongs to.
    pub parent: Option<ChangedParent>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "HistoryParent")]
#[non_exhaustive]
pub struct ChangedParent {
    /// The kind of the entity.
    pub kind: String,
    /// Its name at that time.
    pub name: String,
}

/// A value that differs. For a secret, both values are the mask.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "HistoryDifference")]
#[non_exhaustive]
pub struct FieldDifference {
    /// The path of the value, such as `config.minute`.
    pub field: String,
    /// The value before.
    pub before: Value,
    /// The value afterwards.
    pub after: Value,
}

/// The answer to a revert or a restore.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
#[non_exhaustive]
pub struct HistoryReturn {
    /// The number of entries that were undone.
    pub entries: usize,
    /// The number of entities that were changed.
    pub count: usize,
    /// How many of them a restore with `customers=false` would leave as they are.
    pub customer_count: usize,
    /// The first 1,000 changes.
    pub changes: Vec<ShownChange>,
    /// The number of entities that did not go back.
    pub left_out_count: usize,
    /// The first 1,000 of them.
    pub left_out: Vec<LeftOutEntity>,
    /// What to know about the result.
    pub warnings: Vec<String>,
    /// Identifies the changes, for `expect`.
    pub digest: String,
    /// The argument `to` in RFC 3339.
    pub to: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default, rename = "HistoryLeftOut")]
#[non_exhaustive]
pub struct LeftOutEntity {
    #[serde(flatten)]
    pub entity: ChangedEntity,
    /// A `credential`, `ban` or `secret` goes back with `credentials=true`, and its `successor` is then deleted.
    pub reason: Word<StayReason>,
}

/// What a change did to its entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeOperation {
    Created,
    Changed,
    Deleted,
}

impl LeftOutEntity {
    /// Returns the reason for people.
    pub fn why(&self) -> &'static str {
        match self.reason.known() {
            Some(StayReason::Credential) => "stays revoked",
            Some(StayReason::Ban) => "stays as it is, because a rollback could lift a ban",
            Some(StayReason::Secret) => "keeps its later settings, because a secret in them was replaced",
            Some(StayReason::Successor) => "stays, because it may have replaced an earlier one",
            Some(StayReason::Conflict) => "stays as it is, because someone else has changed it again",
            Some(StayReason::Dependent) => "can only be rolled back together with an entity that stays as it is",
            Some(StayReason::Customer) => "stays as it is, like all customers",
            Some(StayReason::NotSelected) => "is not selected",
            Some(StayReason::NotRestorable) | None => "stays as it is",
        }
    }
}

impl HistoryReturn {
    /// Whether more would go back with `credentials=true`.
    pub fn keeps_revocations(&self) -> bool {
        self.left_out.iter().any(|left| left.reason.known().is_some_and(StayReason::is_revocation))
    }
}

impl Vocabulary for ChangeOperation {
    const KNOWN: &[Self] = &[Self::Created, Self::Changed, Self::Deleted];

    fn word(self) -> &'static str {
        match self {
            Self::Created => "created",
            Self::Changed => "changed",
            Self::Deleted => "deleted",
        }
    }
}

impl Vocabulary for StayReason {
    const KNOWN: &[Self] = &[
        Self::Credential,
        Self::Successor,
        Self::NotRestorable,
        Self::Ban,
        Self::Secret,
        Self::Conflict,
        Self::Dependent,
        Self::Customer,
        Self::NotSelected,
    ];

    fn word(self) -> &'static str {
        match self {
            Self::Credential => "credential",
            Self::Successor => "successor",
            Self::NotRestorable => "not_restorable",
            Self::Ban => "ban",
            Self::Secret => "secret",
            Self::Conflict => "conflict",
            Self::Dependent => "dependent",
            Self::Customer => "customer",
            Self::NotSelected => "not_selected",
        }
    }
}
