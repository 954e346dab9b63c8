//! `POST /history/{id}/revert`, `POST /history/{id}/restore` and `POST /history/restore`: writes like any other.

use http::StatusCode;
use serde_json::{Value, json};
use tidegate_base::clock::unix_ms;
use tidegate_entity::Entity;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::history::format::StoredHistory;
use tidegate_entity::history::going_back::{GoingBack, HistoryRefusal, HistoryTarget, NamedChange, WentBack};
use tidegate_entity::history::lines::{self, ChangeLine};
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::validate::rejection::Rejection;
use tidegate_entity::write::{may_have_warnings, warnings};
use uuid::Uuid;

use crate::access::right::Right;
use crate::access::token::Role;
use crate::answers::history::{ChangedEntity, HistoryReturn, LeftOutEntity, ShownChange};
use crate::entities::planned_write::PlannedWrite;
use crate::entities::{AdminRequest, EntityApi};
use crate::history::list::no_entry;
use crate::history::time;
use crate::history::visible::ChangeSieve;
use crate::message::query::is_on;
use crate::message::reply::{self, Reply};
use crate::message::typed::{self, InvalidArgument};

/// Maximum number of entities in each list of a response.
const LISTED_MAX: usize = 1_000;
/// Maximum number of entities that the message of a conflict names.
const NAMED_MAX: usize = 3;
/// The arguments that the body may have in place of the query.
const ARGUMENTS: [&str; 4] = ["credentials", "dry_run", "expect", "to"];

/// What a path asks for. The text is the id of an entry.
#[derive(Clone, Copy)]
pub(crate) enum WayBack<'a> {
    Revert(&'a str),
    Restore(&'a str),
    RestoreTime,
}

struct ReturnArguments {
    target: HistoryTarget,
    with_credentials: bool,
    is_dry_run: bool,
    expected: Option<String>,
}

pub(crate) async fn respond(entities: EntityApi<'_>, way: WayBack<'_>, request: AdminRequest<'_>) -> Reply {
    let store = entities.ledger.store();
    if !store.writable() {
        let message = "cannot go back when not using a database: load the earlier file with POST /config".to_owned();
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
    let ReturnArguments { target, with_credentials, is_dry_run, expected } = arguments;
    let plugins = entities.plugins;
    let is_multi_leader = store.name() == "embedded";
    let write: PlannedWrite<'_> = Box::new(move |draft| {
        let outcome = GoingBack { target, with_credentials, is_multi_leader, plugins }.execute(draft);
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

impl ReturnArguments {
    /// An unknown member of the body is an error, because a misspelt `dry_run` would take effect.
    fn parse(way: WayBack<'_>, request: AdminRequest<'_>) -> Result<Self, Reply> {
        let query = request.query;
        let body = request.body.into_doc();
        if let Some(name) = body.keys().find(|name| !ARGUMENTS.contains(&name.as_str())) {
            return Err(reply::bad_request(&format!("'{name}' is not one of {}", ARGUMENTS.join(", "))));
        }
        let text = |name: &str| {
            let sent = body.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            sent.or_else(|| query.first(name).map(str::to_owned))
        };
        let flag = |name: &'static str| match text(name) {
            Some(text) if is_on(&text) => Ok(true),
            Some(text) if !["0", "false", "off", "no"].contains(&text.to_ascii_lowercase().as_str()) => {
                Err(InvalidArgument::new(name, &format!("'{text}' is not true or false")).reply())
            }
            Some(_) | None => Ok(false),
        };
        let invalid_to = |reason| Err(InvalidArgument::new("to", reason).reply());
        let target = match (way, text("to")) {
            (WayBack::Revert(id), None) => HistoryTarget::Revert(id.parse().map_err(|_| no_entry(id))?),
            (WayBack::Restore(id), None) => HistoryTarget::Restore(id.parse().map_err(|_| no_entry(id))?),
            (WayBack::RestoreTime, Some(to)) => {
                HistoryTarget::RestoreTime(time::parse("to", &to, unix_ms()).map_err(InvalidArgument::reply)?)
            }
            (WayBack::RestoreTime, None) => return invalid_to("required, as in to=10m"),
            (WayBack::Revert(_) | WayBack::Restore(_), Some(_)) => {
                return invalid_to("name an entry or a time, not both");
            }
        };
        let is_dry_run = flag("dry_run")? || query.is_on("dry_run");
        Ok(Self { target, with_credentials: flag("credentials")?, is_dry_run, expected: text("expect") })
    }

    /// Returns the member `action` of the new entry.
    fn action(&self) -> String {
        let credentials = if self.with_credentials { " with credentials" } else { "" };
        match self.target {
            HistoryTarget::Revert(id) => format!("revert {id}{credentials}"),
            HistoryTarget::Restore(id) => format!("restore {id}{credentials}"),
            HistoryTarget::RestoreTime(time_ms) => format!("restore {}{credentials}", time::text_of(time_ms)),
        }
    }
}

impl HistoryReturn {
    fn new(target: HistoryTarget, outcome: WentBack, draft: &Draft<'_>, plugins: &Plugins) -> Self {
        let mut edits = draft.edits();
        let begins = outcome.begins_ms.map(time::text_of);
        let begins = begins.map(|time| format!("the history begins at {time}: earlier changes are not undone"));
        let written = edits.iter().filter(|edit| may_have_warnings(edit.kind)).filter_map(|edit| edit.after.as_ref());
        let of_entities = written.take(LISTED_MAX).flat_map(|entity| warnings(entity.kind(), &entity.doc(), plugins));
        let mut warnings: Vec<_> = begins.into_iter().chain(of_entities).collect();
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
            changes,
            left_out_count,
            left_out: left_out.collect(),
            warnings,
            digest,
            to,
        }
    }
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
            (status, format!("{} cannot go back: {why}", entity.label()), vec![entity])
        }
    };
    let body: Value = json!({ "message": format!("nothing was changed, because {reason}"), "conflicts": entities });
    reply::json(status, &body)
}
