//! Warns of the exemptions that do not work as their author probably expects, in one state of the configuration:
//!
//! - A client can switch a protection off with a header or a query argument.
//! - A condition fails for all requests of a route, or for some of its paths.
//! - An instance is disabled or becomes a shadow, and a wider one runs in its place.

use std::rc::Rc;
use std::sync::Arc;

use tidegate_entity::kind::plugin_facts::config_view::shown;
use tidegate_entity::kinds::streams::has_stream_protocol;
use tidegate_entity::syntax::condition::field::{ConditionField, EntityMember};
use tidegate_entity::syntax::condition::source::Undecided;
use tidegate_entity::syntax::condition::value::ConditionValue;
use tidegate_entity::{Entity, Kind};

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::exemptions::{names, parameter};
use crate::effects::harm::Harm;
use crate::effects::labels::{self, Labels};
use crate::effects::review::analysis::{Analysis, ROUTES_MAX, ROUTES_TRIED_MAX, can_occur};
use crate::effects::review::example::ExampleRequest;
use crate::effects::review::instances::PLACE;
use crate::effects::review::variants::Variants;
use crate::effects::review::wording::{label, place, route_list};
use crate::effects::transition::WriteSide::After;
use crate::effects::transition::{Attachment, STEP_COST, changes};

pub(super) fn find_all(analysis: &Analysis<'_>) -> Result<(), Harm> {
    analysis.write.after.draft.visible(Kind::PLUGINS).try_for_each(|plugin| examine(analysis, plugin))
}

/// Finds the traps of the written plugins, routes and services.
pub(super) fn find_new(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        if let Some(plugin) = &edit.after
            && (changes(edit, &PLACE) || changes(edit, &["enabled", "condition"]))
        {
            examine(analysis, plugin)?;
        }
        if let [Some(old), Some(new)] = [&edit.before, &edit.after].map(|it| analysis.plugins.read(it.as_ref()?))
            && new.layer().is_shadow
            && !old.layer().is_shadow
        {
            find_returning(analysis, &old)?;
        }
    }

    if analysis.plugins.conditional().is_empty() {
        return Ok(());
    }
    let places = Vec::from_iter(labels::relabelled_places(analysis.write).into_iter().map(|(_, place)| place));
    for plugin in analysis.plugins.conditional() {
        find_failure(analysis, plugin, &places, &[])?;
    }
    Ok(())
}

fn examine(analysis: &Analysis<'_>, entity: &Arc<Entity>) -> Result<(), Harm> {
    let Some(plugin) = analysis.plugins.read(entity) else {
        return find_wider(analysis, &AttachedPlugin::as_if_enabled(entity, false));
    };
    let Some(condition) = &plugin.condition else { return Ok(()) };
    let mut places = Vec::from_iter(analysis.write.routes_within(plugin.attachment));

    // The check of the plugin itself warns of the fields that are often absent.
    let warnings = condition.warnings().concat();
    let mut warned_fields = Vec::from_iter(condition.fields().iter().map(ConditionField::to_string));
    warned_fields.retain(|field| warnings.contains(field));
    find_failure(analysis, &plugin, &places, &warned_fields)?;

    if plugin.facts.protection.is_none() || !plugin.tests(|field| parameter(field).is_some()) {
        return Ok(());
    }
    if places.is_empty() {
        places.push(plugin.attachment);
    }
    for route in places {
        if let Some(fields) = switches(analysis, &plugin, route)? {
            return analysis.remark(format!(
                "a client can switch off the protection of {} ({}), because its condition reads {fields}, which \
                 clients choose: test the route, the consumer or the client IP instead",
                shown(&plugin.name),
                place(analysis.write, &plugin)
            ));
        }
    }
    Ok(())
}

