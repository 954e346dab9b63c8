//! Finds the open routes that get requests which seem to belong to a protected route, in the later state.

use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::Authentication;
use tidegate_entity::syntax::condition::field::ConditionField;
use uuid::Uuid;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::Analysis;
use crate::effects::review::example::{ExampleRequest, Examples};
use crate::effects::review::finding::{Finding, Loss, RouteTrap};
use crate::effects::review::intent::RouteIntent;
use crate::effects::review::passage::Passage;
use crate::effects::review::wider_sets::WiderSets;
use crate::effects::route_map::RoutedSet;
use crate::effects::transition::Attachment;
use crate::effects::transition::WriteSide::After;

/// Maximum number of examined sets for all paths. The search for the rivals of each visits all the others.
const ROOT_SETS_MAX: usize = 200;
/// The methods that a protected path should not leave to an open route.
const WRITING_METHODS: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];

/// Finds the traps in which `routes` lose a protection: any, or the `plugin` with this id.
pub(super) fn find_as_protected(
    analysis: &Analysis<'_>,
    routes: impl Iterator<Item = Uuid>,
    plugin: Option<Uuid>,
) -> Result<(), Harm> {
    let is_local = |it: &Rc<AttachedPlugin>| {
        (it.attachment != Attachment::default() || it.tests(ConditionField::is_of_route))
            && it.facts.protection.is_some()
    };
    let mut roots = 0;
    let mut wider = WiderSets::new(&analysis.routes);
    for route in routes {
        let Some(attachment) = analysis.write.served(After, route) else { continue };
        if !analysis.plugins.for_everybody(After, attachment).iter().any(is_local) {
            continue;
        }
        for own in analysis.routes.sets(After, [route])? {
            let is_root = own.requests.literal.len() <= 1;
            roots += usize::from(is_root);
            if is_root && roots > ROOT_SETS_MAX {
                continue;
            }
            for wide in wider.of(&own.requests)? {
                judge(analysis, &own, &wide, plugin)?;
            }
        }
    }
    Ok(())
}

/// Finds the traps in which `route` gets the requests of another.
pub(super) fn find_as_open(analysis: &Analysis<'_>, route: Uuid) -> Result<(), Harm> {
    for wide in analysis.routes.sets(After, [route])? {
        for own in analysis.routes.overlapping(After, &wide.requests)? {
            judge(analysis, &own, &wide, None)?;
        }
    }
    Ok(())
}

/// Returns why `wide` can win over `specific`, although it has a shorter or the same path, if both seem to be parts of
/// one app. A route to another server is an app of its own, unless its plain path names a part of the protected one's.
/// A route for `OPTIONS` lets browsers pass on purpose.
pub(super) fn outranking(
    analysis: &Analysis<'_>,
    specific: &RoutedSet,
    wide: &RoutedSet,
) -> Result<Option<RouteTrap>, Harm> {
    let [long, short] = [specific, wide].map(|set| &set.requests);
    if short.methods() == ["OPTIONS"] || analysis.routes.surely_precedes(specific, wide)? {
        return Ok(None);
    }
    let is_shorter = short.is_shorter_than(long);
    let is_tie = short.rank == long.rank;
    let is_duplicate = short.has_same_path(long) && (is_tie || short.covers([long; 2]));
    let places = short.traditional.as_ref().zip(long.traditional.as_ref());
    let is_comparable = places.is_none_or(|(one, other)| one.category() == other.category());
    let trap = match (short.regex_priority, long.regex_priority) {
        _ if !is_shorter && !is_duplicate => return Ok(None),
        _ if short.rank < long.rank => RouteTrap::Shortlisted,
        _ if is_tie && short.traditional.is_some() => RouteTrap::Age,
        _ if is_tie => RouteTrap::Tie,
        (Some(_), None) if is_comparable => RouteTrap::Regex,
        (Some(high), Some(low)) if is_comparable && high > low => RouteTrap::RegexPriority,
        _ if is_shorter => RouteTrap::Fields,
        _ => return Ok(None),
    };
    let is_part = is_shorter && !is_tie && short.is_prefix() && short.literal.len() > 1;
    Ok((is_part || has_same_server(analysis, specific, wide)).then_some(trap))
}

pub(super) fn has_same_server(analysis: &Analysis<'_>, one: &RoutedSet, other: &RoutedSet) -> bool {
    if one.attachment.service == other.attachment.service {
        return one.attachment.service.is_some();
    }
    let write = analysis.write;
    let [one, other] = [one, other].map(|set| {
        let id = set.attachment.service?;
        let service =
            write.after.draft.get(Kind::SERVICES, id).or_else(|| write.before.draft.get(Kind::SERVICES, id))?;
        Some(service.members(&["host", "port"]))
    });
    one.is_some() && one == other
}

