//! Reads the requirements `security`, and what can check each of their schemes.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};
use tidegate_entity::Doc;
use tidegate_entity::declare::format::HEADER_NAME;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::syntax::excerpt::shorten;

use crate::document::part::{DocumentObject, DocumentPart};
use crate::document::remarks::Remarks;
use crate::import::options::{AddedPlugin, SchemeChecker};
use crate::import::plugins::with_defaults;

pub(super) const KEY_AUTH: &str = "key-auth";
/// Maximum number of alternatives in a requirement, and of schemes in an alternative.
const ENTRIES_MAX: usize = 64;

/// A list `security`. A client must satisfy one of its alternatives.
pub(super) struct SecurityRequirement {
    /// Without the empty alternative `{}`.
    pub alternatives: Vec<SchemeCombination>,
    /// Whether the list is empty, or has the empty alternative.
    pub is_optional: bool,
}

/// Reads requirements, and the schemes that they name.
pub(super) struct SecuritySchemes<'a, 'd> {
    root: &'a DocumentObject<'d>,
    checkers: &'a BTreeMap<String, SchemeChecker>,
    declarations: &'a Plugins,
    /// `components.securitySchemes`, from its first use on.
    defined: Option<DocumentObject<'d>>,
    read: HashMap<&'d str, Scheme>,
}

/// Schemes that a client must satisfy together.
pub(super) struct SchemeCombination {
    pub label: String,
    /// Its API key, if it has exactly one that `key-auth` can check and for which `--security` says nothing.
    pub key: Option<SchemeKey>,
    /// Whether it demands nothing but `key`.
    pub is_key_alone: bool,
    /// The plugins that check it, if `--security` decides each of its schemes but `key`. Empty if the app checks all.
    pub decided: Option<Vec<AddedPlugin>>,
    pub has_scopes: bool,
    /// The name of one of its schemes for which `--security` says nothing, other than that of a `key`, and the plugin
    /// that usually checks such a scheme.
    pub undecided: Option<(String, &'static str)>,
}

#[derive(Clone)]
struct Scheme {
    /// The name and the type, such as `login (http bearer)`.
    label: String,
    key: Option<SchemeKey>,
    usual_plugin: &'static str,
    checker: Option<SchemeChecker>,
}

#[derive(Clone, PartialEq)]
pub(super) struct SchemeKey {
    pub name: String,
    /// Otherwise it is in the query.
    pub is_in_header: bool,
}

impl<'a, 'd> SecuritySchemes<'a, 'd> {
    pub(super) fn new(
        root: &'a DocumentObject<'d>,
        checkers: &'a BTreeMap<String, SchemeChecker>,
        declarations: &'a Plugins,
    ) -> Self {
        Self { root, checkers, declarations, defined: None, read: HashMap::new() }
    }

