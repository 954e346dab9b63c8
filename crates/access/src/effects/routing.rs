//! Finds the requests that a team's write takes from a foreign route or plugin, or leaves without a route.

use tidegate_entity::Kind;

use crate::effects::attached::PluginIndex;
use crate::effects::harm::Harm;
use crate::effects::replacement::lost_on_move;
use crate::effects::route_map::{RouteMap, RoutedSet};
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, ScopedWrite};
use crate::effects::{exemptions, reordering};

pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    let routes = RouteMap::new(write);
    if routes.changed.iter().any(|id| write.is_foreign(Kind::ROUTES, *id)) {
        return Err(Harm::DisablesRoute);
    }

    for from in routes.sets(Before, routes.changed.iter().copied())? {
        check_still_routed(&routes, plugins, &from)?;
    }
    routes.for_each_move(|from, to| {
        let Some(harm) = harm_of_move(write, plugins, from, to)? else { return Ok(()) };
        if routes.is_outranked(from, to)? {
            return Ok(());
        }
        let own = if to.is_foreign { from } else { to };
        Err(blame(own, harm, from.requests.is_approximate() || to.requests.is_approximate()))
    })?;

    reordering::for_each(&routes, &mut |from, to, cause| {
        let harm = if from.is_foreign && to.is_foreign {
            Some(Harm::Reorders)
        } else {
            harm_of_move(write, plugins, from, to)?
        };
        match harm {
            Some(harm) if !routes.is_outranked(from, to)? => Err(blame(cause, harm, false)),
            Some(_) | None => Ok(()),
        }
    })
}

/// Requests with a foreign plugin of their route or service must keep a route. A later write could otherwise give them
/// one without the plugin. The same holds for a global plugin whose condition selects the route.
fn check_still_routed(routes: &RouteMap<'_>, plugins: &PluginIndex<'_>, from: &RoutedSet) -> Result<(), Harm> {
    let attached = plugins.at(Before, from.attachment)?.iter().find(|it| it.is_foreign).map(|it| it.name.clone());
    let selecting = exemptions::turned(routes.write, plugins, &[from.attachment], Attachment::default())?;
    let Some(guard) = attached.or(selecting) else { return Ok(()) };
    if routes.overlapping(After, &from.requests)?.iter().any(|it| it.requests.covers([&from.requests; 2])) {
        return Ok(());
    }
    Err(blame(from, Harm::Bypasses(guard), from.requests.is_approximate()))
}

fn harm_of_move(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    from: &RoutedSet,
    to: &RoutedSet,
) -> Result<Option<Harm>, Harm> {
    if from.is_foreign {
        let is_granted = from.requests.is_default_for(&to.requests, write.after.scope);
        return Ok((!is_granted).then_some(Harm::TakesRequests));
    }
    let is_given_up = to.is_foreign && !plugins.at(Before, from.attachment)?.iter().any(|it| it.is_foreign);
    if is_given_up {
        return Ok(None);
    }
    Ok(lost_on_move(write, plugins, from.attachment, to.attachment)?.map(Harm::Bypasses))
}

fn blame(set: &RoutedSet, harm: Harm, is_undecided: bool) -> Harm {
    let route = set.route.text_member("name").map_or_else(|| set.route.id().to_string(), String::from);
    Harm::ByRoute { route, harm: harm.into(), is_undecided }
}
