//! Decides what an operation's `security` becomes: plugins, a task of the app, or a closed route.

use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;

use crate::import::options::AddedPlugin;
use crate::import::plugins::StatedPlugin;
use crate::import::security::{KEY_AUTH, SchemeCombination, SchemeKey, SecurityRequirement, key_auth_config};

/// What the route of an operation needs besides the plugins that the document states.
pub(super) enum RouteGuard {
    Nothing,
    /// Nothing, because `--security` says that the app checks the credentials.
    App,
    /// `key-auth` with this config, which the document's own instance may change.
    Key(Doc),
    /// The plugins of `--security`, in place of the document's own instances.
    Chosen(Vec<AddedPlugin>),
    Closed,
}

/// Gets what differs from the requirement.
type Warn<'w> = &'w mut dyn FnMut(&str);

impl RouteGuard {
    /// Returns the guard of an operation for which `plugins` run.
    pub(super) fn of(requirement: &SecurityRequirement, plugins: &[&StatedPlugin<'_>], warn: Warn<'_>) -> Self {
        let alternatives = &requirement.alternatives;
        let authentication = plugins.iter().find(|plugin| plugin.enforces(ProtectionKind::Authentication));
        match authentication {
            Some(plugin) if requirement.is_optional => {
                warn(&format!("the document demands no credentials, but its plugin {} does", plugin.name));
                Self::Nothing
            }
            None if requirement.is_optional => {
                if !alternatives.is_empty() {
                    warn("open: credentials are optional, so the gateway passes them on unchecked");
                }
                Self::Nothing
            }
            Some(plugin) => beside(plugin.name, alternatives, plugins, warn),
            None => chosen(alternatives, warn).unwrap_or_else(|| of_keys(alternatives, plugins, warn)),
        }
    }

    pub(super) fn plugin_names(&self) -> impl Iterator<Item = &str> {
        let chosen = if let Self::Chosen(plugins) = self { &plugins[..] } else { &[] };
        chosen.iter().map(|plugin| plugin.name.as_str()).chain(matches!(self, Self::Key(_)).then_some(KEY_AUTH))
    }
}

/// Returns the guard of an operation that has an authentication plugin. A request must pass all such plugins, so a key
/// is added only if every alternative has one.
fn beside(name: &str, alternatives: &[SchemeCombination], plugins: &[&StatedPlugin<'_>], warn: Warn<'_>) -> RouteGuard {
    let needs_key = plugins.iter().any(|plugin| plugin.name == KEY_AUTH)
        || alternatives.iter().all(|alternative| alternative.key.is_some());
    let keys = accepted_keys(alternatives.iter().filter(|_| needs_key));
    if let Some(others) = labels(alternatives, |alternative| !is_checked_by(alternative, &keys)) {
        let way_out = "check that it demands the same credentials, scopes and roles";
        warn(&format!("the plugin {name} stands in for {others}: {way_out}"));
    }
    if keys.is_empty() { RouteGuard::Nothing } else { RouteGuard::Key(key_auth_config(&keys)) }
}

/// Returns the guard for the first alternative that the plugins of `--security` check. A route cannot offer a choice
/// between plugins.
fn chosen(alternatives: &[SchemeCombination], warn: Warn<'_>) -> Option<RouteGuard> {
    let mut decided = alternatives.iter().filter_map(|alternative| Some((alternative, alternative.decided.as_ref()?)));
    let (first, plugins) = decided.find(|(_, plugins)| !plugins.is_empty())?;
    if let Some(others) = labels(alternatives, |other| other.decided != first.decided) {
        warn(&format!("clients must use {}: the route does not accept {others}", first.label));
    }
    if first.has_scopes {
        let way_out = "check them in the app, or with x-kong-plugin-acl";
        warn(&format!("the gateway does not compare the scopes or roles of {}: {way_out}", first.label));
    }
    Some(RouteGuard::Chosen(plugins.clone()))
}

/// Returns the guard of an operation for which nobody has named a plugin.
fn of_keys(alternatives: &[SchemeCombination], plugins: &[&StatedPlugin<'_>], warn: Warn<'_>) -> RouteGuard {
    let keys = accepted_keys(alternatives.iter().filter(|alternative| alternative.is_key_alone));
    // An open route passes the credentials of every alternative on unchecked, so the app must check them all.
    if alternatives.iter().all(|alternative| alternative.decided.is_some()) {
        return RouteGuard::App;
    }

    // The generated `key-auth` takes its other fields from `x-kong-plugin-key-auth`. If those admit every client, as
    // `anonymous` does, the route would be open.
    let is_decisive = |plugin: &StatedPlugin<'_>| {
        plugin.protection == Some(ProtectionKind::Authentication) && (keys.is_empty() || plugin.name == KEY_AUTH)
    };
    let lax = plugins.iter().find(|plugin| is_decisive(plugin));
    if let Some(StatedPlugin { name, loophole: Some(loophole), .. }) = lax {
        warn(&format!("closed: credentials are required, but with the plugin {name} {loophole}: tighten its config"));
        return RouteGuard::Closed;
    }

    if !keys.is_empty() {
        if let Some(others) = labels(alternatives, |alternative| !is_checked_by(alternative, &keys)) {
            warn(&format!("clients must send an API key: the route does not accept {others}"));
        }
        return RouteGuard::Key(key_auth_config(&keys));
    }

    let open = labels(alternatives, |alternative| alternative.decided.is_none()).unwrap_or_default();
    let way_out = match alternatives.iter().find_map(|alternative| alternative.undecided.as_ref()) {
        Some((scheme, plugin)) => format!(
            "say what checks it: --security {scheme}={plugin} or another plugin such as key-auth, or {scheme}=app if \
             your app does"
        ),
        None => "a route has one instance of a plugin, so give one of the schemes another plugin, or 'app'".to_owned(),
    };
    warn(&format!("closed: cannot translate {open}: {way_out}"));
    RouteGuard::Closed
}

fn is_checked_by(alternative: &SchemeCombination, keys: &[&SchemeKey]) -> bool {
    alternative.is_key_alone && alternative.key.as_ref().is_some_and(|key| keys.contains(&key))
}

/// Names some alternatives. `None` if there are none.
fn labels(alternatives: &[SchemeCombination], is_named: impl Fn(&SchemeCombination) -> bool) -> Option<String> {
    let labels = Vec::from_iter(alternatives.iter().filter(|it| is_named(it)).map(|it| it.label.as_str()));
    (!labels.is_empty()).then(|| labels.join(" or "))
}

/// Returns the keys that one `key-auth` can accept, beginning with the first. The plugin looks for each of its names
/// in each of its locations, so a key is left out if it would add a pair that the document does not state.
fn accepted_keys<'a>(alternatives: impl Iterator<Item = &'a SchemeCombination>) -> Vec<&'a SchemeKey> {
    let mut keys = Vec::from_iter(alternatives.filter_map(|alternative| alternative.key.as_ref()));
    let has_twin = |key: &SchemeKey| keys.iter().any(|it| it.name == key.name && it.is_in_header != key.is_in_header);
    let Some(&first) = keys.first() else { return keys };
    if has_twin(first) {
        return keys.iter().copied().filter(|key| has_twin(key)).collect();
    }
    keys.retain(|key| key.is_in_header == first.is_in_header);
    keys
}
