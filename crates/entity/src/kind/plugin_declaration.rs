//! `PluginDeclaration`: a plugin's name, priority and configuration fields. Entities of the kind `plugins` are
//! validated against the declaration of the plugin that they name.

use std::fmt;
use std::sync::Arc;

use serde_json::Value;

use crate::declare::check;
use crate::declare::inert::InertFields;
use crate::declare::rules;
use crate::declare::violations::Violations;
use crate::declare::{DocumentRule, FieldMatch, RecordSchema};
use crate::doc::Doc;
use crate::kind::Kind;
use crate::kind::identification::Identification;
use crate::kind::plugin_facts::PluginFacts;
use crate::kind::plugin_facts::labels::Labels;
use crate::kinds::plugin::name::{PluginName, label_rule};
use crate::syntax::excerpt::shorten;

/// Static description of a plugin, from which its entities are validated and its schema is shown.
#[derive(Debug)]
pub struct PluginDeclaration {
    pub name: &'static str,
    /// Plugins with a higher priority run first.
    pub priority: i32,
    /// Fields of the entity's `config`.
    pub config: RecordSchema,
    /// Rules over several fields. Paths start at the entity: `config.minute`.
    pub rules: &'static [DocumentRule],
    /// Foreign keys that may limit the plugin to a route, service or consumer. A plugin without any of them is global,
    /// which is always allowed.
    pub scopes: &'static [&'static str],
    /// Values that the entity's `protocols` may contain.
    pub protocols: &'static [&'static str],
    /// Default of the entity's `protocols`.
    pub default_protocols: &'static [&'static str],
    /// Warnings about valid configurations.
    pub notices: &'static [ConfigNotice],
}

/// A warning about a valid plugin configuration. The response to the write contains it, and each node that runs the
/// plugin logs it.
#[derive(Debug)]
pub struct ConfigNotice {
    /// Dotted path of a field in `config`.
    pub field: &'static str,
    /// Condition on the field under which the warning applies.
    pub when: FieldMatch,
    /// Printable ASCII without quotation marks, because the text is sent in a `Warning` header.
    pub text: &'static str,
}

impl PluginDeclaration {
    /// The declaration of a plugin without options, for struct update syntax: any scope, HTTP only.
    pub const EMPTY: Self = Self {
        name: "",
        priority: 0,
        config: RecordSchema::EMPTY,
        rules: &[],
        scopes: Self::ANY_SCOPE,
        protocols: Self::HTTP,
        default_protocols: Self::HTTP,
        notices: &[],
    };
    /// `protocols` of a plugin that only handles HTTP and gRPC requests.
    pub const HTTP: &'static [&'static str] = &["grpc", "grpcs", "http", "https"];
    /// `scopes` of a plugin without restrictions.
    pub const ANY_SCOPE: &'static [&'static str] = &["route", "service", "consumer", "consumer_group"];
    /// `scopes` of an authentication plugin, which runs before the consumer of a request is identified.
    pub const NO_CONSUMER: &'static [&'static str] = &["route", "service"];
    /// `scopes` of a plugin that only exists globally.
    pub const GLOBAL_ONLY: &'static [&'static str] = &[];

    /// Returns the texts of the warnings that apply to `config`.
    pub fn notices(&self, config: &Doc) -> impl Iterator<Item = &'static str> {
        let applies =
            |notice: &&ConfigNotice| check::matches(&notice.when, rules::value_at(config, notice.field)).is_ok();
        self.notices.iter().filter(applies).map(|notice| notice.text)
    }
}

/// What happens to enabled entities of a plugin that this version cannot run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UnsupportedPlugins {
    /// Writes are rejected. Requests that an already stored entity applies to fail.
    #[default]
    Refuse,
    /// The entities are stored without effect.
    Store,
}

