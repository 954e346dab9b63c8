//! `GET /rollouts` and `GET /rollouts/{name}`.

use http::StatusCode;
use tidegate_access::right::Right;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_admin_http::typed;
use tidegate_base::clock::{unix_ms, unix_s};
use tidegate_cluster::core::rollout::guard::GuardFinding;
use tidegate_cluster::core::rollout::survey::{RolloutSurvey, StageProgress};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::history::lines::{self, ChangeLine};
use tidegate_entity::rollout::{StoredRollout, changes};
use tidegate_proto::call::CallError;
use tidegate_proto::rollout::{GuardFigures, RolloutEvent, RolloutReport, RolloutState};
use tidegate_proto::trial::TallyPair;

use crate::access::team::RolloutOwner;
use crate::answers::history::ShownChange;
use crate::answers::rollouts::{RolloutList, RolloutNodeView, RolloutSummary, RolloutView};
use crate::caller::Caller;
use crate::entities::address::EntityAddress;
use crate::handles::AdminHandles;
use crate::rollouts::evidence::GatheredEvidence;
use crate::rollouts::shown_evidence;
use crate::rollouts::survey::{about, own_report, survey};

/// A node that still had contact this many ms after an abort has received it.
const ABORT_SPREAD_MS: u64 = 60_000;

/// Returns all rollouts, the newest first, as `find` does.
pub(crate) fn all(handles: &AdminHandles) -> Vec<StoredRollout> {
    let all = handles.ledger.read(|catalog| StoredRollout::all(&Draft::new(catalog, unix_s())));
    all.into_iter().map(|rollout| with_own_abort(handles, rollout)).collect()
}

/// Returns a rollout, with the abort that this node has even if the store lacks it.
pub(super) fn find(handles: &AdminHandles, caller: &Caller, name: &str) -> Result<StoredRollout, Reply> {
    let found = handles.ledger.read(|catalog| StoredRollout::named(&Draft::new(catalog, unix_s()), name));
    found
        .filter(|rollout| is_seen(handles, caller, rollout))
        .map(|rollout| with_own_abort(handles, rollout))
        .ok_or_else(|| {
            let text = format!(
                "there is no rollout '{name}': create it with 'tidegate rollout create' or POST /rollouts, or see \
                 'tidegate rollout list'"
            );
            reply::message(StatusCode::NOT_FOUND, &text)
        })
}

fn is_seen(handles: &AdminHandles, caller: &Caller, rollout: &StoredRollout) -> bool {
    handles.ledger.read(|catalog| RolloutOwner::of(rollout, &Draft::new(catalog, unix_s()))).admits(&caller.identity)
}

/// Returns the part of this node in a rollout.
fn own_part(handles: &AdminHandles, rollout: &StoredRollout) -> Option<RolloutReport> {
    own_report(handles, about(rollout.id))
}

pub(crate) fn list(handles: &AdminHandles, caller: &Caller) -> Reply {
    let data =
        all(handles).iter().filter(|it| is_seen(handles, caller, it)).map(|it| summary(handles, caller, it)).collect();
    typed::ok(RolloutList { data, next: None })
}

pub(crate) async fn single(
    handles: &AdminHandles,
    caller: &Caller,
    name: &str,
    with_changes: bool,
) -> Result<Reply, Reply> {
    let mut rollout = find(handles, caller, name)?;
    let mut answers = None;
    if rollout.course.state() == RolloutState::Running {
        let survey = survey(handles, about(rollout.id)).await;
        rollout = find(handles, caller, name)?;
        answers = (rollout.course.state() == RolloutState::Running).then_some(survey);
    }
    let course = &rollout.course;
    let at_end = course.commit.map(|(_, figures)| figures).filter(|_| course.state() == RolloutState::Committed);
    let shown = |catalog: &Catalog| shown_changes(handles, caller, &rollout, catalog);
    let changes = if with_changes { handles.ledger.read(shown) } else { Vec::new() };
    let gathered = GatheredEvidence::of(handles, &rollout).await;
    let charged =
        |catalog: &Catalog| shown_evidence::charged(&gathered.sum.charges, caller, &Draft::new(catalog, unix_s()));
    let mut view = RolloutView {
        summary: summary(handles, caller, &rollout),
        waiting: false,
        guard: at_end.or(course.abort.as_ref().map(|abort| abort.figures)).unwrap_or_default(),
        nodes: Vec::new(),
        missing: Vec::new(),
        evidence: gathered.judge(handles, |stage| shown_evidence::of_changes(&stage, &changes)),
        changes,
        outcomes: Vec::new(),
        charged: handles.ledger.read(charged),
    };

    let mut notices = Vec::new();
    if let Some(survey) = answers {
        add_survey(&mut view, (handles, caller), &rollout, (&survey, &gathered));
        notices.extend(shown_evidence::warnings(&view.evidence));
        notices.extend(older_guard(&rollout, &survey, &gathered));
    }
    view.outcomes = shown_evidence::outcomes(&or_figures(Some(&gathered.sum.all), view.guard));
    if course.state() == RolloutState::Aborted && course.start.is_some() {
        notices = add_unaware_nodes(&mut view, (handles, caller), &rollout).await;
    }
    Ok(reply::with_notices(typed::ok(view), &notices))
}

