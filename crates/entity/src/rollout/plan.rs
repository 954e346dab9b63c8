//! Decides for each change of a rollout which requests can try it. A kind that is not listed here has no such requests.

use std::cell::LazyCell;
use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_proto::trial::{Concern, PlannedChange};
use uuid::Uuid;

use crate::catalog::draft::{Draft, EntityEdit};
use crate::declare::rules::value_at;
use crate::history::lines::name_of;
use crate::history::states::is_same;
use crate::kind::Kind;
use crate::kinds::streams::STREAM_PROTOCOLS;
use crate::rollout::openings::ConsumerEdits;
use crate::rollout::{additions, changes};
use crate::syntax::condition::field::{ConditionField, EntityMember};
use crate::syntax::excerpt::shorten;
use crate::validate::foreign_id;

/// A change, and the entity whose requests it concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TriedChange {
    /// The `PlannedChange::id`.
    pub id: Uuid,
    /// A route, service, upstream, plugin or consumer.
    pub subject: (Kind, Uuid),
    /// The changed target of that upstream.
    pub target: Option<Uuid>,
    pub concern: Concern,
}

/// Returns the plan of each edit, in their order, before an operator accepts any. `draft` lacks the edits.
pub fn of(draft: &Draft<'_>, edits: &[EntityEdit]) -> Vec<PlannedChange> {
    with_separate_routes(draft, edits, &BTreeSet::new())
}

/// As `of`. The `separate_routes` are the new routes that take no request from another route and evade no protection.
pub fn with_separate_routes(
    draft: &Draft<'_>,
    edits: &[EntityEdit],
    separate_routes: &BTreeSet<Uuid>,
) -> Vec<PlannedChange> {
    let consumers = ConsumerEdits::new(edits);
    let additions = additions::of(draft, edits, separate_routes);
    let credential_tags_matter = LazyCell::new(|| reads_credential_tags(draft, edits));
    let plan = |edit: &EntityEdit| {
        let mut planned = PlannedChange::default();
        planned.id = change_id(edit.kind, edit.id);
        planned.label = label(draft, edit);
        planned.is_triable = tried(edit).is_some();
        let is_without_effect = changes_only_labels(edit);
        let is_tested = edit.kind.is_credential() && *credential_tags_matter;
        planned.accepts_untried = (is_without_effect && !is_tested) || additions.contains(&(edit.kind, edit.id));
        planned.opening = consumers.opening(edit).filter(|_| !is_without_effect);
        planned
    };
    edits.iter().map(plan).collect()
}

/// Returns the `PlannedChange::id`. Entities of different kinds may have the same id.
pub fn change_id(kind: Kind, entity: Uuid) -> Uuid {
    Uuid::new_v5(&entity, kind.name.as_bytes())
}

/// Returns the `PlannedChange::label`.
pub fn label(draft: &Draft<'_>, edit: &EntityEdit) -> String {
    changes::label(edit) + &place(draft, edit).unwrap_or_default()
}

/// Returns the id and the names by which an operator may refer to a change.
pub fn keys(edit: &EntityEdit) -> Vec<String> {
    let members = edit.after.as_ref().or(edit.before.as_ref()).map(|it| it.indexed_members()).unwrap_or_default();
    let names = name_of(&members).into_iter().chain(value_at(&members, "instance_name").as_str());
    names.map(str::to_owned).chain([edit.id.to_string()]).collect()
}

/// Returns `None` if no stage can try the change.
pub fn tried(edit: &EntityEdit) -> Option<TriedChange> {
    let states = Vec::from_iter(edit.before.iter().chain(&edit.after).map(|entity| Value::Object(entity.doc())));
    let latest = states.last()?;
    if states.iter().any(is_for_streams) || states.iter().all(|doc| doc["enabled"] == false) {
        return None;
    }

    let subject = match edit.kind {
        kind if [Kind::ROUTES, Kind::SERVICES, Kind::UPSTREAMS, Kind::PLUGINS].contains(&kind) => (kind, edit.id),
        kind if kind == Kind::CONSUMERS && edit.after.is_some() => (kind, edit.id),
        kind if kind == Kind::TARGETS => (Kind::UPSTREAMS, foreign_id(&latest["upstream"])?),
        kind if [Kind::ACLS, Kind::CONSUMER_GROUP_CONSUMERS].contains(&kind) => {
            (Kind::CONSUMERS, foreign_id(&latest["consumer"])?)
        }
        _ => return None,
    };
    let is_global = |doc: &Value| ["route", "service", "consumer"].iter().all(|parent| doc[parent].is_null());
    Some(TriedChange {
        id: change_id(edit.kind, edit.id),
        subject,
        target: (edit.kind == Kind::TARGETS).then_some(edit.id),
        concern: if edit.kind == Kind::PLUGINS && states.iter().any(is_global) {
            Concern::Global
        } else {
            Concern::Direct
        },
    })
}

/// Whether an edit changes only times, or the tags of a kind that takes no settings from them.
fn changes_only_labels(edit: &EntityEdit) -> bool {
    let plain =
        [Kind::CERTIFICATES, Kind::CA_CERTIFICATES, Kind::SNIS, Kind::KEYS, Kind::KEY_SETS, Kind::VAULTS, Kind::ACLS];
    let has_plain_tags = edit.kind.is_credential() || plain.contains(&edit.kind);
    let labels: &[&str] = if has_plain_tags { &["updated_at", "tags"] } else { &["updated_at"] };
    edit.before
        .as_ref()
        .zip(edit.after.as_ref())
        .is_some_and(|(before, after)| is_same(&before.doc(), &after.doc(), labels))
}

/// Whether a condition reads the tags of credentials, with or without the edits.
fn reads_credential_tags(draft: &Draft<'_>, edits: &[EntityEdit]) -> bool {
    let plugins = draft.peek_all(Kind::PLUGINS).chain(edits.iter().filter_map(|edit| edit.after.as_ref()));
    let mut conditions = plugins.filter_map(|plugin| plugin.condition().ok()?);
    conditions.any(|it| it.fields().contains(&ConditionField::Credential(EntityMember::Tags)))
}

/// Whether a service, route or plugin has only protocols of streams, which keep the old configuration until the commit.
fn is_for_streams(doc: &Value) -> bool {
    let is_stream = |protocol: &Value| protocol.as_str().is_some_and(|name| STREAM_PROTOCOLS.contains(&name));
    is_stream(&doc["protocol"]) || doc["protocols"].as_array().is_some_and(|all| all.iter().all(is_stream))
}

/// Returns the words that tell a plugin from others of its name. A consumer has only its id, as in `changes::label`.
fn place(draft: &Draft<'_>, edit: &EntityEdit) -> Option<String> {
    let members = edit.after.as_ref().or(edit.before.as_ref()).filter(|_| edit.kind == Kind::PLUGINS)?.doc();
    let parents = [
        ("consumer", Kind::CONSUMERS),
        ("consumer_group", Kind::CONSUMER_GROUPS),
        ("route", Kind::ROUTES),
        ("service", Kind::SERVICES),
    ];
    let (kind, id) =
        parents.into_iter().find_map(|(field, kind)| Some((kind, foreign_id(value_at(&members, field))?)))?;
    let parent = draft.get(kind, id).filter(|_| kind != Kind::CONSUMERS).map(|parent| parent.indexed_members());
    Some(match parent.as_ref().and_then(name_of) {
        Some(name) => format!(" of {kind} '{}'", shorten(name)),
        None => format!(" of {kind} {id}"),
    })
}
