//! Judges a write of a token with a scope by its result. The states before and after it must agree in all that is not
//! the team's:
//!
//! - `routing`: a request of a foreign route keeps that route, and one that changes its route keeps its foreign plugins.
//! - `replacement`: no plugin of the team runs in place of a foreign one, unless it is a `tightening`, and none
//!   overrides a foreign one from under another label.
//! - `exemptions`: no name, tag, group or plugin of the team makes the condition of a foreign plugin false.
//! - `membership`: a consumer that leaves a group keeps its foreign plugins, or gets those of another plan.
//! - `receivers`: what a foreign plugin adds to requests reaches no new receiver.
//! - `counters`: no plugin of the team counts together with a foreign one.
//! - `review`: no tag of the team's excuses a hole in a foreign protection. The hole itself is a warning, as for any writer.
//!
//! What was so before is not the writer's doing. What cannot be decided is refused.
//!
//! `review` uses the same comparisons of routes and plugins for warnings and for rollouts.

mod attached;
mod counters;
mod exemptions;
mod harm;
mod labels;
mod membership;
#[doc(hidden)]
pub mod opened_routes;
mod parsed_configs;
mod receivers;
mod regex_paths;
mod reordering;
mod replacement;
mod request_set;
pub mod review;
mod route_map;
mod routing;
pub(crate) mod tightening;
mod traditional_place;
mod transition;

use std::collections::BTreeSet;

use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use tidegate_entity::rollout::{StoredRollout, changes};
use tidegate_entity::{Change, Kind};
use tidegate_proto::rollout::RolloutState;

use crate::effects::attached::PluginIndex;
use crate::effects::harm::Harm;
use crate::effects::transition::ScopedWrite;
use crate::scope::ScopeView;

/// The kinds that decide which route, plugins and servers a request meets.
const DIRECTING: [Kind; 5] = [Kind::ROUTES, Kind::SERVICES, Kind::PLUGINS, Kind::UPSTREAMS, Kind::TARGETS];

/// All edited entities must be in the scope. The error has the reason and the way out.
pub(super) fn check(
    order: RouteOrder,
    before: ScopeView<'_>,
    after: ScopeView<'_>,
    edits: &[EntityEdit],
) -> Result<(), String> {
    judge(&ScopedWrite::new(before, after, edits).in_order(order)).map_err(|harm| harm.explain())?;

    // The nodes of a stage serve the write together with the changes of the rollout, before its commit checks both.
    for staged in staged_changes(after.draft, edits) {
        let [old, new] = [before, after].map(|view| {
            let mut draft = view.draft.without(&[]);
            draft.apply(&staged);
            draft
        });
        let write = ScopedWrite::new(ScopeView { draft: &old, ..before }, ScopeView { draft: &new, ..after }, edits);
        judge(&write.in_order(order))
            .map_err(|harm| format!("together with the running rollout, {}", harm.explain()))?;
    }
    Ok(())
}

/// Whether the edit of a plugin is a `tightening` that only lacks its tag.
pub(super) fn lacks_tag(before: ScopeView<'_>, after: ScopeView<'_>, edit: &EntityEdit) -> bool {
    let write = ScopedWrite::new(before, after, std::slice::from_ref(edit));
    matches!(replacement::check(&write, &PluginIndex::new(&write)), Err(Harm::LacksTag { .. }))
}

/// Returns the changes of each running rollout that outlasts the edits. An edit of one of its entities ends a rollout.
fn staged_changes(draft: &Draft<'_>, edits: &[EntityEdit]) -> Vec<Vec<Change>> {
    if !edits.iter().any(|edit| DIRECTING.contains(&edit.kind)) {
        return Vec::new();
    }
    let edited = BTreeSet::from_iter(edits.iter().map(|edit| (edit.kind, edit.id)));
    let running = StoredRollout::all(draft).into_iter().filter(|it| it.course.state() == RolloutState::Running);
    let staged = running.filter_map(|it| changes::edits(draft, it.id).ok()).map(changes::states);
    staged.filter(|states| states.iter().all(|it| !edited.contains(&(it.kind, it.id)))).collect()
}

fn judge(write: &ScopedWrite<'_>) -> Result<(), Harm> {
    let plugins = PluginIndex::new(write);
    exemptions::check(write, &plugins)?;
    routing::check(write, &plugins)?;
    replacement::check(write, &plugins)?;
    membership::check(write, &plugins)?;
    receivers::check(write, &plugins)?;
    counters::check(write)?;
    review::check_intentions(write)
}