/// The declarations of the plugins that are enabled on this node, and of kinds that depend on the node's settings.
#[derive(Clone, Debug, Default)]
pub struct Plugins {
    declarations: Vec<&'static PluginDeclaration>,
    /// Names of the declared plugins that this version cannot run.
    unsupported: Vec<&'static str>,
    /// What happens to entities of the plugins in `unsupported`.
    policy: UnsupportedPlugins,
    /// Kinds whose declaration depends on the settings of this node, such as `routes` on the router flavor.
    kinds: Vec<Kind>,
    /// Names in the setting `plugins` for which the node has found no code.
    absent: Vec<String>,
    /// Names of the plugins that the setting `plugins` leaves out.
    disabled: Vec<&'static str>,
    /// The code in the schemas of custom plugins, by the name of the plugin.
    programs: Vec<(&'static str, &'static dyn SchemaProgram)>,
    config_reviews: Vec<Arc<dyn ConfigReview>>,
    entity_reviews: Vec<Arc<dyn EntityReview>>,
    /// The fields that the bundled plugins have only in other editions of Kong.
    inert_fields: &'static [InertFields],
    /// Returns the facts about a bundled plugin by its name.
    facts: Option<fn(&str) -> &'static PluginFacts>,
    /// Returns whether a bundled plugin can have labels, by its name.
    labels: Option<fn(&str) -> Labels>,
    /// Returns what a bundled authentication plugin finds out about a client, by its name and its config.
    identification: Option<fn(&str, &Value) -> Identification>,
    /// Whether the settings of the node describe a cluster, even one without other members.
    is_in_cluster: bool,
    /// The beginning of the API keys that this node generates.
    key_prefix: String,
}

/// Finds valid entities that the settings of the node keep from working.
pub trait EntityReview: fmt::Debug + Send + Sync + std::panic::RefUnwindSafe {
    fn notice(&self, kind: Kind, doc: &Doc) -> Option<&'static str>;
}

/// Finds the parts of valid plugin configs that the settings of the node keep from working.
pub trait ConfigReview: fmt::Debug + Send + Sync + std::panic::RefUnwindSafe {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String>;

    /// Returns further warnings about the config of a plugin whose lists hold Lua functions.
    fn function_warnings(&self, config: &Doc) -> Vec<String> {
        let _ = config;
        Vec::new()
    }

    /// Returns what may surprise the author of a config that can also be intended. A write gets it as a warning. For a
    /// file it is only a note, so that `--strict` does not fail.
    fn advice(&self, plugin: &str, config: &Doc) -> Option<String> {
        let _ = (plugin, config);
        None
    }
}

/// The parts of a plugin's schema that a `PluginDeclaration` cannot express, because they are code.
pub trait SchemaProgram: fmt::Debug + Send + Sync + std::panic::RefUnwindSafe {
    /// Replaces the shorthands in a client's input for an entity.
    fn expand(&self, input: &mut Doc) -> Result<(), Violations>;

    /// Adds the violations of a complete entity to those that the declaration has found. Returns the entity if the code
    /// has changed it.
    fn check(&self, entity: &Doc, updating: bool, violations: &mut Violations) -> Option<Doc>;
}

impl Plugins {
    /// Notice about an entity that `UnsupportedPlugins::Store` accepted.
    const WITHOUT_EFFECT: &'static str = "this version of tidegate cannot run the plugin, it is stored without effect";

    pub fn new(declarations: impl IntoIterator<Item = &'static PluginDeclaration>) -> Self {
        Self { declarations: declarations.into_iter().collect(), ..Self::default() }
    }

    /// Marks the plugins with these names as not supported by this version.
    #[must_use]
    pub fn with_unsupported(self, names: impl IntoIterator<Item = &'static str>) -> Self {
        Self { unsupported: names.into_iter().collect(), ..self }
    }

    #[must_use]
    pub fn with_policy(self, policy: UnsupportedPlugins) -> Self {
        Self { policy, ..self }
    }

    /// Removes all plugins except those with these names.
    #[must_use]
    pub fn only(mut self, names: &[String]) -> Self {
        let is_disabled = |plugin: &mut &PluginDeclaration| names.iter().all(|name| name != plugin.name);
        self.disabled.extend(self.declarations.extract_if(.., is_disabled).map(|plugin| plugin.name));
        self
    }

    /// Replaces the declaration of the kind with the same name, for validation, forms and `/schemas/*`.
    pub fn with_kind(mut self, kind: Kind) -> Self {
        self.kinds.retain(|other| *other != kind);
        self.kinds.push(kind);
        self
    }

