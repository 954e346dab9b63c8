//! Finds the requests that lose a protection because of a written plugin.

use std::collections::BTreeSet;
use std::rc::Rc;

use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::EntityEdit;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;

use crate::effects::attached::{AttachedPlugin, PluginAudience};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Gap, Purpose};
use crate::effects::review::finding::{Finding, Loss};
use crate::effects::transition::WriteSide::{After, Before};
use crate::effects::transition::{Attachment, changes};

/// The fields of a plugin that determine for which requests it runs, besides `enabled`.
pub(super) const PLACE: [&str; 6] = ["name", "route", "service", "consumer", "consumer_group", "protocols"];

/// Whether an edit may make a plugin apply where it did not.
pub(super) fn begins(edit: &EntityEdit) -> bool {
    changes(edit, &PLACE) || changes(edit, &["enabled"])
}

pub(super) fn find(analysis: &Analysis<'_>) -> Result<(), Harm> {
    for edit in analysis.write.edits(Kind::PLUGINS) {
        let controls_access = |plugin: &Rc<AttachedPlugin>| {
            plugin.facts.protection_kind().is_some_and(|kind| kind != ProtectionKind::Limit)
        };
        let [old, new] =
            [&edit.before, &edit.after].map(|it| analysis.plugins.read(it.as_ref()?).filter(controls_access));

        let mut places = BTreeSet::new();
        match (&old, &new) {
            (Some(old), Some(new)) if !changes(edit, &PLACE) && new.competes_with(old) => {
                if new.weakening_of(old).is_some() || !new.always_covers(old) {
                    places.insert((old.attachment, old.audience));
                }
            }
            _ => {
                places.extend(old.iter().map(|old| (old.attachment, old.audience)));
                if let Some(new) = &new {
                    places.extend(replaced_places(analysis, edit, new)?);
                }
            }
        }
        for (place, clients) in places {
            compare(analysis, edit, place, clients)?;
        }
    }
    Ok(())
}

/// Returns where and for whom a plugin that begins to apply may run in place of a stricter one.
fn replaced_places(
    analysis: &Analysis<'_>,
    edit: &EntityEdit,
    plugin: &Rc<AttachedPlugin>,
) -> Result<Vec<(Attachment, PluginAudience)>, Harm> {
    let mut rivals = analysis.plugins.rivals(plugin)?;
    let (links, ..) = plugin.rank();
    if links > 1 || plugin.audience != PluginAudience::All {
        rivals.extend(analysis.plugins.named(After, PluginPlace::Group, &plugin.name).iter().cloned());
    }
    match plugin.audience {
        PluginAudience::Consumer(id) => rivals.extend(analysis.plugins.of_owner(After, "consumer", Some(id)).to_vec()),
        _ if links > 1 => rivals.extend(analysis.plugins.named(After, PluginPlace::Consumer, &plugin.name).to_vec()),
        _ => {}
    }
    analysis.write.spend(rivals.len())?;

    let mut places = Vec::new();
    for rival in rivals.iter().filter(|it| it.rank() <= plugin.rank() && it.competes_with(plugin)) {
        let Some(place) = analysis.write.intersection(plugin.attachment, rival.attachment) else { continue };
        let loss = match plugin.weakening_of(rival) {
            Some(weakening) => Loss::Replaced { by: Rc::clone(plugin), weakening },
            None if plugin.always_covers(rival) => continue,
            None => Loss::Skipped(Rc::clone(plugin)),
        };
        match (plugin.audience, rival.audience) {
            // Whether two groups have a common member is not searched, so only a rollout assumes it.
            (PluginAudience::Group(one), PluginAudience::Group(other)) if one != other => {
                if analysis.purpose == Purpose::Rollout {
                    analysis.add_where_running((edit.kind, edit.id), rival, &loss, plugin.audience, |_| true)?;
                }
            }
            (one, other) => places.push((place, one.max(other))),
        }
    }
    Ok(places)
}

/// Adds the gaps that an edit causes on the routes within `place`.
fn compare(analysis: &Analysis<'_>, edit: &EntityEdit, place: Attachment, clients: PluginAudience) -> Result<(), Harm> {
    let write = analysis.write;
    if matches!(clients, PluginAudience::Consumer(id) if write.after.draft.get(Kind::CONSUMERS, id).is_none()) {
        return Ok(());
    }

    for route in write.routes_within(place) {
        let earlier = match route.route.and_then(|id| write.served(Before, id)) {
            Some(earlier) => earlier,
            // A new route has had no requests, but it can be another way to a protected service.
            None if analysis.purpose == Purpose::Rollout => Attachment { route: None, ..route },
            None => continue,
        };
        for gap in analysis.gaps((Before, earlier), route, clients)?.into_iter().filter(|gap| analysis.counts(gap)) {
            let Some(loss) = loss_by(edit, &gap) else { continue };
            if analysis.is_meant_open(route, &gap.lost) {
                continue;
            }
            let cause = (edit.kind, edit.id);
            let routes = Vec::from_iter(route.route);
            if !analysis.add(Finding { cause, lost: gap.lost, loss, clients, routes, example: gap.example })? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// `None` if the gap has another cause than the edit.
fn loss_by(edit: &EntityEdit, gap: &Gap) -> Option<Loss> {
    if let Some(skipped) = &gap.skipped
        && skipped.entity.id() == edit.id
    {
        return Some(Loss::Skipped(Rc::clone(skipped)));
    }
    let is_lost = gap.lost.entity.id() == edit.id;
    Some(match gap.successor.clone().filter(|(next, _)| next.entity.id() == edit.id) {
        Some((_, weakening)) if is_lost => Loss::Weakened(weakening),
        Some((by, weakening)) => Loss::Replaced { by, weakening },
        None if !is_lost => return None,
        None if edit.after.is_none() => Loss::Deleted,
        None if changes(edit, &["enabled"]) => Loss::Disabled,
        None => Loss::Moved(PLACE.into_iter().find(|field| changes(edit, &[*field]))?),
    })
}
