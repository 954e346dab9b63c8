//! Decides what an operation's `security` becomes: `key-auth`, a plugin that the document states, or a closed route.

use std::collections::HashMap;

use serde_json::{Value, json};
use tidegate_entity::declare::format::HEADER_NAME;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::syntax::excerpt::shorten;

use crate::cli::config::openapi::document::{DocumentObject, DocumentPart};
use crate::cli::config::openapi::plugins::StatedPlugin;
use crate::cli::config::openapi::remarks::Remarks;

pub(super) const KEY_AUTH: &str = "key-auth";
/// Maximum number of alternatives in a requirement, and of schemes in an alternative.
const ENTRIES_MAX: usize = 64;

/// What the route of an operation needs besides the plugins that the document states.
pub(super) enum RouteGuard {
    Nothing,
    /// `key-auth` with this config.
    Key(Value),
    Closed,
}

/// A list `security`. A client must satisfy one of its alternatives.
pub(super) struct SecurityRequirement {
    /// Without the empty alternative `{}`.
    alternatives: Vec<Alternative>,
    /// Whether the list is empty, or has the empty alternative.
    pub is_optional: bool,
}

/// Reads requirements, and the schemes that they name.
pub(super) struct SecuritySchemes<'a, 'd> {
    root: &'a DocumentObject<'d>,
    /// `components.securitySchemes`, from its first use on.
    defined: Option<DocumentObject<'d>>,
    read: HashMap<&'d str, Scheme>,
}

/// Schemes that a client must satisfy together.
struct Alternative {
    label: String,
    /// Its API key, if it has exactly one that `key-auth` can check.
    key: Option<ApiKey>,
    /// Whether it demands nothing but `key`.
    is_key_alone: bool,
}

#[derive(Clone)]
struct Scheme {
    /// The name and the type, such as `login (http bearer)`.
    label: String,
    key: Option<ApiKey>,
}

#[derive(Clone, PartialEq)]
struct ApiKey {
    name: String,
    /// Otherwise it is in the query.
    is_in_header: bool,
}

impl<'a, 'd> SecuritySchemes<'a, 'd> {
    pub(super) fn new(root: &'a DocumentObject<'d>) -> Self {
        Self { root, defined: None, read: HashMap::new() }
    }

    /// Returns the requirement that the document or an operation states.
    pub(super) fn requirement(
        &mut self,
        object: &DocumentObject<'d>,
        remarks: &mut Remarks,
    ) -> Result<Option<SecurityRequirement>, String> {
        let Some(part) = object.stated("security") else { return Ok(None) };
        if part.value.is_null() {
            return Err(part.error("it has no value: list the schemes, or write 'security: []' to demand none"));
        }
        let entries = bounded(part, part.list()?)?;
        let mut requirement = SecurityRequirement { alternatives: Vec::new(), is_optional: entries.is_empty() };
        for entry in &entries {
            match self.alternative(entry, remarks)? {
                Some(alternative) => requirement.alternatives.push(alternative),
                None => requirement.is_optional = true,
            }
        }
        Ok(Some(requirement))
    }

    /// Returns `None` for `{}`.
    fn alternative(&mut self, entry: &DocumentPart<'d>, remarks: &mut Remarks) -> Result<Option<Alternative>, String> {
        if !entry.value.is_object() {
            return Err(entry.error("expected an object: write 'NAME: []', or '{}' if credentials are optional"));
        }
        let mut labels = Vec::new();
        let mut keys = Vec::new();
        let mut has_roles = false;
        for (name, scopes) in bounded(entry, entry.object()?.members)? {
            let scheme = self.scheme(name, remarks)?;
            let is_key_with_roles = scheme.key.is_some() && !scopes.value.is_null() && !scopes.list()?.is_empty();
            labels.push(if is_key_with_roles { format!("{} with roles", scheme.label) } else { scheme.label });
            keys.extend(scheme.key);
            has_roles |= is_key_with_roles;
        }

        let key = keys.pop().filter(|_| keys.is_empty());
        let is_key_alone = key.is_some() && labels.len() == 1 && !has_roles;
        let label = shorten(&labels.join(" together with ")).into_owned();
        Ok((!labels.is_empty()).then_some(Alternative { label, key, is_key_alone }))
    }

    fn scheme(&mut self, name: &'d str, remarks: &mut Remarks) -> Result<Scheme, String> {
        if let Some(scheme) = self.read.get(name) {
            return Ok(scheme.clone());
        }
        if self.defined.is_none() {
            self.defined = Some(self.root.object("components")?.object("securitySchemes")?);
        }
        let (kind, key) = match self.defined.as_ref().and_then(|defined| defined.get(name)) {
            Some(part) => kind_and_key(&part.object()?, remarks)?,
            None => ("not defined in components.securitySchemes".to_owned(), None),
        };
        let scheme = Scheme { label: shorten(&format!("{name} ({kind})")).into_owned(), key };
        self.read.insert(name, scheme.clone());
        Ok(scheme)
    }
}