/// Returns the names of the fields with which a client of a route can choose to skip a protection.
fn switches(analysis: &Analysis<'_>, plugin: &AttachedPlugin, route: Attachment) -> Result<Option<String>, Harm> {
    let running = analysis.plugins.running(After, route, plugin.audience)?;
    let is_shadow = !plugin.facts.controls_access() && plugin.facts.loophole(plugin.config()).is_some();
    if !is_evaluated(plugin, &running) || is_shadow || !analysis.keeps_out(After, plugin, route) {
        return Ok(None);
    }
    let labels = analysis.labels_of(After, route, plugin.audience)?;
    let earlier = running
        .iter()
        .filter(|it| it.may_precede(plugin) && (it.facts.controls_access() || it.runs(&labels) == Ok(true)));
    let trusted = Vec::from_iter(earlier.flat_map(|it| [it.identity_headers(), it.removed_headers()].concat()));
    let is_chosen = |field: &ConditionField| match field {
        ConditionField::Header(name) | ConditionField::HeaderList(name) => !trusted.iter().any(|it| names(it, name)),
        _ => parameter(field).is_some(),
    };

    // A header may choose between logins, if each request meets one of them.
    let is_alternative =
        |it: &&AttachedPlugin| plugin.is_login() && it.is_login() && it.tests(|field| parameter(field).is_some());
    let guards = Vec::from_iter(running.iter().map(Rc::as_ref).filter(is_alternative).chain([plugin]));
    let is_skipped = |request: &ExampleRequest| guards.iter().all(|it| request.meets(it, &labels) == Ok(false));

    let entity = route.route.and_then(|id| analysis.write.after.draft.get(Kind::ROUTES, id));
    let variants = Variants::new(entity.as_deref(), &guards);
    for plain in variants.requests(&|field| parameter(field).is_none()) {
        // A fixed response to requests with some header is a filter. To leave the header out is what it asks for.
        if plugin.fixed_status().is_some() && is_skipped(&plain) {
            continue;
        }
        let choices = variants.vary(vec![plain], &is_chosen);
        analysis.write.spend(STEP_COST * choices.len())?;
        if choices.iter().any(is_skipped) && choices.iter().any(|it| it.meets(plugin, &labels) == Ok(true)) {
            let fields = plugin.tested_fields().iter().filter(|field| is_chosen(field));
            return Ok(Some(Vec::from_iter(fields.map(ConditionField::to_string)).join(" and ")));
        }
    }
    Ok(None)
}

/// Warns if a condition fails for all requests at some of the `places`, unless one of the `warned_fields` is the cause.
fn find_failure(
    analysis: &Analysis<'_>,
    plugin: &AttachedPlugin,
    places: &[Attachment],
    warned_fields: &[String],
) -> Result<(), Harm> {
    if plugin.tested_fields() == [ConditionField::Path] {
        return find_failing_path(analysis, plugin, places);
    }
    if !plugin.tests(|field| field.is_of_route() || field.is_of_login()) && !plugin.tested_fields().is_empty() {
        return Ok(());
    }
    let mut routes = Vec::new();
    let mut first_reason = None;
    for route in places.iter().filter(|it| it.route.is_some() && plugin.attachment.includes(**it)) {
        if let Err(Undecided::Failed(reason)) = plugin.runs(&analysis.labels_of(After, *route, plugin.audience)?)
            && !warned_fields.iter().any(|field| reason.contains(field))
            && is_evaluated(plugin, &analysis.plugins.running(After, *route, plugin.audience)?)
            && !(plugin.tests(ConditionField::is_of_login) && is_exempt(analysis, *route)?)
        {
            routes.extend(route.route.filter(|id| !routes.contains(id)));
            first_reason.get_or_insert(reason);
        }
        if routes.len() == ROUTES_MAX {
            break;
        }
    }

    let Some(reason) = first_reason else { return Ok(()) };
    let fix = if plugin.is_foreign {
        "ask an operator".to_owned()
    } else {
        format!("{reason}: test the field with != null before you use it")
    };
    analysis.remark(format!(
        "the condition of {} ({}) fails with status 500 for all its requests to {}: {fix}",
        shown(&plugin.name),
        place(analysis.write, plugin),
        route_list(analysis.write, &routes)
    ))
}

/// Whether conditions skip all logins of a route. `exempt_requests` then names the conditions that need a consumer.
fn is_exempt(analysis: &Analysis<'_>, route: Attachment) -> Result<bool, Harm> {
    let has_login = |plugins: Vec<Rc<AttachedPlugin>>| plugins.iter().any(|it| it.is_login());
    Ok(has_login(analysis.plugins.selected(After, route, PluginAudience::All)?)
        && !has_login(analysis.plugins.running(After, route, PluginAudience::All)?))
}

