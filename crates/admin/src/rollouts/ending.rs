//! Ends stages and rollouts, for operators and for the node itself.

use std::time::Duration;

use http::StatusCode;
use tidegate_access::edits;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_base::pace;
use tidegate_cluster::core::rollout::node::{COMMIT_WITHIN_MS, RolloutDuty};
use tidegate_cluster::core::rollout::survey::{RolloutSurvey, StageProgress};
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::format::HistoryAuthor;
use tidegate_entity::rollout::{self, StoredRollout, changes};
use tidegate_proto::Revision;
use tidegate_proto::rollout::{GuardFigures, RolloutAbort, RolloutEvent, RolloutQuery, RolloutState};
use tidegate_store::StoreError;
use tidegate_store::ledger::WriteError;
use tidegate_store::ledger::room::WriteRoom;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::caller::Caller;
use crate::handles::AdminHandles;
use crate::rollouts::evidence::GatheredEvidence;
use crate::rollouts::survey::{about, survey};

/// Why a transaction about a rollout has changed nothing.
pub(super) enum RolloutFailure {
    Refused(Reply),
    /// The changes do not fit the configuration, as the sentence says.
    Conflict(String),
    Write(WriteError),
}

pub(super) type RolloutResult<T> = Result<T, RolloutFailure>;

impl RolloutFailure {
    pub(super) fn conflict(text: &str) -> Self {
        Self::Refused(reply::message(StatusCode::CONFLICT, text))
    }

    /// Returns the error for a rollout whose state does not allow a call.
    pub(super) fn of_state(rollout: &StoredRollout) -> Self {
        let way_out = match rollout.course.state() {
            RolloutState::Draft => "start it first",
            RolloutState::Running => "wait for its end, or abort it",
            RolloutState::Committed => "undo it with 'tidegate history revert', or create another one",
            RolloutState::Aborted => "create another one",
        };
        Self::conflict(&format!("the rollout '{}' is {}: {way_out}", rollout.name, rollout.course.state().name()))
    }

    pub(super) fn reply(self) -> Reply {
        match self {
            Self::Refused(reply) => reply,
            Self::Conflict(text) => {
                let text = format!("{text}: delete the rollout, and make its changes again in a new one");
                reply::message(StatusCode::CONFLICT, &text)
            }
            Self::Write(error) => reply::write_failed(error),
        }
    }
}

impl From<Reply> for RolloutFailure {
    fn from(reply: Reply) -> Self {
        Self::Refused(reply)
    }
}

/// Executes a duty of this node. After a failure, the duty is given again.
pub async fn perform(handles: &AdminHandles, id: Uuid, duty: RolloutDuty) {
    let done = match duty {
        RolloutDuty::Announce(abort) => {
            announce(handles, RolloutQuery { abort: Some(abort), ..about(id) }, None).await.map(drop)
        }
        RolloutDuty::Review => review(handles, id).await,
        RolloutDuty::TakeBack => take_back(handles, id).await.map(drop),
    };
    match done {
        Ok(()) => {}
        Err(RolloutFailure::Write(error)) => {
            tracing::debug!(rollout = %id, ?error, "cannot store the event of a rollout")
        }
        Err(RolloutFailure::Conflict(reason)) => {
            let abort =
                RolloutAbort { at_ms: unix_ms(), reason, overrides_commit: false, figures: GuardFigures::default() };
            // This node has the abort then, and the duty to store it.
            let _ = announce(handles, RolloutQuery { abort: Some(abort), ..about(id) }, None).await;
        }
        Err(RolloutFailure::Refused(reply)) => {
            tracing::debug!(rollout = %id, answer = ?reply.body(), "a rollout waits")
        }
    }
}