impl SecurityRequirement {
    /// Returns the guard of an operation for which `plugins` run. `warn` gets what differs from the requirement.
    pub(super) fn guard(&self, plugins: &[&StatedPlugin<'_>], warn: &mut dyn FnMut(&str)) -> RouteGuard {
        let authentication = plugins.iter().find(|plugin| plugin.enforces(ProtectionKind::Authentication));
        match authentication {
            Some(plugin) if self.is_optional => {
                warn(&format!("the document demands no credentials, but its plugin {} does", plugin.name));
                RouteGuard::Nothing
            }
            None if self.is_optional => {
                if !self.alternatives.is_empty() {
                    warn("open: credentials are optional, so the gateway passes them on unchecked");
                }
                RouteGuard::Nothing
            }
            Some(plugin) => self.guard_beside(plugin.name, plugins, warn),
            None => self.guard_alone(plugins, warn),
        }
    }

    /// Returns the guard of an operation that has an authentication plugin. A request must pass all such plugins, so
    /// a key is added only if every alternative has one.
    fn guard_beside(&self, name: &str, plugins: &[&StatedPlugin<'_>], warn: &mut dyn FnMut(&str)) -> RouteGuard {
        let needs_key = plugins.iter().any(|plugin| plugin.name == KEY_AUTH)
            || self.alternatives.iter().all(|alternative| alternative.key.is_some());
        let keys = accepted_keys(self.alternatives.iter().filter(|_| needs_key));
        if let Some(others) = self.labels_except(&keys) {
            let way_out = "check that it demands the same credentials, scopes and roles";
            warn(&format!("the plugin {name} stands in for {others}: {way_out}"));
        }
        if keys.is_empty() { RouteGuard::Nothing } else { RouteGuard::Key(key_auth_config(&keys)) }
    }

    fn guard_alone(&self, plugins: &[&StatedPlugin<'_>], warn: &mut dyn FnMut(&str)) -> RouteGuard {
        let keys = accepted_keys(self.alternatives.iter().filter(|alternative| alternative.is_key_alone));
        let others = self.labels_except(&keys);

        // The generated `key-auth` takes its other fields from `x-kong-plugin-key-auth`. If those admit every client,
        // as `anonymous` does, the route would be open.
        let is_decisive = |plugin: &StatedPlugin<'_>| {
            plugin.protection == Some(ProtectionKind::Authentication) && (keys.is_empty() || plugin.name == KEY_AUTH)
        };
        let lax = plugins.iter().find(|plugin| is_decisive(plugin));
        if let Some(StatedPlugin { name, loophole: Some(loophole), .. }) = lax {
            warn(&format!(
                "closed: credentials are required, but with the plugin {name} {loophole}: tighten its config"
            ));
            return RouteGuard::Closed;
        }

        let Some(others) = others else { return RouteGuard::Key(key_auth_config(&keys)) };
        if keys.is_empty() {
            let way_out = "add an authentication plugin to the document, such as x-kong-plugin-jwt \
                           or, if bearer tokens are API keys, x-kong-plugin-key-auth with \
                           'key_names: [Authorization]' in its config; \
                           or 'security: []' if the service checks the credentials itself";
            warn(&format!("closed: cannot translate {others}: {way_out}"));
            return RouteGuard::Closed;
        }
        warn(&format!("clients must send an API key: the route does not accept {others}"));
        RouteGuard::Key(key_auth_config(&keys))
    }

    /// Names the alternatives that checking `keys` does not translate. `None` if there are none.
    fn labels_except(&self, keys: &[&ApiKey]) -> Option<String> {
        let is_translated = |alternative: &Alternative| {
            alternative.is_key_alone && alternative.key.as_ref().is_some_and(|key| keys.contains(&key))
        };
        let others = self.alternatives.iter().filter(|alternative| !is_translated(alternative));
        let labels = Vec::from_iter(others.map(|alternative| alternative.label.as_str()));
        (!labels.is_empty()).then(|| labels.join(" or "))
    }
}

/// Returns the description of a scheme, and its key if `key-auth` can check it.
fn kind_and_key(scheme: &DocumentObject<'_>, remarks: &mut Remarks) -> Result<(String, Option<ApiKey>), String> {
    scheme.name_ignored_extensions(&[], remarks);
    let kind = scheme.text("type")?.unwrap_or_else(|| "without a type".to_owned());
    if kind != "apiKey" {
        let http_scheme = scheme.text("scheme")?.map(|name| format!(" {name}")).unwrap_or_default();
        return Ok((format!("{kind}{http_scheme}"), None));
    }

    let name = scheme.text("name")?.unwrap_or_default();
    let location = scheme.text("in")?.unwrap_or_default();
    let kind = format!("API key in the {location} '{name}'");
    if (HEADER_NAME.check)(&name).is_err() {
        return Ok((format!("{kind}, a name that key-auth does not accept"), None));
    }
    let is_in_header = location == "header";
    Ok((kind, (is_in_header || location == "query").then_some(ApiKey { name, is_in_header })))
}

/// Returns the keys that one `key-auth` can accept, beginning with the first. The plugin looks for each of its names
/// in each of its locations, so a key is left out if it would add a pair that the document does not state.
fn accepted_keys<'a>(alternatives: impl Iterator<Item = &'a Alternative>) -> Vec<&'a ApiKey> {
    let mut keys = Vec::from_iter(alternatives.filter_map(|alternative| alternative.key.as_ref()));
    let has_twin = |key: &ApiKey| keys.iter().any(|it| it.name == key.name && it.is_in_header != key.is_in_header);
    let Some(&first) = keys.first() else { return keys };
    if has_twin(first) {
        return keys.iter().copied().filter(|key| has_twin(key)).collect();
    }
    keys.retain(|key| key.is_in_header == first.is_in_header);
    keys
}

fn key_auth_config(keys: &[&ApiKey]) -> Value {
    let mut names = Vec::new();
    for key in keys {
        if !names.contains(&&key.name) {
            names.push(&key.name);
        }
    }
    json!({
        "key_names": names,
        "key_in_header": keys.iter().any(|key| key.is_in_header),
        "key_in_query": keys.iter().any(|key| !key.is_in_header),
    })
}

fn bounded<T>(part: &DocumentPart<'_>, entries: Vec<T>) -> Result<Vec<T>, String> {
    if entries.len() > ENTRIES_MAX {
        return Err(part.error(format!("more than {ENTRIES_MAX} entries: remove some")));
    }
    Ok(entries)
}