    /// Adds a plugin that was loaded at the start. It replaces a plugin of the same name.
    #[must_use]
    pub fn with_custom(self, declaration: &'static PluginDeclaration, program: &'static dyn SchemaProgram) -> Self {
        let mut plugins = self.without(declaration.name);
        plugins.declarations.push(declaration);
        plugins.programs.push((declaration.name, program));
        plugins
    }

    /// Sets the names that the setting `plugins` lists although the node has found no code for them.
    #[must_use]
    pub fn with_absent(self, absent: Vec<String>) -> Self {
        Self { absent, ..self }
    }

    /// Returns the error text for a plugin of `with_absent`.
    pub(crate) fn absence(&self, name: &str) -> Option<String> {
        self.absent.iter().any(|absent| absent == name).then(|| {
            format!(
                "plugin '{name}' not enabled; the setting 'plugins' lists it, but it is not installed on this node: \
                 'tidegate check' lists the places that were searched"
            )
        })
    }

    /// Whether the node has a plugin that only the setting `plugins` leaves out.
    pub(crate) fn is_disabled(&self, name: &str) -> bool {
        self.disabled.contains(&PluginName::split(name).plugin)
    }

    /// Removes the plugin with this name.
    #[must_use]
    pub fn without(mut self, name: &str) -> Self {
        self.declarations.retain(|plugin| plugin.name != name);
        self.unsupported.retain(|other| *other != name);
        self.programs.retain(|(other, _)| *other != name);
        self
    }

    /// Adds a source of the warnings that `review` returns.
    pub fn with_review(mut self, review: Arc<dyn ConfigReview>) -> Self {
        self.config_reviews.push(review);
        self
    }

    /// Adds a source of warnings about entities of any kind.
    pub fn with_entity_review(mut self, review: Arc<dyn EntityReview>) -> Self {
        self.entity_reviews.push(review);
        self
    }

    /// Sets the fields that the configs of bundled plugins accept although they do not declare them.
    #[must_use]
    pub fn with_inert_fields(self, inert_fields: &'static [InertFields]) -> Self {
        Self { inert_fields, ..self }
    }

