//! `GET /rollouts` and `GET /rollouts/{name}`.

use http::StatusCode;
use tidegate_cluster::core::rollout::survey::{RolloutSurvey, StageProgress};
use tidegate_core::clock::{unix_ms, unix_s};
use tidegate_core::entity::catalog::Catalog;
use tidegate_core::entity::catalog::draft::Draft;
use tidegate_core::entity::history::lines::{self, ChangeLine};
use tidegate_core::entity::rollout::{StoredRollout, changes};
use tidegate_proto::rollout::{RolloutEvent, RolloutReport, RolloutState};

use crate::access::right::Right;
use crate::caller::Caller;
use crate::handles::AdminHandles;
use crate::history::shown::ShownChange;
use crate::message::reply::{self, Reply};
use crate::message::typed;
use crate::rollouts::survey::{about, own_report, survey};
use crate::rollouts::view::{RolloutList, RolloutNodeView, RolloutSummary, RolloutView};

/// The reason for a caller that may not see the entities which it could name.
const HIDDEN_REASON: &str = "only the creator of the rollout and tokens without a scope see the reason";

/// Returns all rollouts, the newest first, as `find` does.
pub(crate) fn all(handles: &AdminHandles) -> Vec<StoredRollout> {
    let all = handles.ledger.read(|catalog| StoredRollout::all(&Draft::new(catalog, unix_s())));
    all.into_iter().map(|rollout| with_own_abort(handles, rollout)).collect()
}

/// Returns a rollout, with the abort that this node has even if the store lacks it.
pub(super) fn find(handles: &AdminHandles, name: &str) -> Result<StoredRollout, Reply> {
    let found = handles.ledger.read(|catalog| StoredRollout::named(&Draft::new(catalog, unix_s()), name));
    found.map(|rollout| with_own_abort(handles, rollout)).ok_or_else(|| {
        let text = format!("there is no rollout '{name}': create it with 'tidegate rollout create' or POST /rollouts");
        reply::message(StatusCode::NOT_FOUND, &text)
    })
}

/// Returns the part of this node in a rollout.
pub(crate) fn own_part(handles: &AdminHandles, rollout: &StoredRollout) -> Option<RolloutReport> {
    own_report(handles, about(rollout.id))
}

pub(crate) fn list(handles: &AdminHandles, caller: &Caller) -> Reply {
    let data = all(handles).iter().map(|rollout| summary(handles, caller, rollout)).collect();
    typed::ok(RolloutList { data, next: None })
}

pub(crate) async fn single(
    handles: &AdminHandles,
    caller: &Caller,
    name: &str,
    with_changes: bool,
) -> Result<Reply, Reply> {
    let mut rollout = find(handles, name)?;
    let mut answers = None;
    if rollout.course.state() == RolloutState::Running {
        let survey = survey(handles, about(rollout.id)).await;
        rollout = find(handles, name)?;
        answers = Some(survey).filter(|_| rollout.course.state() == RolloutState::Running);
    }
    let course = &rollout.course;
    let at_end = course.commit.map(|(_, figures)| figures).filter(|_| course.state() == RolloutState::Committed);
    let shown = |catalog: &Catalog| shown_changes(handles, caller, &rollout, catalog);
    let mut view = RolloutView {
        summary: summary(handles, caller, &rollout),
        waiting: false,
        guard: at_end.or(course.abort.as_ref().map(|abort| abort.figures)).unwrap_or_default(),
        nodes: Vec::new(),
        missing: Vec::new(),
        changes: if with_changes { handles.ledger.read(shown) } else { Vec::new() },
    };
    if let Some(survey) = answers {
        add_survey(&mut view, caller, &rollout, &survey);
    }
    Ok(typed::ok(view))
}

fn with_own_abort(handles: &AdminHandles, mut rollout: StoredRollout) -> StoredRollout {
    if !rollout.course.state().has_ended()
        && let Some(abort) = own_part(handles, &rollout).and_then(|report| report.abort)
    {
        rollout.course.add(RolloutEvent::Aborted(abort));
    }
    rollout
}

fn summary(handles: &AdminHandles, caller: &Caller, rollout: &StoredRollout) -> RolloutSummary {
    let (course, stage) = (&rollout.course, rollout.course.stage());
    let reason = course.abort.as_ref().and_then(|abort| match (course.commit, course.taken_back()) {
        (None, _) => Some(abort.reason.clone()),
        (Some(_), _) if !abort.overrides_commit => None,
        (Some(_), Some(Err(why))) => {
            Some(format!("{}; the commit that crossed this abort stays, because {why}", abort.reason))
        }
        (Some(_), _) => Some(format!("{}; the commit that crossed this abort is taken back", abort.reason)),
    });
    RolloutSummary {
        id: rollout.id,
        name: rollout.name.clone(),
        state: course.state(),
        reason: reason.map(|reason| visible(reason, caller, rollout)),
        actor: rollout.actor.clone(),
        created_at: rollout.created_ms / 1_000,
        ended_at: course.ended_ms().map(|ms| ms / 1_000),
        change_count: handles.ledger.read(|catalog| changes::count(&Draft::new(catalog, unix_s()), rollout.id)),
        stages: course.start.as_ref().map(|start| start.stages.clone()).unwrap_or_default(),
        stage: stage.map(|(index, ..)| index + 1),
        stage_started_at: stage.map(|(_, at_ms, _)| at_ms / 1_000),
    }
}

fn visible(reason: String, caller: &Caller, rollout: &StoredRollout) -> String {
    let is_visible = caller.identity.has(Right::CLUSTER, false) || rollout.actor == caller.actor();
    if is_visible { reason } else { HIDDEN_REASON.to_owned() }
}

fn add_survey(view: &mut RolloutView, caller: &Caller, rollout: &StoredRollout, survey: &RolloutSurvey) {
    if let StageProgress::Waits(lack) = survey.progress(&rollout.course, unix_ms()) {
        (view.waiting, view.summary.reason) =
            (true, Some(visible(format!("the stage waits: {lack}"), caller, rollout)));
    }
    view.guard = survey.figures();
    if !caller.identity.has(Right::CLUSTER, false) {
        return;
    }
    for member in survey.members() {
        let Some(Ok(report)) = survey.answers.get(&member.node_id) else {
            view.missing.push(member.node_id.clone());
            continue;
        };
        let percent = report.stage.and_then(|index| view.summary.stages.get(index)).map_or(0, |stage| stage.percent);
        let (node, region) = (member.node_id.clone(), member.region.clone());
        view.nodes.push(RolloutNodeView { node, region, percent, guard: report.figures });
    }
}

/// Returns the changes of which the caller sees both states.
fn shown_changes(
    handles: &AdminHandles,
    caller: &Caller,
    rollout: &StoredRollout,
    catalog: &Catalog,
) -> Vec<ShownChange> {
    let live = Draft::new(catalog, unix_s());
    let mut edits = changes::edits(&live, rollout.id).unwrap_or_default();
    let states = changes::states(edits.clone());
    let changed = Draft::following(catalog, &states, unix_s());
    edits.retain(|edit| {
        edit.before.iter().all(|it| caller.sees(it, &live)) && edit.after.iter().all(|it| caller.sees(it, &changed))
    });
    let show = |line: String| Some(ShownChange::of(&ChangeLine::parse(&line)?, &handles.plugins, caller.masking()));
    lines::of_edits(&changed, &mut edits).filter_map(show).collect()
}
