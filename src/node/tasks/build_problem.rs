//! The sentence of the problem `build_failed`.
//!
//! Clients without a token can read it, so it leaves the reasons to the log: they may quote the configuration.

use tidegate_entity::Kind;
use tidegate_lua::custom::registry;
use tidegate_plugins::bundled;
use tidegate_snapshot::compiled::BuildError;
use tidegate_store::ledger::Ledger;

pub(super) const PANICKED: &str = "the node cannot build the latest configuration, because the build has panicked: \
                                   undo the last change, and report the panic in its log";

/// Returns a sentence that names one of the entities, the same on every node. `None` if there is nothing to report.
pub(super) fn sentence(errors: &[BuildError], ledger: &Ledger) -> Option<String> {
    let has_own_problem = |error: &BuildError| ledger.store().writable() && is_missing_plugin(error, ledger);
    let errors = Vec::from_iter(errors.iter().filter(|error| !has_own_problem(error)));
    // A route often fails only because its service does.
    let first = errors.iter().min_by_key(|error| (error.kind == Kind::ROUTES, error.kind.name, error.id))?;

    // The id of a credential may be a hash of its key.
    let entity = match first.kind {
        kind if kind.is_credential() => format!("one of its {kind}"),
        kind => format!("{kind}/{}", first.id),
    };
    let others = if errors.len() > 1 { format!(" and {} more", errors.len() - 1) } else { String::new() };
    Some(format!(
        "the node cannot build {entity}{others}, so the affected requests fail there: correct the cause that its log \
         names after 'cannot serve', such as a reference to an environment variable that is not set"
    ))
}

/// Whether the entity is an instance of a plugin that is not installed, which `plugin_missing` reports.
fn is_missing_plugin(error: &BuildError, ledger: &Ledger) -> bool {
    if error.kind != Kind::PLUGINS {
        return false;
    }
    let plugin = ledger.read(|catalog| catalog.get(error.kind, error.id).cloned());
    let name = plugin.as_ref().and_then(|plugin| plugin.text_member("name"));
    name.is_some_and(|name| registry::named(&name).is_none() && bundled::definition(&name).is_none())
}
