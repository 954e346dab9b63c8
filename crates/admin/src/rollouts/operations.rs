//! The calls that create, start, commit, abort and delete a rollout.

use std::time::Duration;

use http::{Method, StatusCode};
use serde_json::Value;
use tidegate_access::token::Role;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_cluster::core::rollout::node::HOLD_MS;
use tidegate_entity::Doc;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::rollout::notes::{self, RolloutNote, StartingDatabase};
use tidegate_entity::rollout::{self, StoredRollout, changes};
use tidegate_proto::Revision;
use tidegate_proto::rollout::{GuardFigures, RolloutAbort, RolloutEvent, RolloutQuery, RolloutStart, RolloutState};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::access::team::{RolloutOwner, RolloutTeam};
use crate::caller::Caller;
use crate::entities::AdminRequest;
use crate::handles::AdminHandles;
use crate::rollouts::ending::{self, RolloutFailure, RolloutResult, by_id, transact};
use crate::rollouts::survey::{about, own_report, survey};
use crate::rollouts::{accept, header, room, show, stages};

const NAME_LEN_MAX: usize = 64;
/// Time for which a call waits for writes that are on their way to peers, and for a competing call.
const PATIENCE: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The paths below `/rollouts`.
#[derive(Clone, Copy)]
pub(crate) enum RolloutPath {
    Collection,
    Single,
    Start,
    Commit,
    Abort,
}

/// One call about a rollout.
struct RolloutCall<'a> {
    handles: &'a AdminHandles,
    caller: &'a Caller,
    name: &'a str,
}

/// `name` is empty for the collection.
pub(crate) async fn respond(
    handles: &AdminHandles,
    caller: &Caller,
    (path, name): (RolloutPath, &str),
    request: AdminRequest<'_>,
) -> Reply {
    let call = RolloutCall { handles, caller, name };
    let is_read = request.method == Method::GET;
    let with_changes = request.query.first("changes") != Some("false");
    let result = match path {
        RolloutPath::Collection if is_read => Ok(show::list(handles, caller)),
        RolloutPath::Collection => create(handles, caller, &request.body.into_doc()).await,
        RolloutPath::Single if is_read => show::single(handles, caller, name, with_changes).await.map_err(Into::into),
        RolloutPath::Single => call.delete(request.query.is_on("if_empty")).await,
        RolloutPath::Start => call.start(&request.body.into_doc()).await,
        RolloutPath::Commit => call.commit().await,
        RolloutPath::Abort => call.abort().await,
    };
    result.unwrap_or_else(RolloutFailure::reply)
}

async fn create(handles: &AdminHandles, caller: &Caller, body: &Doc) -> RolloutResult<Reply> {
    if let Some(member) = body.keys().find(|member| *member != "name") {
        return Err(reply::bad_request(&format!("unknown field '{member}': a new rollout has only a name")).into());
    }
    let name = body.get("name").unwrap_or(&Value::Null);
    let Some(name) = name.as_str().filter(|name| is_name(name)) else {
        let text = format!(
            "name must have 1 to {NAME_LEN_MAX} letters, digits, '.', '_' and '-', and begin with a letter or digit, not {name}"
        );
        return Err(reply::bad_request(&text).into());
    };
    let revision = transact(handles, &|draft| {
        caller.check_edits(&[], draft)?;
        rollout::trim(draft, unix_ms());
        let all = StoredRollout::all(draft);
        if let Some(state) = all.iter().find(|other| other.name == name).map(|other| other.course.state().name()) {
            return Err(RolloutFailure::conflict(&format!(
                "the rollout '{name}' exists, in the state {state}: use another name, or delete it"
            )));
        }

        let identity = &caller.identity;
        let open = all.iter().filter(|other| !other.course.state().has_ended());
        let own = open.clone().filter(|other| RolloutOwner::of(other, draft).shares_bound_with(identity));
        if let Some(lack) = room::lack(own.count(), open.count(), identity.role() == Role::Admin) {
            return Err(RolloutFailure::conflict(&lack));
        }

        let rollout = StoredRollout::create(draft, name, caller.actor(), unix_ms());
        if let Some(team) = RolloutTeam::of(identity) {
            notes::store(draft, rollout.id, notes::TEAM, &team);
        }
        Ok(())
    })
    .await?;
    let mut reply = RolloutCall { handles, caller, name }.answer(Some(revision)).await?;
    *reply.status_mut() = StatusCode::CREATED;
    Ok(reply::with_notices(reply, &header::warnings_about_old_nodes(handles, caller).await))
}