    /// Fails if `--security` names a scheme that the document neither defines nor demands.
    pub(super) fn check_all_used(&self, remarks: &mut Remarks) -> Result<(), String> {
        for name in self.checkers.keys().filter(|name| !self.read.contains_key(name.as_str())) {
            let defined = self.root.object("components")?.object("securitySchemes")?;
            if let Some(part) = defined.get(name) {
                let way_out = "add 'security' to the operations that it should protect";
                remarks
                    .add(format!("no operation demands {name}, so --security has no effect: {way_out}"), &part.pointer);
            } else {
                let names = Vec::from_iter(defined.members.iter().map(|(name, _)| *name)).join(", ");
                let way_out = if names.is_empty() { "remove the option".to_owned() } else { format!("it has {names}") };
                return Err(format!("--security names the scheme '{name}', which it lacks: {}", shorten(&way_out)));
            }
        }
        Ok(())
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
    fn alternative(
        &mut self,
        entry: &DocumentPart<'d>,
        remarks: &mut Remarks,
    ) -> Result<Option<SchemeCombination>, String> {
        if !entry.value.is_object() {
            return Err(entry.error("expected an object: write 'NAME: []', or '{}' if credentials are optional"));
        }
        let mut labels = Vec::new();
        let mut keys = Vec::new();
        let mut plugins = Vec::new();
        let mut undecided = None;
        let mut is_any_decided = false;
        let mut has_scopes = false;
        for (name, scopes) in bounded(entry, entry.object()?.members)? {
            let Scheme { label, key, usual_plugin, checker } = self.scheme(name, remarks)?;
            // A misspelt list of roles must not count as an empty one.
            let is_scoped = if key.is_some() && !scopes.value.is_null() {
                !scopes.list()?.is_empty()
            } else {
                scopes.value.elements().next().is_some()
            };
            labels.push(if key.is_some() && is_scoped { format!("{label} with roles") } else { label });
            is_any_decided |= checker.is_some();
            match checker {
                Some(SchemeChecker::App) => continue,
                Some(SchemeChecker::Plugin(plugin)) => plugins.push(plugin),
                // One instance of `key-auth` checks one key, and no roles.
                None if key.is_none() || is_scoped || !keys.is_empty() => {
                    undecided = Some((name.to_owned(), usual_plugin))
                }
                None => {}
            }
            has_scopes |= is_scoped;
            keys.extend(key);
        }

        let key = keys.pop().filter(|_| keys.is_empty());
        let is_key_alone = key.is_some() && labels.len() == 1 && !has_scopes;
        plugins
            .extend(key.iter().map(|key| AddedPlugin { name: KEY_AUTH.to_owned(), config: key_auth_config(&[key]) }));
        // A route has one instance of each plugin.
        let is_repeated = |(at, plugin): (usize, &AddedPlugin)| plugins[..at].iter().any(|it| it.name == plugin.name);
        let is_decided = is_any_decided && undecided.is_none() && !plugins.iter().enumerate().any(is_repeated);

        let label = shorten(&labels.join(" together with ")).into_owned();
        let decided = is_decided.then_some(plugins);
        Ok((!labels.is_empty()).then_some(SchemeCombination {
            label,
            key,
            is_key_alone,
            decided,
            has_scopes,
            undecided,
        }))
    }

    fn scheme(&mut self, name: &'d str, remarks: &mut Remarks) -> Result<Scheme, String> {
        if let Some(scheme) = self.read.get(name) {
            return Ok(scheme.clone());
        }
        if self.defined.is_none() {
            self.defined = Some(self.root.object("components")?.object("securitySchemes")?);
        }
        let (kind, mut key) = match self.defined.as_ref().and_then(|defined| defined.get(name)) {
            Some(part) => kind_and_key(&part.object()?, remarks)?,
            None => ("not defined in components.securitySchemes".to_owned(), None),
        };
        let checker = match self.checkers.get(name) {
            Some(SchemeChecker::Plugin(plugin)) => {
                let completed = self.completed(plugin, key.as_ref());
                let invalid = |problem| format!("correct --security {name}={}: {problem}", plugin.name);
                Some(SchemeChecker::Plugin(completed.map_err(invalid)?))
            }
            other => other.cloned(),
        };
        key.take_if(|_| checker.is_some());

        let usual_plugin = match kind.to_ascii_lowercase().as_str() {
            "http basic" => "basic-auth",
            "mutualtls" => "mtls-auth",
            other if other.starts_with("api key") => KEY_AUTH,
            _ => "jwt",
        };
        let scheme = Scheme { label: shorten(&format!("{name} ({kind})")).into_owned(), key, usual_plugin, checker };
        self.read.insert(name, scheme.clone());
        Ok(scheme)
    }

    /// Returns a plugin of `--security` with the config that suits its scheme. Fails unless it keeps strangers out.
    fn completed(&self, plugin: &AddedPlugin, key: Option<&SchemeKey>) -> Result<AddedPlugin, String> {
        let bearer = SchemeKey { name: "Authorization".to_owned(), is_in_header: true };
        let mut config = match plugin.name.as_str() {
            KEY_AUTH => key_auth_config(&[key.unwrap_or(&bearer)]),
            // By its own default, the plugin accepts expired tokens.
            "jwt" => Doc::from_iter([("claims_to_verify".to_owned(), json!(["exp"]))]),
            _ => Doc::new(),
        };
        config.extend(plugin.config.clone());
        let completed = AddedPlugin { name: plugin.name.clone(), config };

        let checked = with_defaults(completed.entity(), self.declarations)?;
        let facts = self.declarations.facts(&plugin.name);
        // Nothing is known about the code of a custom plugin, so the operator's word counts.
        if !matches!(facts.protection_kind(), Some(ProtectionKind::Authentication | ProtectionKind::Code)) {
            return Err("this plugin checks no credentials: name one that does, such as jwt, or write 'app'".to_owned());
        }
        match facts.loophole(checked.get("config").unwrap_or(&Value::Null)) {
            Some(loophole) => Err(format!("{loophole}: tighten its config")),
            None => Ok(completed),
        }
    }
}

/// Returns the description of a scheme, and its key if `key-auth` can check it.
fn kind_and_key(scheme: &DocumentObject<'_>, remarks: &mut Remarks) -> Result<(String, Option<SchemeKey>), String> {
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
    Ok((kind, (is_in_header || location == "query").then_some(SchemeKey { name, is_in_header })))
}

pub(super) fn key_auth_config(keys: &[&SchemeKey]) -> Doc {
    let mut names = Vec::new();
    for key in keys {
        if !names.contains(&&key.name) {
            names.push(&key.name);
        }
    }
    Doc::from_iter([
        ("key_names".to_owned(), json!(names)),
        ("key_in_header".to_owned(), keys.iter().any(|key| key.is_in_header).into()),
        ("key_in_query".to_owned(), keys.iter().any(|key| !key.is_in_header).into()),
    ])
}

fn bounded<T>(part: &DocumentPart<'_>, entries: Vec<T>) -> Result<Vec<T>, String> {
    if entries.len() > ENTRIES_MAX {
        return Err(part.error(format!("more than {ENTRIES_MAX} entries: remove some")));
    }
    Ok(entries)
}
