//! The review of a change: which requests lose a protection, and how.
//!
//! One `analysis` compares the plugins that requests meet before and after the change. Seven searches feed it:
//!
//! - `moves`: requests go to another route or service.
//! - `instances`: a plugin is deleted, disabled, moved, weakened or replaced.
//! - `consumers`: an anonymous consumer appears, or the groups of a consumer change.
//! - `skips`: a name, a tag or a group makes the condition of a plugin false.
//! - `traps`: a protection never applies where its author expects it. This and the next two need no earlier state.
//! - `replacements`: an instance takes the place of another for requests that it does not handle itself.
//! - `holes`: a request arrives at a server like one that a protection would have checked.
//!
//! `condition_traps`, `exceptions` and `exempt_requests` add warnings about exemptions that do not work as their author expects.
//!
//! A warning must be true, so it reports only a certain loss. A `rollout` waits for every possible one.

mod analysis;
mod condition_traps;
mod consumers;
mod example;
mod exceptions;
mod exempt_requests;
pub mod files;
mod finding;
mod holes;
mod instances;
mod intent;
mod label_advice;
mod moves;
mod passage;
mod replacements;
pub mod rollout;
mod route_traps;
pub mod routes;
mod skips;
mod traps;
mod upgrade;
mod variants;
mod wider_sets;
mod wording;

use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::{Draft, EntityEdit};
use uuid::Uuid;

use crate::effects::attached::{PluginAudience, PluginIndex};
use crate::effects::harm::Harm;
use crate::effects::review::analysis::{Analysis, Purpose};
use crate::effects::review::label_advice::ConfigSource;
use crate::effects::transition::ScopedWrite;
use crate::effects::transition::WriteSide::After;
use crate::token::TokenScope;

/// Returns the warnings about the `edits`, which `draft` has already. They show nothing from outside the `scope`.
pub fn warnings(order: RouteOrder, draft: &Draft<'_>, edits: &[EntityEdit], scope: Option<&TokenScope>) -> Vec<String> {
    if !is_needed(draft, edits) {
        return Vec::new();
    }
    let after = draft.unrecorded();
    let before = after.without(edits);
    let write = ScopedWrite::by(scope, [&before, &after], edits).in_order(order);

    let analysis = Analysis::new(&write, Purpose::Warning);
    let outcome = find_losses(&analysis)
        .and_then(|()| traps::find_new(&analysis))
        .and_then(|()| holes::find_new(&analysis))
        .and_then(|()| condition_traps::find_new(&analysis))
        .and_then(|()| exceptions::find_new(&analysis))
        .and_then(|()| exempt_requests::find_new(&analysis))
        .and_then(|()| replacements::find_new(&analysis));
    wording::warnings(&analysis, ConfigSource::AdminApi, outcome.is_ok())
}

/// Whether `warnings` has to search. This is quick, whereas the search can take seconds.
pub fn is_needed(draft: &Draft<'_>, edits: &[EntityEdit]) -> bool {
    edits.iter().any(|edit| may_matter(edit, draft))
}

/// Returns the ids of the instances that `plugin` replaces for the requests of a consumer on a route.
pub fn replaced_by(draft: &Draft<'_>, plugin: Uuid, route: Option<Uuid>, consumer: Option<Uuid>) -> Vec<Uuid> {
    let write = ScopedWrite::by(None, [draft, draft], &[]);
    let attachment = route.and_then(|id| write.served(After, id)).unwrap_or_default();
    let audience = consumer.map_or(PluginAudience::All, PluginAudience::Consumer);
    let all = PluginIndex::new(&write).applicable(After, attachment, audience);

    let Some(winner) = all.iter().find(|it| it.entity.id() == plugin) else { return Vec::new() };
    let rivals = all.iter().filter(|it| it.traffic[0] && it.competes_with(winner));
    rivals.map(|it| it.entity.id()).filter(|id| *id != plugin).collect()
}

/// The part of the review that can refuse the write of a token with a scope.
pub(super) fn check_intentions(write: &ScopedWrite<'_>) -> Result<(), Harm> {
    holes::check_intentions(&Analysis::new(write, Purpose::Warning))
}

/// Fails if the analysis exceeds its bound of work. It then has the findings so far.
fn find_losses(analysis: &Analysis<'_>) -> Result<(), Harm> {
    instances::find(analysis)?;
    moves::find(analysis)?;
    skips::find(analysis)?;
    consumers::find(analysis)
}

/// False for all writes of a sign-up, which therefore need no analysis.
fn may_matter(edit: &EntityEdit, draft: &Draft<'_>) -> bool {
    match edit.kind {
        kind if [Kind::ROUTES, Kind::PLUGINS, Kind::UPSTREAMS, Kind::TARGETS].contains(&kind) => true,
        _ if skips::changes_known_client(edit, draft) => true,
        _ if replacements::joins_with_plugins(edit, draft) => true,
        kind if kind == Kind::BLOCKS => !consumers::logins_with_unblocked_guest(edit, draft).is_empty(),
        kind if kind == Kind::CONSUMERS => !consumers::logins_with_new_guest(edit, draft).is_empty(),
        kind => edit.before.is_some() && (kind == Kind::SERVICES || consumers::GROUPING.contains(&kind)),
    }
}
