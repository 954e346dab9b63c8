//! The review of single routes, for the table of routes: their holes, and the headers that their clients can forge.

use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_snapshot::compiled::Snapshot;
use uuid::Uuid;

use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::finding::{Loss, RouteTrap};
use crate::effects::review::holes::search::{Evidence, FoundHole, HoleSearch, Role, Selection};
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
    /// False if a plugin computes the path of one of the routes, so that there is no example.
    pub is_certain: bool,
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
        let is_intended =
            draft.get(Kind::ROUTES, *route).is_some_and(|route| RouteIntent::of(&route).is_valid_in(draft));
        let mut review = RouteReview { is_intended, ..RouteReview::default() };
        review.is_complete = search.as_ref().is_none_or(|search| fill(&mut review, &analysis, search, *route).is_ok());
        review
    };
    routes.iter().map(review).collect()
}

fn fill(review: &mut RouteReview, analysis: &Analysis<'_>, search: &HoleSearch<'_>, route: Uuid) -> Result<(), Harm> {
    let write = analysis.write;
    // Unlike a warning, the table also says what cannot be ruled out, so that a check in CI does not pass by ignorance.
    let selection = Selection { includes_possible: true, ..Selection::default() };
    review.forgeable_headers = search.forgeable_headers(route)?;
    review.exposes =
        search.holes(route, Role::Open, selection)?.iter().map(|it| of_hole(write, it, it.protected)).collect();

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
            is_certain: true,
            example: if is_visible { finding.example.as_ref().map(|it| it.without_values()) } else { None },
            like: None,
            fix: wording::trap_and_fix(trap).1.to_owned(),
        });
    }
    outcome?;

    let holes = search.holes(route, Role::Protected, selection)?;
    let further = holes.iter().filter(|it| !takers.contains(&it.open));
    review.exposed_by.extend(further.map(|it| of_hole(write, it, it.open)));
    Ok(())
}

/// `other` is the one of the two routes that the review is not about.
fn of_hole(write: &ScopedWrite<'_>, found: &FoundHole, other: Uuid) -> Exposure {
    let routes = [found.open, found.protected];
    let (example, hole) = match &found.evidence {
        Evidence::Arrivals(hole) => (Some(&hole.example), Some(&**hole)),
        Evidence::Outranking(request) => (Some(request), None),
        Evidence::None => (None, None),
    };
    let fix = match found.evidence {
        Evidence::Outranking(_) => wording::trap_and_fix(RouteTrap::Expression).1.to_owned(),
        Evidence::Arrivals(_) | Evidence::None => wording::hole_fix(write, hole, routes, &found.lost),
    };
    let (example, hole) = if wording::shows_paths(write, routes) { (example, hole) } else { (None, None) };
    Exposure {
        route: (!write.is_foreign(Kind::ROUTES, other)).then_some(other),
        plugin: found.lost.name.clone(),
        is_certain: !matches!(found.evidence, Evidence::None),
        example: example.map(|request| request.without_values()),
        like: hole.map(|hole| (hole.like.without_values(), hole.arrival.clone())),
        fix,
    }
}