/// Executes a transaction, and waits until the proxy uses it. After a failure, nothing is written.
pub(super) async fn transact(
    handles: &AdminHandles,
    decide: &(dyn Fn(&mut Draft<'_>) -> RolloutResult<()> + Sync),
) -> RolloutResult<Revision> {
    let written =
        handles.ledger.write_from_anywhere(unix_s(), |draft| Ok(decide(draft).inspect_err(|_| draft.reset())));
    let (decided, revision) = written.await.map_err(RolloutFailure::Write)?;
    decided?;
    handles.live.wait_for(revision).await;
    Ok(revision)
}

/// As `transact`, for a `decide` that may compile or review for seconds. Call this in the background.
pub(super) async fn transact_ahead(
    handles: &AdminHandles,
    decide: &(dyn Fn(&mut Draft<'_>) -> RolloutResult<()> + Sync),
) -> RolloutResult<Revision> {
    let room = handles.ledger.write_room();
    let written =
        handles.ledger.write_ahead(unix_s(), |draft| room.admit(|| decide(draft).inspect_err(|_| draft.reset())));
    let (decided, revision) = written.await.map_err(RolloutFailure::Write)?;
    decided?;
    handles.live.wait_for(revision).await;
    Ok(revision)
}

/// Compiles the changes of a rollout before its commit, which has to be decided within its transaction because of the
/// time limit of its holds. The result keeps what was compiled.
async fn compile_changes(handles: &AdminHandles, id: Uuid) -> RolloutResult<WriteRoom> {
    let handles = handles.clone();
    let compile = move || {
        let room = handles.ledger.write_room();
        let catalog = handles.ledger.view();
        let mut draft = Draft::new(&catalog, unix_s());
        // The commit reports the changes that do not apply.
        let apply = || StoredRollout::by_id(&draft, id).map(|rollout| rollout.apply(&mut draft, &handles.plugins));
        let admitted = room.admit(apply);
        admitted.map(|_| room)
    };
    let compiled = pace::run_in_background(compile).await.map_err(|panic| reply::unexpected(&panic))?;
    compiled.map_err(|rejection| RolloutFailure::Write(WriteError::Rejected(rejection)))
}

pub(super) fn by_id(draft: &Draft<'_>, id: Uuid) -> RolloutResult<StoredRollout> {
    let deleted = || reply::message(StatusCode::NOT_FOUND, "the rollout was deleted: create another one").into();
    StoredRollout::by_id(draft, id).ok_or_else(deleted)
}

fn stored(handles: &AdminHandles, id: Uuid) -> RolloutResult<StoredRollout> {
    handles.ledger.read(|catalog| by_id(&Draft::new(catalog, unix_s()), id))
}

/// Sends the abort in `query` to all nodes, and then stores it. Without `caller`, a node has aborted.
pub(super) async fn announce(
    handles: &AdminHandles,
    query: RolloutQuery,
    caller: Option<&Caller>,
) -> RolloutResult<Revision> {
    let id = query.rollout;
    let mut abort = query.abort.clone();
    let figures = survey(handles, query).await.figures();
    abort.iter_mut().filter(|abort| abort.figures == GuardFigures::default()).for_each(|abort| abort.figures = figures);
    let evidence = GatheredEvidence::of(handles, &stored(handles, id)?).await;
    transact(handles, &|draft| {
        let mut rollout = by_id(draft, id)?;
        if !rollout.course.state().has_ended() {
            evidence.record(draft, &rollout);
        }
        if let Some(abort) = abort.clone() {
            rollout.abort(draft, abort, caller.map(Caller::author).unwrap_or_default());
        }
        Ok(())
    })
    .await
}

/// Commits a rollout for an operator, or without `caller` for whoever has started it. Tries for `patience` to get the
/// holds.
pub(super) async fn commit(
    handles: &AdminHandles,
    id: Uuid,
    caller: Option<&Caller>,
    patience: Duration,
) -> RolloutResult<Revision> {
    let _compiled = compile_changes(handles, id).await?;
    let evidence = GatheredEvidence::of(handles, &stored(handles, id)?).await;
    let begun = Instant::now();
    loop {
        let hold = Uuid::new_v4();
        let asked = Instant::now();
        let (rollout, digest) = handles.ledger.read(|catalog| {
            let draft = Draft::new(catalog, unix_s());
            by_id(&draft, id).map(|rollout| (rollout, changes::digest(&draft, id)))
        })?;
        let holds = survey(handles, RolloutQuery { hold: Some(hold), ..about(id) }).await;
        let (result, may_repeat) = match holds.commit_refusal(&rollout.course, digest) {
            Some(why) => {
                let refusal = RolloutFailure::conflict(&format!("cannot commit the rollout '{}': {why}", rollout.name));
                (Err(refusal), holds.ending().is_none() && begun.elapsed() < patience)
            }
            None => {
                let decide = |draft: &mut Draft<'_>| {
                    write_commit(handles, draft, (id, digest), caller, (&holds, asked))?;
                    evidence.record(draft, &rollout);
                    Ok(())
                };
                (transact(handles, &decide).await, false)
            }
        };
        if matches!(result, Ok(_) | Err(RolloutFailure::Write(WriteError::Store(StoreError::Unknown(_))))) {
            return result;
        }
        survey(handles, RolloutQuery { release: Some(hold), ..about(id) }).await;
        if !may_repeat {
            return result;
        }
        // Two concurrent commits may each have got the holds of only some nodes. A random pause lets one of them get all.
        sleep(Duration::from_millis(50 + u64::from(hold.as_bytes()[0]))).await;
    }
}

/// `digest`: that of the changes which the nodes have agreed to. `asked`: when the holds were requested.
fn write_commit(
    handles: &AdminHandles,
    draft: &mut Draft<'_>,
    (id, digest): (Uuid, Uuid),
    caller: Option<&Caller>,
    (holds, asked): (&RolloutSurvey, Instant),
) -> RolloutResult<()> {
    let mut rollout = by_id(draft, id)?;
    if rollout.course.state().has_ended() {
        return Err(RolloutFailure::of_state(&rollout));
    }
    if !holds.is_store_shared && changes::digest(draft, id) != digest {
        return Err(RolloutFailure::conflict("the rollout got further changes during its commit: commit it again"));
    }
    if rollout.course.start.is_some() && asked.elapsed() > Duration::from_millis(COMMIT_WITHIN_MS) {
        let text = "the store was too slow for the commit, and nothing was written: commit again";
        return Err(reply::message(StatusCode::SERVICE_UNAVAILABLE, text).into());
    }
    let edits = rollout.apply(draft, &handles.plugins).map_err(RolloutFailure::Conflict)?;
    handles.ledger.check_staged_conditions(&edits).map_err(RolloutFailure::Conflict)?;
    match caller {
        Some(caller) => caller.check_edits(&edits, draft)?,
        // Entities outside a scope may have changed since the start.
        None => edits::check_again_in(RouteOrder::of(&handles.plugins), &author(&rollout, None).actor, &edits, draft)
            .map_err(RolloutFailure::Conflict)?,
    }
    let author = author(&rollout, caller);
    rollout.record(draft, RolloutEvent::Committed { at_ms: unix_ms(), figures: holds.figures() });
    rollout::abort_concerned(draft, &author.actor, &edits, unix_ms());
    rollout::keys::follow(draft, &edits);
    rollout.add_to_history(draft, author, edits);
    Ok(())
}

fn author(rollout: &StoredRollout, caller: Option<&Caller>) -> HistoryAuthor {
    let actor = rollout.course.start.as_ref().map_or(&rollout.actor, |start| &start.actor);
    caller.map_or_else(|| HistoryAuthor { actor: actor.clone(), ..HistoryAuthor::default() }, Caller::author)
}

/// Ends the stage if the nodes say that it is over.
async fn review(handles: &AdminHandles, id: Uuid) -> RolloutResult<()> {
    // Holds postpone aborts, so none are taken for a commit that cannot be written.
    if !handles.ledger.reachable() {
        handles.ledger.catch_up().await.map_err(|error| RolloutFailure::Write(WriteError::Store(error)))?;
    }
    let survey = survey(handles, about(id)).await;
    let rollout = stored(handles, id)?;
    let name = &rollout.name;
    match GatheredEvidence::of(handles, &rollout).await.progress(handles, &survey, &rollout.course) {
        StageProgress::Lasts | StageProgress::Waits(_) => {}
        StageProgress::Advance(stage) => {
            transact(handles, &|draft| {
                let mut rollout = by_id(draft, id)?;
                if rollout.course.state() == RolloutState::Running
                    && rollout.course.stage().is_some_and(|it| it.0 < stage)
                {
                    rollout.record(draft, RolloutEvent::Advanced { at_ms: unix_ms(), stage });
                }
                Ok(())
            })
            .await?;
            tracing::info!(rollout = name, stage = stage + 1, "the next stage of a rollout has begun");
        }
        StageProgress::Commit => {
            commit(handles, id, None, Duration::ZERO).await?;
            tracing::info!(rollout = name, "a rollout has passed its last stage, and is committed");
        }
    }
    Ok(())
}

async fn take_back(handles: &AdminHandles, id: Uuid) -> RolloutResult<Revision> {
    tracing::warn!(rollout = %id, "an abort has crossed the commit of a rollout: taking the commit back");
    transact(handles, &|draft| {
        let mut rollout = by_id(draft, id)?;
        if rollout.course.needs_taking_back() {
            let edits = rollout.take_back(draft);
            rollout.add_to_history(draft, author(&rollout, None), edits);
        }
        Ok(())
    })
    .await
}
