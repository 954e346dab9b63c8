//! `POST /history/{id}/revert`, `POST /history/{id}/restore` and `POST /history/restore`: writes like any other.

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_access::right::Right;
use tidegate_access::secret_fields::secrets_of;
use tidegate_access::token::Role;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::history::format::StoredHistory;
use tidegate_entity::history::going_back::GoingBack;
use tidegate_entity::history::going_back::terms::{
    HistoryRefusal, HistoryTarget, NamedChange, RestoreRules, ReturnReport, StayReason,
};
use tidegate_entity::history::lines::{self, ChangeLine};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{may_have_warnings, warnings};
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::answers::history::{ChangedEntity, HistoryReturn, LeftOutEntity, ShownChange};
use crate::entities::planned_write::PlannedWrite;
use crate::entities::{AdminRequest, EntityApi};
use crate::history::arguments::{ReturnArguments, WayBack};
use crate::history::list::no_entry;
use crate::history::time;
use crate::history::visible::ChangeSieve;

/// Maximum number of entities in each list of a response.
const LISTED_MAX: usize = 1_000;
/// Maximum number of entities that the message of a conflict names.
const NAMED_MAX: usize = 3;

pub(crate) async fn respond(entities: EntityApi<'_>, way: WayBack<'_>, request: AdminRequest<'_>) -> Reply {
    let store = entities.ledger.store();
    if !store.writable() {
        let message = "cannot roll back when not using a database: load the earlier file with POST /config".to_owned();
        return reply::rejected(Rejection::Unsupported { message });
    }
    let arguments = match ReturnArguments::parse(way, request) {
        Ok(arguments) => arguments,
        Err(reply) => return reply,
    };
    if let HistoryTarget::Revert(id) = arguments.target
        && let Err(refusal) = check_entry(&entities, id)
    {
        return refusal;
    }
    let mut caller = entities.caller.clone();
    caller.origin.action = Some(arguments.action());
    let ReturnArguments { target, selection, with_credentials, is_dry_run, expected } = arguments;
    let plugins = entities.plugins;
    let is_multi_leader = store.name() == "embedded";
    let write: PlannedWrite<'_> = Box::new(move |draft| {
        let sees = |entity: &Entity, draft: &Draft<'_>| entities.caller.sees(entity, draft);
        let rules = RestoreRules {
            selection: &selection,
            scope: entities.caller.identity.scope().is_some().then_some(&sees),
            secrets: &|entity| secrets_of(entity, plugins),
        };
        let outcome = GoingBack { target, with_credentials, is_multi_leader, plugins }.execute_within(&rules, draft);
        let reply = match outcome.map(|outcome| HistoryReturn::new(target, outcome, draft, plugins)) {
            Ok(done) if expected.as_ref().is_none_or(|digest| *digest == done.digest) => return Ok(typed::ok(done)),
            Ok(_) => conflict("the configuration has changed since the dry run: look at the difference again"),
            Err(HistoryRefusal::Changed(_))
                if entities.caller.identity.scope().is_some()
                    || !entities.caller.identity.has(Right::ROUTING, false) =>
            {
                conflict("later changes affect entities of the entry: revert those first")
            }
            Err(refusal) => refused(refusal),
        };
        draft.reset();
        Ok(reply)
    });
    EntityApi { caller: &caller, ..entities }.execute(write, is_dry_run).await
}

/// Refuses to revert an entry unless the caller sees all its changes, which the response may name.
fn check_entry(entities: &EntityApi<'_>, id: Uuid) -> Result<(), Reply> {
    if entities.caller.identity.role() == Role::Admin {
        return Ok(());
    }
    let history = entities.ledger.read(|catalog| StoredHistory::of(&Draft::new(catalog, entities.now_s)));
    let entry = history.entry(id).ok_or_else(|| no_entry(&id.to_string()))?;
    match ChangeSieve::new(entities.caller, entities.ledger).count(&history, &entry) {
        0 => Err(no_entry(&id.to_string())),
        count if count < entry.count => {
            let text = "the entry also has changes that this token does not see: ask an operator to revert it";
            Err(reply::message(StatusCode::FORBIDDEN, text))
        }
        _ => Ok(()),
    }
}

