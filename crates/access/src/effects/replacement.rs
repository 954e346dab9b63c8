//! Finds a foreign plugin that requests would no longer meet, because it is absent or a more specific one replaces it,
//! and one whose effect an instance with another label could undo.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::PluginCategory;
use uuid::Uuid;

use crate::effects::attached::PluginAudience::{All, Consumer, Group};
use crate::effects::attached::{AttachedPlugin, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, ScopedWrite, linked};
use crate::effects::{exemptions, tightening};

/// Checks the written plugins. `routing` checks requests that change their route or service.
pub(super) fn check(write: &ScopedWrite<'_>, plugins: &PluginIndex<'_>) -> Result<(), Harm> {
    for attachment in write.written_attachments() {
        if let Some((_, harm)) = newly_replaced(write, plugins, &write.precedents(attachment), attachment)? {
            return Err(harm);
        }
    }
    Ok(())
}

/// Returns the name of a foreign plugin that a request loses if it goes to `to` instead of `from`.
pub(super) fn lost_on_move(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    from: Attachment,
    to: Attachment,
) -> Result<Option<String>, Harm> {
    if let Some(name) = exemptions::turned(write, plugins, &[from], to)? {
        return Ok(Some(name));
    }
    match plugins.at(Before, from)?.iter().find(|it| it.is_foreign && !it.attachment.includes(to)) {
        Some(absent) => Ok(Some(absent.name.clone())),
        None => Ok(newly_replaced(write, plugins, &[from], to)?.map(|(name, _)| name)),
    }
}

/// Returns the name of a foreign plugin that a weaker one replaces at `attachment` for more consumers than at any
/// precedent, and the harm.
fn newly_replaced(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    precedents: &[Attachment],
    attachment: Attachment,
) -> Result<Option<(String, Harm)>, Harm> {
    let current = plugins.at(After, attachment)?;
    let foreign = Vec::from_iter(current.iter().filter(|it| it.is_foreign));
    let earlier: Vec<_> = precedents.iter().map(|it| plugins.at(Before, *it)).collect::<Result<_, _>>()?;
    // An unchanged plugin that the requests have met before replaces nothing new.
    let unchanged = BTreeSet::from_iter(earlier.iter().flatten().map(|it| Arc::as_ptr(&it.entity)));
    let is_new = |plugin: &&Rc<AttachedPlugin>| {
        let is_everywhere = precedents.iter().all(|it| plugin.attachment.includes(*it));
        !(unchanged.contains(&Arc::as_ptr(&plugin.entity)) && (is_everywhere || precedents.contains(&attachment)))
    };

    for winner in current.iter().filter(is_new) {
        let unattached = plugins.unattached_below(winner);
        write.spend(foreign.len() + unattached.len())?;
        for loser in unattached.iter().chain(foreign.iter().copied()).filter(|it| replaces(write, winner, it)) {
            write.spend(unchanged.len())?;
            let mut met = precedents.iter().zip(&earlier).filter(|(it, _)| loser.attachment.includes(**it)).peekable();
            let has_applied = met.peek().is_some();
            let forerunners = met.flat_map(|(_, all)| all).filter(|it| replaced_as_much(write, it, winner, loser));
            let forerunners = Vec::from_iter(forerunners.map(Rc::as_ref));
            if has_applied && let Some(harm) = tightening::objection(write, plugins, &forerunners, winner, loser)? {
                return Ok(Some((loser.name.clone(), harm)));
            }
        }
    }

    for own in current.iter().filter(is_new).filter(|it| !it.is_foreign) {
        let places = [PluginPlace::Global, PluginPlace::Group, PluginPlace::Consumer];
        let mut others = places.map(|place| plugins.with_other_labels(Before, place, &own.name)).concat();
        write.spend(foreign.len() + others.len())?;
        others.retain(|it| it.is_foreign && it.attachment == Attachment::default());
        let all = others.iter().chain(foreign.iter().copied());
        for other in all.filter(|it| overrides(own, it)) {
            let mut met = precedents.iter().zip(&earlier).filter(|(it, _)| other.attachment.includes(**it)).peekable();
            let is_as_before = |it: &Rc<AttachedPlugin>| {
                let is_as_wide = it.audience == All || it.audience == own.audience;
                !it.is_foreign && it.name == own.name && is_as_wide && overrides(it, other)
            };
            if met.peek().is_some() && !met.flat_map(|(_, all)| all).any(is_as_before) {
                let harm = Harm::Overrides { own: own.name.clone(), foreign: other.name.clone() };
                return Ok(Some((other.name.clone(), harm)));
            }
        }
    }
    Ok(None)
}

/// Whether `own` could undo the work of an instance of the same plugin with another label, in either order. It cannot if
/// it only refuses, counts or reports more.
fn overrides(own: &AttachedPlugin, other: &AttachedPlugin) -> bool {
    if own.name == other.name || !own.is_same_plugin(other) {
        return false;
    }
    let facts = own.facts;
    let edits = facts.protection.is_none() && matches!(facts.category, PluginCategory::Messages | PluginCategory::Ai);
    let answers = own.fixed_status().is_some_and(|status| status < 400);
    let has_price = ["cost_header", "count_statuses"].iter().any(|field| !own.config()[field].is_null());
    let changes_groups_header = ["hide_groups_header", "include_consumer_groups", "always_use_authenticated_groups"]
        .iter()
        .any(|field| own.config()[field] == true && other.config()[field] != true);
    edits || answers || changes_groups_header || (has_price && own.is_quota() && !own.layer().is_shadow)
}

/// Whether `winner` can run in place of `loser` on a route to which both apply.
fn replaces(write: &ScopedWrite<'_>, winner: &AttachedPlugin, loser: &AttachedPlugin) -> bool {
    let have_common_consumer = || match (winner.audience, loser.audience) {
        (Consumer(one), Consumer(other)) => one == other,
        (Consumer(consumer), Group(group)) => is_member(write, consumer, group),
        // A consumer can join a group later, or claim it in a token.
        (All | Group(_), _) | (_, All) => true,
    };
    winner.entity.id() != loser.entity.id()
        && winner.rank() >= loser.rank()
        && winner.traffic.into_iter().zip(loser.traffic).any(|(one, other)| one && other)
        && winner.competes_with(loser)
        && have_common_consumer()
}

/// Whether `earlier` replaced `loser` for all requests for which `winner` does.
fn replaced_as_much(
    write: &ScopedWrite<'_>,
    earlier: &AttachedPlugin,
    winner: &AttachedPlugin,
    loser: &AttachedPlugin,
) -> bool {
    (earlier.audience == All || earlier.audience == winner.audience)
        && (earlier.rank() > loser.rank() || earlier.rank() == winner.rank())
        && earlier.traffic.into_iter().zip(winner.traffic).all(|(then, now)| then || !now)
        && replaces(write, earlier, loser)
}

fn is_member(write: &ScopedWrite<'_>, consumer: Uuid, group: Uuid) -> bool {
    let memberships = write.after.draft.children(Kind::CONSUMER_GROUP_CONSUMERS, "consumer", consumer);
    memberships.iter().any(|it| linked(&it.indexed_members(), "consumer_group") == Some(group))
}
