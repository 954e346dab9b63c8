//! The review of single routes, for the table of routes: their holes, and the headers that their clients can forge.

use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_snapshot::compiled::Snapshot;
use uuid::Uuid;

use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::finding::Loss;
use crate::effects::review::holes::search::{FoundHole, HoleSearch, Role};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::{holes, route_traps, wording};
use crate::effects::transition::ScopedWrite;
use crate::token::TokenScope;

#[derive(Default)]
#[non_exhaustive]
pub struct RouteReview {
    /// Whether a tag states that the route is open on purpose.
    pub is_intended: bool,
    /// The first few routes whose protection a client evades through this one.
    pub exposes: Vec<Exposure>,
    /// The first few routes through which a client evades a protection of this one.
    pub exposed_by: Vec<Exposure>,
    pub forgeable_headers: Vec<String>,
    /// False if the review exceeded its bound of work.
    pub is_complete: bool,
}

/// A way past a protection. For a token with a scope, it has no id and no request if one of the routes is foreign.
#[non_exhaustive]
pub struct Exposure {
    /// The other one of the two routes.
    pub route: Option<Uuid>,
    /// The name of the evaded plugin.
    pub plugin: String,
    /// A request that evades the plugin. The values of headers are left out.
    pub example: Option<String>,
    /// A protected request, and the path with which both reach the server. `None` if the router itself gives the requests
    /// of the protected route to the other one.
    pub like: Option<(String, String)>,
    pub fix: String,
}

/// Returns a review for each of these routes of `draft`. The router of `snapshot` confirms the examples. The routes share
/// one bound of work, and the memory for what the review reads.
pub fn of(draft: &Draft<'_>, snapshot: &Snapshot, routes: &[Uuid], scope: Option<&TokenScope>) -> Vec<RouteReview> {
    let write = ScopedWrite::by(scope, [draft, draft], &[]).in_order(snapshot.route_order());
    let mut analysis = Analysis::new(&write, Purpose::Warning);
    analysis.examples.use_router_of(snapshot);
    let search = holes::can_exist(&analysis).then(|| HoleSearch::new(&analysis));

    let review = |route: &Uuid| {
        let is_intended = draft.get(Kind::ROUTES, *route).is_some_and(|route| RouteIntent::of(&route).is_stated());
        let mut review = RouteReview { is_intended, ..RouteReview::default() };
        review.is_complete = search.as_ref().is_none_or(|search| fill(&mut review, &analysis, search, *route).is_ok());
        review
    };
    routes.iter().map(review).collect()
}

fn fill(review: &mut RouteReview, analysis: &Analysis<'_>, search: &HoleSearch<'_>, route: Uuid) -> Result<(), Harm> {
    let write = analysis.write;
    review.forgeable_headers = search.forgeable_headers(route)?;
    review.exposes =
        search.holes(route, Role::Open)?.iter().filter_map(|it| of_hole(write, it, it.protected)).collect();

    let outcome = route_traps::find_as_protected(analysis, [route].into_iter(), None);
    let mut takers = Vec::new();
    for finding in analysis.take_findings() {
        let Loss::Rerouted { to, trap: Some(trap), .. } = finding.loss else { continue };
        if finding.lost.facts.protection_kind() == Some(ProtectionKind::Limit) {
            continue;
        }
        let is_visible = !write.is_foreign(Kind::ROUTES, to);
        takers.push(to);
        review.exposed_by.push(Exposure {
            route: is_visible.then_some(to),
            plugin: finding.lost.name.clone(),
            example: if is_visible { finding.example.as_ref().map(|it| it.without_values()) } else { None },
            like: None,
            fix: wording::trap_and_fix(trap).1.to_owned(),
        });
    }
    outcome?;

    let holes = search.holes(route, Role::Protected)?;
    let further = holes.iter().filter(|it| !takers.contains(&it.open));
    review.exposed_by.extend(further.filter_map(|it| of_hole(write, it, it.open)));
    Ok(())
}

fn of_hole(write: &ScopedWrite<'_>, found: &FoundHole, other: Uuid) -> Option<Exposure> {
    let hole = found.hole.as_ref()?;
    let routes = [found.open, found.protected];
    let is_visible = wording::shows_paths(write, routes);
    Some(Exposure {
        route: (!write.is_foreign(Kind::ROUTES, other)).then_some(other),
        plugin: found.lost.name.clone(),
        example: is_visible.then(|| hole.example.without_values()),
        like: is_visible.then(|| (hole.like.without_values(), hole.arrival.clone())),
        fix: wording::hole_fix(write, hole.fix, routes, &found.lost),
    })
}