/// Stores what the nodes need to recognise a backup in which the rollout is running.
fn record_database(handles: &AdminHandles, draft: &mut Draft<'_>, id: Uuid) {
    let store = handles.ledger.store();
    if store.address().is_some() {
        let database = StartingDatabase::of(draft, store.instance());
        notes::store(draft, id, notes::DATABASE, &database);
    }
}

/// A name is valid in a header and in a path as it is.
fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    text.len() <= NAME_LEN_MAX
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(is_allowed)
}

impl RolloutCall<'_> {
    /// Returns the rollout if the caller may decide about it, and it is in one of these states.
    fn rollout(&self, states: &[RolloutState]) -> RolloutResult<StoredRollout> {
        let rollout = show::find(self.handles, self.caller, self.name)?;
        if states.contains(&rollout.course.state()) { Ok(rollout) } else { Err(RolloutFailure::of_state(&rollout)) }
    }

    async fn answer(&self, revision: Option<Revision>) -> RolloutResult<Reply> {
        let reply = show::single(self.handles, self.caller, self.name, true).await?;
        Ok(revision.into_iter().fold(reply, reply::with_revision))
    }

    /// `if_empty`: whether a rollout stays if it has changes, also on their way to this node.
    async fn delete(&self, if_empty: bool) -> RolloutResult<Reply> {
        let known = self.rollout(&[RolloutState::Draft, RolloutState::Committed, RolloutState::Aborted])?;
        let not_empty = || RolloutFailure::conflict(&format!("the rollout '{}' has changes, so it stays", self.name));
        // The digest of no changes is nil.
        if if_empty && survey(self.handles, about(known.id)).await.other_changes(Uuid::nil()).is_some() {
            return Err(not_empty());
        }

        let revision = transact(self.handles, &|draft| {
            self.caller.check_edits(&[], draft)?;
            let mut rollout = by_id(draft, known.id)?;
            let has_started = rollout.course.state() == RolloutState::Running && known.course.abort.is_none();
            if has_started || rollout.course.needs_taking_back() {
                return Err(RolloutFailure::conflict(&format!(
                    "the rollout '{}' is in use: try again later",
                    self.name
                )));
            }
            if if_empty && changes::count(draft, rollout.id) > 0 {
                return Err(not_empty());
            }
            if let Some(unstored) = known.course.abort.clone().filter(|_| !rollout.course.state().has_ended()) {
                rollout.abort(draft, unstored, HistoryAuthor::default());
            }
            rollout.delete(draft);
            Ok(())
        })
        .await?;
        Ok(reply::with_revision(reply::empty(StatusCode::NO_CONTENT), revision))
    }

    async fn start(&self, body: &Doc) -> RolloutResult<Reply> {
        let handles = self.handles;
        let id = self.rollout(&[RolloutState::Draft])?.id;
        let stages = stages::parse(body).map_err(|text| reply::bad_request(&text))?;
        let accepted = accept::parse(body).map_err(|text| reply::bad_request(&text))?;
        let refused = |why: &str| RolloutFailure::conflict(&format!("cannot start the rollout '{}': {why}", self.name));
        let begun = Instant::now();
        let (nodes, agreed) = loop {
            let digest = handles.ledger.read(|catalog| changes::digest(&Draft::new(catalog, unix_s()), id));
            let survey = survey(handles, about(id)).await;
            if let Some(text) = survey.unknown_region(&stages) {
                return Err(reply::bad_request(&text).into());
            }
            match (survey.ending().or_else(|| survey.absent_node(&stages)), survey.other_changes(digest)) {
                (None, None) => break (survey.members().count(), (!survey.is_store_shared).then_some(digest)),
                (None, Some(_)) if begun.elapsed() < PATIENCE => sleep(RETRY_PAUSE).await,
                (Some(why), _) | (None, Some(why)) => return Err(refused(&why)),
            }
        };
        let ended: Vec<_> =
            show::all(handles).iter().filter(|it| it.course.state().has_ended()).map(|it| it.id).collect();
        let revision = ending::transact_ahead(handles, &|draft| {
            let mut rollout = by_id(draft, id)?;
            let changes = changes::digest(draft, id);
            if rollout.course.state() != RolloutState::Draft {
                return Err(RolloutFailure::of_state(&rollout));
            }
            let is_running = |it: &StoredRollout| it.course.state() == RolloutState::Running && !ended.contains(&it.id);
            if let Some(other) = StoredRollout::all(draft).into_iter().find(is_running) {
                return Err(refused(&match RolloutOwner::of(&other, draft).admits(&self.caller.identity) {
                    true => format!("the rollout '{}' is running: wait for its end, or abort it", other.name),
                    false => "the rollout of another token is running: wait for its end".to_owned(),
                }));
            }
            if agreed.is_some_and(|agreed| agreed != changes) {
                return Err(refused("it got further changes meanwhile: start it again"));
            }
            let edits = rollout.apply(draft, &handles.plugins).map_err(RolloutFailure::Conflict)?;
            handles.ledger.check_staged_conditions(&edits).map_err(RolloutFailure::Conflict)?;
            self.caller.check_edits(&edits, draft)?;
            if let Some(text) = stages::refusal(&edits) {
                return Err(reply::bad_request(&text).into());
            }
            draft.reset();
            let staged = changes::edits(draft, id).map_err(RolloutFailure::Conflict)?;
            let plan = accept::plan(self.caller.route_order, draft, &staged, &accepted)
                .map_err(|text| reply::bad_request(&text))?;
            RolloutNote::Planned { changes: plan }.record(draft, id);
            let start =
                RolloutStart { at_ms: unix_ms(), actor: self.caller.actor(), stages: stages.clone(), changes, nodes };
            rollout.record(draft, RolloutEvent::Started(start));
            record_database(handles, draft, id);
            Ok(())
        })
        .await?;
        let edits =
            handles.ledger.read(|catalog| changes::edits(&Draft::new(catalog, unix_s()), id)).unwrap_or_default();
        Ok(reply::with_notices(self.answer(Some(revision)).await?, &stages::warnings(&edits)))
    }

    async fn commit(&self) -> RolloutResult<Reply> {
        let id = self.rollout(&[RolloutState::Draft, RolloutState::Running])?.id;
        let revision = ending::commit(self.handles, id, Some(self.caller), PATIENCE).await?;
        self.answer(Some(revision)).await
    }

    async fn abort(&self) -> RolloutResult<Reply> {
        let states = [RolloutState::Draft, RolloutState::Running, RolloutState::Aborted];
        let hold = Some(Uuid::new_v4());
        let begun = Instant::now();
        // A commit that has the hold of this node ends first.
        let id = loop {
            let StoredRollout { id, course, .. } = self.rollout(&states)?;
            if course.state() == RolloutState::Aborted {
                return self.answer(None).await;
            }
            let is_held =
                own_report(self.handles, RolloutQuery { hold, ..about(id) }).is_none_or(|report| report.is_held);
            if is_held || begun.elapsed() > Duration::from_millis(HOLD_MS) {
                break id;
            }
            sleep(RETRY_PAUSE).await;
        };
        let reason = format!("aborted by {}", self.caller.actor());
        let abort =
            Some(RolloutAbort { at_ms: unix_ms(), reason, overrides_commit: true, figures: GuardFigures::default() });
        match ending::announce(self.handles, RolloutQuery { abort, release: hold, ..about(id) }, Some(self.caller))
            .await
        {
            Err(RolloutFailure::Write(_)) => {
                let notice = "the store is unavailable: the nodes have the abort, and store it later";
                Ok(reply::with_notices(self.answer(None).await?, &[notice]))
            }
            stored => self.answer(Some(stored?)).await,
        }
    }
}