impl HistoryReturn {
    fn new(target: HistoryTarget, outcome: ReturnReport, draft: &Draft<'_>, plugins: &Plugins) -> Self {
        let mut edits = draft.edits();
        let begins = outcome.begins_ms.map(time::text_of);
        let begins = begins.map(|time| format!("the history begins at {time}: earlier changes are not undone"));
        let written = edits.iter().filter(|edit| may_have_warnings(edit.kind)).filter_map(|edit| edit.after.as_ref());
        let of_entities = written.take(LISTED_MAX).flat_map(|entity| warnings(entity.kind(), &entity.doc(), plugins));
        let mut warnings: Vec<_> = begins.into_iter().chain(ban_warning(&outcome, &edits)).chain(of_entities).collect();
        warnings.dedup();
        let count = edits.len();
        let digest = digest(&edits);
        let listed = lines::of_edits(draft, &mut edits).take(LISTED_MAX);
        let changes = listed.filter_map(|line| Some(ShownChange::of(&ChangeLine::parse(&line)?, plugins))).collect();
        let left_out_count = outcome.left_out.len();
        let left_out = outcome
            .left_out
            .into_iter()
            .take(LISTED_MAX)
            .map(|(change, reason)| LeftOutEntity { entity: named(change), reason: reason.into() });
        let to = if let HistoryTarget::RestoreTime(time_ms) = target { Some(time::text_of(time_ms)) } else { None };
        Self {
            entries: outcome.entries,
            count,
            customer_count: outcome.of_customers,
            changes,
            left_out_count,
            left_out: left_out.collect(),
            warnings,
            digest,
            to,
        }
    }
}

/// Warns if a consumer keeps its groups, but a plugin that gives them their effect goes back.
fn ban_warning(outcome: &ReturnReport, edits: &[EntityEdit]) -> Option<String> {
    let is_group = |kind| [Kind::ACLS, Kind::CONSUMER_GROUP_CONSUMERS].contains(&kind);
    let may_ban = |reason| [StayReason::Ban, StayReason::Customer].contains(reason);
    outcome.left_out.iter().find(|(change, reason)| is_group(change.kind) && may_ban(reason))?;

    let mut plugins = edits.iter().filter(|edit| edit.kind == Kind::PLUGINS).filter_map(|edit| edit.before.as_deref());
    let is_acl = |plugin: &Entity| plugin.text_member("name").is_some_and(|it| PluginName::split(&it).plugin == "acl");
    plugins.find(|plugin| is_acl(plugin) || plugin.reference("consumer_group").is_some())?;
    Some(
        "consumers keep their groups, but acl or a plugin of a group goes back: check that their bans still apply"
            .into(),
    )
}

/// Returns a hash of the edits that is the same on all nodes.
fn digest(edits: &[EntityEdit]) -> String {
    let of = |entity: Option<&Entity>| entity.map_or(0, Entity::digest);
    let each = edits.iter().map(|edit| of(edit.before.as_deref()).rotate_left(1) ^ of(edit.after.as_deref()));
    format!("{:016x}", each.fold(0, u128::wrapping_add) as u64)
}

fn named(NamedChange { kind, id, names }: NamedChange) -> ChangedEntity {
    ChangedEntity::new(kind.name, id, names)
}

fn conflict(reason: &str) -> Reply {
    reply::message(StatusCode::CONFLICT, &format!("nothing was changed, because {reason}"))
}

fn refused(refusal: HistoryRefusal) -> Reply {
    let (status, reason, entities) = match refusal {
        HistoryRefusal::NoEntry(id) => return no_entry(&id.to_string()),
        HistoryRefusal::Gap => {
            return conflict(
                "entries after that point were trimmed, or have not reached this node: choose a later point, or import \
                 a backup",
            );
        }
        HistoryRefusal::Incomplete(id) => {
            return conflict(&format!(
                "the entry {id} was too large for history_max_size, or is of a newer version: restore that entry or a \
                 later one, or import a backup"
            ));
        }
        HistoryRefusal::Changed(changed) => {
            let more = changed.len().saturating_sub(NAMED_MAX);
            let entities: Vec<_> = changed.into_iter().take(LISTED_MAX).map(named).collect();
            let labels = entities.iter().take(NAMED_MAX).map(ChangedEntity::label);
            let labels = labels.chain((more > 0).then(|| format!("{more} more"))).collect::<Vec<_>>().join(", ");
            let reason = format!("later changes affect {labels}: revert those first, or restore an earlier entry");
            (StatusCode::CONFLICT, reason, entities)
        }
        HistoryRefusal::Rejected(rejected) => {
            let (change, rejection) = *rejected;
            let (status, why) = match &rejection {
                // The key may be a secret.
                Rejection::UniqueTaken { key } => {
                    let fields: Vec<_> = key.keys().map(String::as_str).collect();
                    (StatusCode::CONFLICT, format!("another entity has the same {} now", fields.join(", ")))
                }
                Rejection::Schema(violations) => (StatusCode::BAD_REQUEST, violations.message_without_values()),
                _ => (StatusCode::CONFLICT, rejection.message()),
            };
            let entity = named(change);
            (status, format!("{} cannot be rolled back: {why}", entity.label()), vec![entity])
        }
    };
    let body: Value = json!({ "message": format!("nothing was changed, because {reason}"), "conflicts": entities });
    reply::json(status, &body)
}
