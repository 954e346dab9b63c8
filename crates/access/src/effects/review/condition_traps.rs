//! Warns of the exemptions that do not work as their author probably expects, in one state of the configuration:
//!
//! - A client can switch a protection off with a header or a query argument.
//! - A condition fails for all requests of a route.
//! - An instance is disabled, and a wider one runs in its place.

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
use crate::effects::labels;
use crate::effects::review::analysis::{Analysis, ROUTES_MAX, WARNINGS_MAX, can_occur};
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
            return add(
                analysis,
                format!(
                    "a client can switch off the protection of {} ({}), because its condition reads {fields}, which \
                 clients choose: test the route, the consumer or the client IP instead",
                    shown(&plugin.name),
                    place(analysis.write, &plugin)
                ),
            );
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
    if !plugin.tests(|field| field.is_of_route() || field.is_of_login()) && !plugin.tested_fields().is_empty() {
        return Ok(());
    }
    let mut routes = Vec::new();
    let mut first_reason = None;
    for route in places.iter().filter(|it| it.route.is_some() && plugin.attachment.includes(**it)) {
        if let Err(Undecided::Failed(reason)) = plugin.runs(&analysis.labels_of(After, *route, plugin.audience)?)
            && !warned_fields.iter().any(|field| reason.contains(field))
            && is_evaluated(plugin, &analysis.plugins.running(After, *route, plugin.audience)?)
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
    add(
        analysis,
        format!(
            "the condition of {} ({}) fails with status 500 for all its requests to {}: {fix}",
            shown(&plugin.name),
            place(analysis.write, plugin),
            route_list(analysis.write, &routes)
        ),
    )
}

/// Warns if a wider instance runs for the route or the service of a disabled one.
fn find_wider(analysis: &Analysis<'_>, disabled: &AttachedPlugin) -> Result<(), Harm> {
    let write = analysis.write;
    let (kind, id, field): (_, _, fn(EntityMember) -> ConditionField) = match disabled.attachment {
        _ if disabled.audience != PluginAudience::All => return Ok(()),
        Attachment { route: Some(id), .. } => (Kind::ROUTES, id, ConditionField::Route),
        Attachment { service: Some(id), .. } => (Kind::SERVICES, id, ConditionField::Service),
        Attachment { .. } => return Ok(()),
    };
    let Some(owner) = write.after.draft.get(kind, id) else { return Ok(()) };
    let Some(at) = write.intersection(disabled.attachment, disabled.attachment) else { return Ok(()) };
    let running = analysis.plugins.running(After, at, PluginAudience::All)?;
    let Some(wider) = running.iter().find(|it| it.competes_with(disabled) && it.rank() < disabled.rank()) else {
        return Ok(());
    };

    let member =
        if EntityMember::Name.of(Some(&owner)) == ConditionValue::Null { EntityMember::Id } else { EntityMember::Name };
    let test = format!("{} != {}", field(member), member.of(Some(&owner)));
    let fix = if wider.is_foreign {
        "ask an operator".to_owned()
    } else if has_stream_protocol(&owner.members(&["protocols"])) {
        "move that instance to the other routes".to_owned()
    } else {
        let condition = wider.condition.as_ref().map_or_else(|| test.clone(), |it| it.text_with(&test));
        format!("set the condition of the plugin {} to: {condition}", wider.entity.id())
    };
    add(
        analysis,
        format!(
            "the disabled {} does not exempt {}, because {} runs in its place: for an exemption, {fix}",
            shown(&disabled.name),
            label(write, kind, id),
            place(write, wider)
        ),
    )
}

/// Whether requests that meet the `running` plugins evaluate the condition of `plugin`.
fn is_evaluated(plugin: &AttachedPlugin, running: &[Rc<AttachedPlugin>]) -> bool {
    can_occur(plugin.audience, running)
        && running.iter().any(|it| it.entity.id() == plugin.entity.id() && it.condition.is_some())
}

fn add(analysis: &Analysis<'_>, remark: String) -> Result<(), Harm> {
    let mut remarks = analysis.remarks.borrow_mut();
    if remarks.len() == WARNINGS_MAX {
        return Err(Harm::TooLarge);
    }
    if !remarks.contains(&remark) {
        remarks.push(remark);
    }
    Ok(())
}