fn judge(analysis: &Analysis<'_>, own: &RoutedSet, wide: &RoutedSet, plugin: Option<Uuid>) -> Result<(), Harm> {
    let [route, to] = [own, wide].map(|set| set.route.id());
    if route == to || !wide.requests.overlaps(&own.requests) {
        return Ok(());
    }
    let trap = outranking(analysis, own, wide)?;
    if let Some(trap) = trap {
        report(analysis, trap, [own, wide], plugin)?;
    }
    // A shortlist takes only some requests, or none.
    if trap.is_none_or(|trap| trap == RouteTrap::Shortlisted) && leaves_method(analysis, own, wide) {
        report(analysis, RouteTrap::OtherMethod, [own, wide], plugin)?;
    }
    Ok(())
}

/// Adds the findings of a trap if a protection is lost, and the router confirms an example.
fn report(
    analysis: &Analysis<'_>,
    trap: RouteTrap,
    [own, wide]: [&RoutedSet; 2],
    plugin: Option<Uuid>,
) -> Result<(), Harm> {
    let [route, to] = [own, wide].map(|set| set.route.id());
    let mut gaps = analysis.gaps((After, own.attachment), wide.attachment, PluginAudience::All)?;
    gaps.retain(|gap| gap.is_certain && plugin.is_none_or(|id| id == gap.lost.entity.id()));
    // A limit for only one method is ordinary.
    gaps.retain(|gap| trap != RouteTrap::OtherMethod || !gap.is_of_limit());
    // As for holes, all kinds of login count as one.
    if !gaps.is_empty() && analysis.has_login(wide.attachment, PluginAudience::All)? {
        gaps.retain(|gap| gap.lost.facts.protection_kind() != Some(Authentication));
    }
    if gaps.is_empty()
        || RouteIntent::of(&wide.route).mirrors(&own.route)
        || !analysis.reaches_server(wide.attachment)?
    {
        return Ok(());
    }

    let Some(example) = example_of(&analysis.examples, trap, [own, wide], |_| Ok(true))? else { return Ok(()) };
    let skips_logins = |request: &ExampleRequest| {
        Ok(!Passage::of_request(analysis.write, &analysis.plugins, (After, wide.attachment), request)?.has_login())
    };
    for gap in gaps {
        // The other route may have a login with a condition. An example of a lost login has to skip that one too.
        let example = match (gap.example, gap.lost.is_login()) {
            (Some(example), true) => skips_logins(&example)?.then_some(example),
            (None, true) => example_of(&analysis.examples, trap, [own, wide], skips_logins)?,
            (of_gap, false) => of_gap.or_else(|| Some(example.clone())),
        };
        if example.is_none() {
            continue;
        }
        analysis.add(Finding {
            cause: (Kind::ROUTES, route),
            lost: gap.lost,
            loss: Loss::Rerouted { to, trap: Some(trap), is_exception: false },
            clients: PluginAudience::All,
            routes: vec![route],
            example,
        })?;
    }
    Ok(())
}

/// Whether `wide` is a shorter prefix of the same app, and has a writing method that `own` lacks. That is no hole, because
/// no request with this method is protected.
fn leaves_method(analysis: &Analysis<'_>, own: &RoutedSet, wide: &RoutedSet) -> bool {
    let [long, short] = [own, wide].map(|set| &set.requests);
    short.is_prefix()
        && short.is_shorter_than(long)
        && !lacking_methods(own, wide).is_empty()
        && has_same_server(analysis, own, wide)
}

/// Returns the writing methods that only `wide` has. None count unless `own` is a prefix for `GET`, because it is
/// ordinary to protect only the writes to a path, or a single operation.
fn lacking_methods(own: &RoutedSet, wide: &RoutedSet) -> Vec<&'static str> {
    let lists = |set: &RoutedSet, method: &str| set.requests.methods().iter().any(|it| it == method);
    if !own.requests.is_prefix() || !lists(own, "GET") {
        return Vec::new();
    }
    let has_all = wide.requests.methods().is_empty();
    WRITING_METHODS.into_iter().filter(|&method| !lists(own, method) && (has_all || lists(wide, method))).collect()
}

/// Returns a request that falls into the trap, and that `accepts` accepts.
fn example_of(
    examples: &Examples<'_>,
    trap: RouteTrap,
    [own, wide]: [&RoutedSet; 2],
    accepts: impl Fn(&ExampleRequest) -> Result<bool, Harm>,
) -> Result<Option<ExampleRequest>, Harm> {
    let [route, to] = [own, wide].map(|set| set.route.id());
    let is_taken =
        |it: &ExampleRequest| Ok(examples.matches(route, it)? && examples.gets(After, to, it)? && accepts(it)?);
    let is_contested = |it: &ExampleRequest| Ok(examples.matches(to, it)? && examples.gets(After, route, it)?);
    match trap {
        RouteTrap::Fields
        | RouteTrap::Regex
        | RouteTrap::RegexPriority
        | RouteTrap::Tie
        | RouteTrap::Age
        | RouteTrap::Expression
        | RouteTrap::Shortlisted => examples.find([own, wide], is_taken),
        RouteTrap::OtherMethod => {
            let Some(base) = examples.find([own, wide], is_contested)? else { return Ok(None) };
            for request in lacking_methods(own, wide).into_iter().map(|method| base.with_method(method)) {
                if !examples.matches(route, &request)? && examples.gets(After, to, &request)? && accepts(&request)? {
                    return Ok(Some(request));
                }
            }
            Ok(None)
        }
    }
}