/// Warns if a condition that reads only the path fails for a request, as `http.path_segments[0]` does for `/`.
fn find_failing_path(analysis: &Analysis<'_>, plugin: &AttachedPlugin, places: &[Attachment]) -> Result<(), Harm> {
    let labels = Labels::default();
    let fails = |request: &ExampleRequest| matches!(request.meets(plugin, &labels), Err(Undecided::Failed(_)));
    if plugin.is_foreign || !Variants::new(None, &[plugin]).requests(&|_| true).iter().any(fails) {
        return Ok(());
    }

    let own = places.iter().filter(|it| it.route.is_some_and(|id| !analysis.write.is_foreign(Kind::ROUTES, id)));
    for route in own.filter(|it| plugin.attachment.includes(**it)).take(ROUTES_TRIED_MAX) {
        if is_evaluated(plugin, &analysis.plugins.running(After, *route, plugin.audience)?)
            && let Some(request) = analysis.find_request((After, *route), *route, &[plugin], &fails)?
        {
            return analysis.remark(format!(
                "the condition of {} ({}) fails with status 500 for some paths (example: {request}): test http.path, or \
                 write default(CONDITION, true)",
                shown(&plugin.name),
                place(analysis.write, plugin)
            ));
        }
    }
    Ok(())
}

/// Warns if a stricter instance runs in place of one that has become a shadow. `enforcing` is its earlier state.
fn find_returning(analysis: &Analysis<'_>, enforcing: &AttachedPlugin) -> Result<(), Harm> {
    let Some(wider) = next_wider(analysis, enforcing)?.filter(|it| enforcing.weakening_of(it).is_some()) else {
        return Ok(());
    };
    analysis.remark(format!(
        "as a shadow, this {} no longer replaces {}, which is stricter and now applies in its place: keep this instance \
         as it was, and add the shadow with a label",
        shown(&enforcing.name),
        place(analysis.write, &wider)
    ))
}

/// Returns an instance that runs in place of an absent one.
fn next_wider(analysis: &Analysis<'_>, absent: &AttachedPlugin) -> Result<Option<Rc<AttachedPlugin>>, Harm> {
    let Some(at) = analysis.write.intersection(absent.attachment, absent.attachment) else { return Ok(None) };
    let mut others = analysis.plugins.running(After, at, absent.audience)?;
    let is_wider = |it: &Rc<AttachedPlugin>| it.competes_with(absent) && it.rank() < absent.rank();
    if absent.audience != PluginAudience::All && !others.iter().any(is_wider) {
        others = analysis.plugins.rivals(absent)?;
    }
    Ok(others.into_iter().find(is_wider))
}

/// Warns if a wider instance runs in place of a disabled one.
fn find_wider(analysis: &Analysis<'_>, disabled: &AttachedPlugin) -> Result<(), Harm> {
    let write = analysis.write;
    let (kind, id) = match (disabled.audience, disabled.attachment) {
        (PluginAudience::Consumer(id), _) => (Kind::CONSUMERS, id),
        (PluginAudience::Group(id), _) => (Kind::CONSUMER_GROUPS, id),
        (PluginAudience::All, Attachment { route: Some(id), .. }) => (Kind::ROUTES, id),
        (PluginAudience::All, Attachment { service: Some(id), .. }) => (Kind::SERVICES, id),
        (PluginAudience::All, Attachment { .. }) => return Ok(()),
    };
    let Some(owner) = write.after.draft.get(kind, id) else { return Ok(()) };
    let Some(wider) = &next_wider(analysis, disabled)? else { return Ok(()) };

    let field = if kind == Kind::ROUTES { ConditionField::Route } else { ConditionField::Service };
    let member =
        if EntityMember::Name.of(Some(&owner)) == ConditionValue::Null { EntityMember::Id } else { EntityMember::Name };
    let test = format!("{} != {}", field(member), member.of(Some(&owner)));
    let fix = if wider.is_foreign {
        "ask an operator".to_owned()
    } else if disabled.audience != PluginAudience::All {
        // A client can meet another wider instance on each route, and this one replaces them all.
        format!("enable the plugin {} and set its condition to the text: false", disabled.entity.id())
    } else if has_stream_protocol(&owner.members(&["protocols"])) {
        "move that instance to the other routes".to_owned()
    } else {
        let condition = wider.condition.as_ref().map_or_else(|| test.clone(), |it| it.text_with(&test));
        format!("set the condition of the plugin {} to: {condition}", wider.entity.id())
    };
    analysis.remark(format!(
        "the disabled {} does not exempt {}, because {} runs in its place: for an exemption, {fix}",
        shown(&disabled.name),
        label(write, kind, id),
        place(write, wider)
    ))
}

/// Whether requests that meet the `running` plugins evaluate the condition of `plugin`.
fn is_evaluated(plugin: &AttachedPlugin, running: &[Rc<AttachedPlugin>]) -> bool {
    can_occur(plugin.audience, running)
        && running.iter().any(|it| it.entity.id() == plugin.entity.id() && it.condition.is_some())
}
