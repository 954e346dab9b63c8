//! Decides whether a team's plugin may run in place of a foreign one, because it is at least as strict.
//!
//! A limit has counters of its own, so many strict ones could admit more than the one that they replace. Each therefore
//! takes a share of the foreign limit, and a team's shares may not exceed the whole.
//!
//! Such a plugin has `TAG`. One without it is an exception that an operator has made, and the team may change it freely.

use serde_json::Value;
use tidegate_entity::Entity;
use tidegate_entity::catalog::search::PluginPlace::{Attached, Consumer, Group};
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind::{Limit, Restriction};

use crate::area::strings;
use crate::effects::attached::{AttachedPlugin, PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::transition::WriteSide::After;
use crate::effects::transition::{STEP_COST, ScopedWrite};

/// The tag of a team's plugin that may replace a foreign one only because it is at least as strict.
pub(crate) const TAG: &str = "only-stricter";
/// The members of configs whose numbers say how much a limit admits.
const AMOUNTS: [&str; 8] = ["limit", "open", "second", "minute", "hour", "day", "month", "year"];
/// The number of units into which a limit is divided. Many small numbers divide it, so that usual shares are exact.
const WHOLE: u64 = 720_720;

/// Returns why `winner` may not replace the foreign `loser`. The `forerunners` replaced it for the same requests before.
pub(super) fn objection(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    forerunners: &[&AttachedPlugin],
    winner: &AttachedPlugin,
    loser: &AttachedPlugin,
) -> Result<Option<Harm>, Harm> {
    if forerunners.iter().any(|earlier| earlier.is_foreign || !has_tag(&earlier.entity)) {
        return Ok(None);
    }

    // The operator may have tightened the foreign plugin since. The team's plugin may then stay as weak as it is.
    let is_as_before = |earlier: &&AttachedPlugin| {
        (earlier.entity.id(), earlier.attachment) == (winner.entity.id(), winner.attachment)
            && winner.weakening_of(earlier).is_none()
            && winner.always_covers(earlier)
    };
    if !forerunners.iter().any(is_as_before) {
        if let Some(harm) = weakness(winner, loser) {
            return Ok(Some(harm));
        }
        if loser.facts.counting.is_some() && !winner.is_foreign && taken_units(write, plugins, winner, loser)? > WHOLE {
            return Ok(Some(Harm::AddsUp(loser.name.clone())));
        }
    }
    Ok((!winner.is_foreign && !has_tag(&winner.entity)).then(|| Harm::LacksTag { name: loser.name.clone(), tag: TAG }))
}

pub(crate) fn has_tag(plugin: &Entity) -> bool {
    strings(&plugin.members(&["tags"]), "tags").any(|tag| tag == TAG)
}

/// An authentication also decides what the service learns about a client. A fixed response and a shadow have other
/// purposes than to be strict. So no instance is a tightening of these.
fn weakness(plugin: &AttachedPlugin, foreign: &AttachedPlugin) -> Option<Harm> {
    let name = foreign.name.clone();
    let is_comparable = match foreign.facts.protection_kind() {
        Some(Limit) => foreign.facts.loophole(foreign.config()).is_none(),
        Some(Restriction) => foreign.fixed_status().is_none(),
        _ => false,
    };
    if !is_comparable {
        return Some(Harm::Replaces(name));
    }
    if !plugin.always_covers(foreign) {
        return Some(Harm::SkipsMore(name));
    }
    plugin.weakening_of(foreign).map(|weakening| Harm::Weakens { name, field: weakening.field })
}

/// Returns the sum of the shares of the team's tightenings of `loser` that a client of `winner` can meet.
fn taken_units(
    write: &ScopedWrite<'_>,
    plugins: &PluginIndex<'_>,
    winner: &AttachedPlugin,
    loser: &AttachedPlugin,
) -> Result<u64, Harm> {
    let is_for_other_consumer = |plugin: &AttachedPlugin| match (plugin.audience, winner.audience) {
        (PluginAudience::Consumer(one), PluginAudience::Consumer(other)) => one != other,
        _ => false,
    };
    let mut units = 0;
    for plugin in
        [Attached, Group, Consumer].iter().flat_map(|place| plugins.named(After, *place, &loser.name).to_vec())
    {
        if !plugin.is_foreign
            && (has_tag(&plugin.entity) || plugin.entity.id() == winner.entity.id())
            && !is_for_other_consumer(&plugin)
            && plugin.rank() >= loser.rank()
            && write.intersection(plugin.attachment, loser.attachment).is_some()
            && plugin.competes_with(loser)
            && plugin.weakening_of(loser).is_none()
        {
            write.spend(20 * STEP_COST)?;
            units += WHOLE.div_ceil(fitting_copies(&plugin, loser));
        }
    }
    Ok(units)
}

/// Returns how many copies of a limit together admit no more than `wider`, but at least 1.
fn fitting_copies(limit: &AttachedPlugin, wider: &AttachedPlugin) -> u64 {
    let fits = |copies: u64| {
        let mut config = limit.config().clone();
        multiply(&mut config, false, copies);
        config != *limit.config() && wider.facts.weakening(wider.config(), &config).is_none()
    };
    let mut fitting = 1;
    let mut too_many = WHOLE + 1;
    while too_many - fitting > 1 {
        let middle = fitting.midpoint(too_many);
        if fits(middle) { fitting = middle } else { too_many = middle }
    }
    fitting
}

/// Multiplies the `AMOUNTS` in a part of a config.
fn multiply(value: &mut Value, is_amount: bool, factor: u64) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                multiply(member, AMOUNTS.contains(&name.as_str()), factor);
            }
        }
        Value::Array(elements) => elements.iter_mut().for_each(|element| multiply(element, is_amount, factor)),
        Value::Number(number) if is_amount => {
            *value = match number.as_u64() {
                Some(whole) => whole.saturating_mul(factor).into(),
                None => number.as_f64().map(|amount| amount * factor as f64).into(),
            };
        }
        _ => {}
    }
}