    pub(crate) fn inert_fields(&self) -> &'static [InertFields] {
        self.inert_fields
    }

    /// Returns the warnings of `with_entity_review` that apply to an entity.
    pub(crate) fn entity_notices(&self, kind: Kind, doc: &Doc) -> impl Iterator<Item = &'static str> {
        self.entity_reviews.iter().filter_map(move |review| review.notice(kind, doc))
    }

    /// Returns the code in the schema of a custom plugin.
    pub(crate) fn program(&self, name: &str) -> Option<&'static dyn SchemaProgram> {
        self.programs.iter().find(|(other, _)| *other == name).map(|(_, program)| *program)
    }

    /// Sets the function that returns the facts about a bundled plugin by its name.
    #[must_use]
    pub fn with_facts(self, facts: fn(&str) -> &'static PluginFacts) -> Self {
        Self { facts: Some(facts), ..self }
    }

    /// Sets the function that returns whether a bundled plugin can have labels.
    #[must_use]
    pub fn with_labels(self, labels: fn(&str) -> Labels) -> Self {
        Self { labels: Some(labels), ..self }
    }

    /// Returns whether the plugin that runs under a name can have labels.
    pub fn labels(&self, name: &str) -> Labels {
        let plugin = PluginName::split(name).plugin;
        match self.labels {
            Some(labels) if self.program(name).is_none() && self.program(plugin).is_none() => labels(plugin),
            _ => Labels::CUSTOM,
        }
    }

    /// Sets the function that returns what a bundled authentication plugin finds out about a client.
    #[must_use]
    pub fn with_identification(self, identification: fn(&str, &Value) -> Identification) -> Self {
        Self { identification: Some(identification), ..self }
    }

    /// Returns what an instance of a bundled authentication plugin finds out about a client.
    pub fn identification(&self, name: &str, config: &Value) -> Identification {
        self.identification.map_or(Identification::UserAndIssuer, |of_plugin| of_plugin(name, config))
    }

    /// Returns the facts about a plugin; `PluginFacts::UNKNOWN` if it is custom or not enabled.
    pub fn facts(&self, name: &str) -> &'static PluginFacts {
        match (self.facts, self.named(name)) {
            (Some(facts), Some(plugin)) if self.program(plugin.name).is_none() => facts(plugin.name),
            _ => &PluginFacts::UNKNOWN,
        }
    }

    /// Sets whether the settings of the node describe a cluster. A limit that omits its policy then gets a warning.
    #[must_use]
    pub fn with_cluster(self, is_in_cluster: bool) -> Self {
        Self { is_in_cluster, ..self }
    }

    /// Sets the beginning of generated API keys.
    #[must_use]
    pub fn with_key_prefix(self, key_prefix: String) -> Self {
        Self { key_prefix, ..self }
    }

    pub(crate) fn key_prefix(&self) -> &str {
        &self.key_prefix
    }

    pub(crate) fn is_in_cluster(&self) -> bool {
        self.is_in_cluster
    }

    /// Returns the warnings about a valid config that depend on the settings of the node.
    pub fn review(&self, name: &str, config: &Doc) -> Vec<String> {
        let name = self.without_label(name);
        let mut warnings = Vec::from_iter(self.config_reviews.iter().flat_map(|review| review.warnings(name, config)));
        if self.facts(name).has_functions() {
            warnings.extend(self.config_reviews.iter().flat_map(|review| review.function_warnings(config)));
        }
        warnings
    }

    /// Returns the `ConfigReview::advice` about a valid config.
    pub(crate) fn advice(&self, name: &str, config: &Doc) -> Vec<String> {
        let name = self.without_label(name);
        self.config_reviews.iter().filter_map(|review| review.advice(name, config)).collect()
    }

    /// Returns `kind` with the declaration that this node uses.
    pub fn declared(&self, kind: Kind) -> Kind {
        self.kinds.iter().copied().find(|other| *other == kind).unwrap_or(kind)
    }

    /// Returns the plugin that runs under a name, which may have a label.
    pub fn named(&self, name: &str) -> Option<&'static PluginDeclaration> {
        let find = |name: &str| self.iter().find(|plugin| plugin.name == name);
        find(name).or_else(|| {
            let plugin = find(PluginName::labelled_plugin(name)?)?;
            (self.labels(plugin.name) == Labels::Allowed).then_some(plugin)
        })
    }

    /// Returns the error text for a name that is an enabled plugin with a label that it cannot have.
    pub(crate) fn label_refusal(&self, name: &str) -> Option<String> {
        let PluginName { plugin, label: Some(label) } = PluginName::split(name) else { return None };
        if self.named(name).is_some() || self.named(plugin).is_none() {
            return None;
        }

        let name = shorten(name);
        Some(match self.labels(plugin) {
            Labels::Refused(reason) => format!(
                "'{name}': {plugin} cannot have a label, because {reason}; write '{plugin}', and use instance_name to \
                 tell its instances apart"
            ),
            Labels::Allowed => format!("'{name}' has the label '{}': {}", shorten(label), label_rule()),
        })
    }

    fn without_label<'n>(&self, name: &'n str) -> &'n str {
        self.named(name).map_or(name, |plugin| plugin.name)
    }

    pub fn iter(&self) -> impl Iterator<Item = &'static PluginDeclaration> + '_ {
        self.declarations.iter().copied()
    }

    /// Returns the error text for an enabled entity of the plugin `name` that must not be stored.
    pub fn refusal(&self, name: &str) -> Option<String> {
        let is_refused = self.policy == UnsupportedPlugins::Refuse && self.unsupported.contains(&name);
        is_refused.then(|| {
            format!(
                "this version of tidegate cannot run the plugin '{name}'; disable it with 'enabled: false', or set \
                 'unsupported_plugins = store' to store such plugins without effect"
            )
        })
    }

    /// Returns the notice for an enabled entity of the plugin `name` that is stored without effect.
    pub fn without_effect(&self, name: &str) -> Option<&'static str> {
        let is_stored = self.policy == UnsupportedPlugins::Store && self.unsupported.contains(&name);
        is_stored.then_some(Self::WITHOUT_EFFECT)
    }
}
