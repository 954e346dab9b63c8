//! Finds the requests that lose a protection because they go to another route or service.

use crate::effects::harm::Harm;
use crate::effects::reordering;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::finding::{Finding, Loss, RouteTrap};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::route_traps::{has_same_server, outranking};
use crate::effects::route_map::RoutedSet;
use crate::effects::transition::WriteSide::{After, Before};

pub(super) fn find(analysis: &Analysis<'_>) -> Result<(), Harm> {
    if analysis.routes.changed.is_empty() || !analysis.has_local_protection() {
        return Ok(());
    }
    let routes = &analysis.routes;
    routes.for_each_move(|from, to| {
        let changed = if routes.changed.contains(&to.route.id()) { to } else { from };
        judge(analysis, from, to, changed)
    })?;
    match analysis.purpose {
        Purpose::Warning => reordering::for_each_by_namesake(routes, &mut |from, to, it| judge(analysis, from, to, it)),
        Purpose::Rollout => reordering::for_each(routes, &mut |from, to, it| judge(analysis, from, to, it)),
    }
}

/// `changed` is the set that causes the move.
fn judge(analysis: &Analysis<'_>, from: &RoutedSet, to: &RoutedSet, changed: &RoutedSet) -> Result<(), Harm> {
    let is_warning = analysis.purpose == Purpose::Warning;
    // A changed route may no longer have the path that the two had in common.
    let remains = |trap: &RouteTrap| *trap == RouteTrap::Fields || !analysis.routes.changed.contains(&from.route.id());
    let trap = if is_warning { outranking(analysis, from, to)?.filter(remains) } else { None };
    let is_outranking = trap.is_some();

    let mut gaps = analysis.gaps_on_move((Before, from.attachment), to.attachment)?;
    gaps.retain(|gap| analysis.counts(gap) || (is_outranking && gap.is_certain));
    if gaps.is_empty() || analysis.routes.is_outranked(from, to)? {
        return Ok(());
    }

    let is_exception = !is_outranking && is_exception(analysis, from, to);
    let intent = RouteIntent::of(&to.route);
    let is_intended = intent.mirrors(&from.route) || (intent.is_public && is_exception);
    if is_warning && (is_intended || !analysis.reaches_server(to.attachment)?) {
        return Ok(());
    }

    let [old, new] = [from, to].map(|set| set.route.id());
    let examples = &analysis.examples;
    let moves =
        |request: &ExampleRequest| Ok(examples.gets(After, new, request)? && examples.gets(Before, old, request)?);
    let example = if is_warning { examples.find([from, to], moves)? } else { None };
    if is_warning && example.is_none() {
        return Ok(());
    }

    let cause = analysis.cause_of_change(changed);
    for gap in gaps {
        let loss = if old == new { Loss::OtherService } else { Loss::Rerouted { to: new, trap, is_exception } };
        let routes = vec![old];
        analysis.add(Finding {
            cause,
            lost: gap.lost,
            loss,
            clients: gap.clients,
            routes,
            example: gap.example.or_else(|| example.clone()),
        })?;
    }
    Ok(())
}

/// Whether the tag `intent:public` of `to` would state that it gets these requests on purpose. Within one app, a public route
/// excuses only the paths that it names, and so not those of a longer path that is deleted.
fn is_exception(analysis: &Analysis<'_>, from: &RoutedSet, to: &RoutedSet) -> bool {
    to.requests.literal.len().max(1) >= from.requests.literal.len() || !has_same_server(analysis, from, to)
}