/// Lists the nodes that may still serve an aborted rollout as `missing`, and returns a warning about each.
async fn add_unaware_nodes(
    view: &mut RolloutView,
    (handles, caller): (&AdminHandles, &Caller),
    rollout: &StoredRollout,
) -> Vec<String> {
    let survey = survey(handles, about(rollout.id)).await;
    let age_ms = unix_ms().saturating_sub(rollout.course.ended_ms().unwrap_or_default());
    let mut unaware = survey.without_abort(&rollout.course);
    unaware.retain(|member| member.since_last_heard_ms.saturating_add(ABORT_SPREAD_MS) >= age_ms);

    let mut notices = Vec::new();
    for member in unaware {
        let mut node = "a node".to_owned();
        if caller.identity.has(Right::CLUSTER, false) {
            node = format!("the node {}", member.node_id);
            view.missing.push(member.node_id.clone());
        }
        notices.push(format!(
            "{node} in {} has not confirmed the abort, and may still serve the changes: reconnect or stop it, or send \
             the abort to its own Admin API",
            member.region
        ));
    }
    notices
}

/// Returns the warning about a node of the stages whose version lacks the evidence for each change.
fn older_guard(rollout: &StoredRollout, survey: &RolloutSurvey, gathered: &GatheredEvidence) -> Option<String> {
    let stages = &rollout.course.start.as_ref()?.stages;
    let mut older = survey.members().filter(|it| gathered.failures.get(&it.node_id) == Some(&CallError::Unknown));
    let region = &older.find(|member| stages.iter().any(|stage| stage.includes(&member.region)))?.region;
    Some(format!(
        "a node in {region} has an older guard, which may end a stage without judging each change: upgrade it"
    ))
}

/// Returns the requests of the evidence, or else the figures, which are all that an older version has.
fn or_figures(evidence: Option<&TallyPair>, figures: GuardFigures) -> TallyPair {
    let of_figures = || TallyPair { old: figures.old.into(), new: figures.new.into(), ..TallyPair::default() };
    evidence.filter(|all| all.new.begun > 0).cloned().unwrap_or_else(of_figures)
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
    let course = &rollout.course;
    let stage = rollout.course.stage();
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
        state: course.state().into(),
        reason: reason.map(|reason| visible(handles, caller, reason)),
        actor: rollout.actor.clone(),
        created_at: rollout.created_ms / 1_000,
        ended_at: course.ended_ms().map(|ms| ms / 1_000),
        change_count: handles.ledger.read(|catalog| changes::count(&Draft::new(catalog, unix_s()), rollout.id)),
        stages: course.start.as_ref().map(|start| start.stages.clone()).unwrap_or_default(),
        stage: stage.map(|(index, ..)| index + 1),
        stage_started_at: stage.map(|(_, at_ms, _)| at_ms / 1_000),
    }
}

/// Returns a reason without the name of a route that the caller does not see: the guard watches all routes.
fn visible(handles: &AdminHandles, caller: &Caller, reason: String) -> String {
    let Some((key, without_route)) = GuardFinding::extract_route(&reason) else { return reason };
    let is_seen = handles.ledger.read(|catalog| {
        let draft = Draft::new(catalog, unix_s());
        let route = EntityAddress::parse(Kind::ROUTES, key).ok().and_then(|it| it.find(Kind::ROUTES, &draft));
        route.is_some_and(|route| caller.sees(&route, &draft))
    });
    if is_seen || caller.identity.has(Right::CLUSTER, false) { reason } else { without_route }
}

fn add_survey(
    view: &mut RolloutView,
    (handles, caller): (&AdminHandles, &Caller),
    rollout: &StoredRollout,
    (survey, gathered): (&RolloutSurvey, &GatheredEvidence),
) {
    let lack = match gathered.progress(handles, survey, &rollout.course) {
        StageProgress::Waits(lack) => Some(lack),
        StageProgress::Lasts => None,
        StageProgress::Advance(_) | StageProgress::Commit => {
            let text = "it has passed, but the database is unavailable: the rollout goes on when that returns";
            (!handles.ledger.reachable()).then(|| text.to_owned())
        }
    };
    if let Some(lack) = lack {
        view.waiting = true;
        view.summary.reason = Some(visible(handles, caller, format!("the stage waits: {lack}")));
    }
    let stopped = gathered.nodes.iter().filter(|(node, _)| !matches!(survey.answers.get(*node), Some(Ok(_))));
    view.guard = stopped.map(|(_, evidence)| evidence.all.figures()).fold(survey.figures(), GuardFigures::plus);
    if !caller.identity.has(Right::CLUSTER, false) {
        return;
    }
    for member in survey.members() {
        let Some(Ok(report)) = survey.answers.get(&member.node_id) else {
            view.missing.push(member.node_id.clone());
            continue;
        };
        let percent = report.stage.and_then(|index| view.summary.stages.get(index)).map_or(0, |stage| stage.percent);
        let node = member.node_id.clone();
        let region = member.region.clone();
        let all = or_figures(gathered.nodes.get(&node).map(|evidence| &evidence.all), report.figures);
        let [old, new] = [&all.old, &all.new].map(shown_evidence::requests);
        view.nodes.push(RolloutNodeView { node, region, percent, guard: report.figures, old, new });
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
    let show = |line: String| Some(ShownChange::of(&ChangeLine::parse(&line)?, &handles.plugins));
    lines::of_edits(&changed, &mut edits).filter_map(show).collect()
}
