//! Reads the list `cloned_plugins` of Kong's Enterprise edition. A clone is a plugin under another name, so its instances
//! get that name as their label: `acl-pre` with `ref: acl` becomes `acl.acl-pre`.
//!
//! Names that differ in Kong also differ here, or the document is refused. Otherwise one guard would replace another.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_base::pace;

use crate::declarative::config_entity::{ConfigEntity, PathStep};
use crate::declarative::errors::ConfigErrors;
use crate::declare::check::UNKNOWN;
use crate::declare::inert::is_blank;
use crate::declare::rules::value_at;
use crate::doc::Doc;
use crate::kind::plugin_declaration::{PluginDeclaration, Plugins};
use crate::kind::plugin_facts::labels::Labels;
use crate::kind::plugin_facts::protection::ProtectionKind;
use crate::kind::plugin_facts::{PluginCategory, PluginFacts};
use crate::kinds::enterprise::unknown_plugin;
use crate::kinds::plugin::name::{PluginName, label_rule};
use crate::syntax::excerpt::shorten;

pub(super) const CLONES: &str = "cloned_plugins";
const FIELDS: [&str; 10] =
    ["name", "ref", "priority", "id", "tags", "created_at", "updated_at", "ws_id", "_comment", "_ignore"];

/// Maximum number of clones, because each is compared with all other names. Kong allows five for each plugin.
const CLONES_MAX: usize = 500;
/// Maximum number of other plugins that a warning about the order names.
const NAMED_MAX: usize = 5;

/// The field of a clone that is wrong, and the error text.
type CloneError = (&'static str, String);

/// An entry of the list.
struct PluginClone {
    name: String,
    source: String,
    priority: Option<i64>,
}

/// A name that instances of the document have.
struct UsedName<'a> {
    in_kong: &'a str,
    here: String,
    priority_in_kong: i64,
    plugin: &'static PluginDeclaration,
    facts: &'static PluginFacts,
}

/// Renames the instances of the clones in `list`, and returns the warnings about what differs from Kong.
pub(super) fn apply(
    list: &Value,
    entities: &mut [ConfigEntity],
    plugins: &Plugins,
    errors: &mut ConfigErrors,
) -> Result<Vec<String>, ClonesRefused> {
    if is_blank(list) {
        return Ok(Vec::new());
    }
    let clones = read_all(list, plugins, errors)?;
    let instances = entities.iter().filter(|entity| is_instance(entity)).inspect(|_| pace::yield_point());
    let written: BTreeSet<String> = instances.filter_map(|entity| name_of(&entity.input())).collect();

    let mut used = Vec::from_iter(written.iter().filter_map(|name| UsedName::of_plugin(name, plugins)));
    let first_clone = used.len();
    let mut warnings = Vec::new();
    let mut is_refused = false;
    for (at, clone) in clones.iter().enumerate() {
        if !written.contains(&clone.name) {
            warnings.push(format!("{CLONES} '{}': no instance uses it, so it is left out", shorten(&clone.name)));
            continue;
        }
        match UsedName::of_clone(clone, &used, plugins) {
            Ok(name) => used.push(name),
            Err((field, text)) => {
                errors.put(&path(at), field, text.into());
                is_refused = true;
            }
        }
    }
    if is_refused {
        return Err(ClonesRefused);
    }

    let renamed = &used[first_clone..];
    warnings.extend(renamed.iter().flat_map(|name| name.warnings(&used)));
    rename(entities, &renamed.iter().map(|name| (name.in_kong, name.here.as_str())).collect());
    Ok(warnings)
}

/// The errors of the document say why. Its instances cannot be validated, because their plugins are unknown.
pub(super) struct ClonesRefused;

fn read_all(list: &Value, plugins: &Plugins, errors: &mut ConfigErrors) -> Result<Vec<PluginClone>, ClonesRefused> {
    let Some(entries) = list.as_array().filter(|entries| entries.len() <= CLONES_MAX) else {
        errors.put(&[], CLONES, format!("expected an array of at most {CLONES_MAX} clones").into());
        return Err(ClonesRefused);
    };

    let mut clones = Vec::new();
    for (at, entry) in entries.iter().enumerate() {
        let Some(entry) = entry.as_object() else {
            errors.put_at(&path(at), "expected a record".into());
            continue;
        };
        for field in entry.keys().filter(|field| !FIELDS.contains(&field.as_str())) {
            errors.put(&path(at), field, UNKNOWN.into());
        }
        match PluginClone::read(entry, &clones, plugins) {
            Ok(clone) => clones.push(clone),
            Err((field, text)) => errors.put(&path(at), field, text.into()),
        }
    }
    if clones.len() == entries.len() { Ok(clones) } else { Err(ClonesRefused) }
}

impl PluginClone {
    fn read(entry: &Doc, earlier: &[Self], plugins: &Plugins) -> Result<Self, CloneError> {
        let text = |field| match value_at(entry, field) {
            Value::String(text) => Ok(text.clone()),
            Value::Null => Err((field, "required field missing".to_owned())),
            _ => Err((field, "expected a string".to_owned())),
        };
        let name = text("name")?;
        let source = text("ref")?;
        let priority = match value_at(entry, "priority") {
            Value::Null => None,
            number => Some(number.as_i64().ok_or(("priority", "expected an integer".to_owned()))?),
        };

        if plugins.named(&name).is_some() || earlier.iter().any(|other| other.name == name) {
            return Err(("name", format!("a plugin or another clone has the name '{name}': rename this clone")));
        }
        Ok(Self { name, source, priority })
    }
}

impl<'a> UsedName<'a> {
    fn of_plugin(name: &'a str, plugins: &Plugins) -> Option<Self> {
        let plugin = plugins.named(name)?;
        let priority_in_kong = plugin.priority.into();
        Some(Self { in_kong: name, here: name.to_owned(), priority_in_kong, plugin, facts: plugins.facts(name) })
    }

    /// Fails unless the clone gets a name that none of the `others` has.
    fn of_clone(clone: &'a PluginClone, others: &[Self], plugins: &Plugins) -> Result<Self, CloneError> {
        let PluginClone { name, source, priority } = clone;
        let Some(plugin) = plugins.named(source).filter(|plugin| plugin.name == source.as_str()) else {
            return Err(("ref", unknown_plugin(source)));
        };

        let labels = plugins.labels(source);
        let here = match labels {
            Labels::Allowed => format!("{source}.{}", name.to_ascii_lowercase()),
            Labels::Refused(_) => source.clone(),
        };
        if plugins.named(&here).is_none_or(|found| found.name != plugin.name) {
            return Err(("name", format!("the name becomes a label, and {}: rename the clone", label_rule())));
        }
        if let Some(other) = others.iter().find(|other| other.here == here) {
            let other = shorten(other.in_kong);
            return Err(match labels {
                Labels::Allowed => ("name", format!("it becomes '{here}', as '{other}' does: rename the clone")),
                Labels::Refused(reason) => {
                    let way_out = format!("name all instances '{source}' if a narrower one may replace a wider one");
                    ("ref", format!("it cannot run beside '{other}', because {reason}: {way_out}"))
                }
            });
        }

        let priority_in_kong = priority.unwrap_or(plugin.priority.into());
        Ok(Self { in_kong: name, here, priority_in_kong, plugin, facts: plugins.facts(source) })
    }

    /// Returns the warnings about a clone.
    fn warnings(&self, all: &[Self]) -> Vec<String> {
        pace::yield_point();
        let Self { here, plugin, .. } = self;
        let subject = format!("{CLONES} '{}'", shorten(self.in_kong));
        let mut warnings = Vec::new();
        if here == plugin.name {
            warnings.push(format!("{subject}: its instances are named '{here}', because {here} cannot have a label"));
        }

        for (is_earlier, now, in_kong) in [(true, "before", "after"), (false, "after", "before")] {
            let swapped = all.iter().filter(|other| {
                (self.turn_here() < other.turn_here()) == is_earlier
                    && (self.turn_in_kong() < other.turn_in_kong()) != is_earlier
                    && self.may_affect(other)
            });
            let mut names = Vec::from_iter(swapped.take(NAMED_MAX + 1).map(|other| format!("'{}'", other.here)));
            if let Some(last) = names.get_mut(NAMED_MAX) {
                "others".clone_into(last);
            }
            if !names.is_empty() {
                let (priority, names) = (plugin.priority, names.join(", "));
                warnings.push(format!(
                    "{subject}: as '{here}' with the priority {priority} it runs {now} {names}, and in Kong {in_kong}; \
                     check that this order suits the requests that meet both"
                ));
            }
        }
        warnings
    }

    fn turn_in_kong(&self) -> (Reverse<i64>, Reverse<&str>) {
        (Reverse(self.priority_in_kong), Reverse(self.in_kong))
    }

    fn turn_here(&self) -> (Reverse<i32>, Reverse<&str>, PluginName<'_>) {
        (Reverse(self.plugin.priority), Reverse(self.plugin.name), PluginName::split(&self.here))
    }

    /// Whether the order of two plugins can matter. Only code runs at the same time as a log plugin, and a request must
    /// pass all instances of a restriction in any order.
    fn may_affect(&self, other: &Self) -> bool {
        let both = [self.facts, other.facts];
        if both.iter().any(|facts| facts.category == PluginCategory::Logs) {
            return both
                .iter()
                .any(|facts| matches!(facts.category, PluginCategory::Functions | PluginCategory::Custom));
        }
        self.plugin.name != other.plugin.name || self.facts.protection_kind() != Some(ProtectionKind::Restriction)
    }
}

fn rename(entities: &mut [ConfigEntity], names: &BTreeMap<&str, &str>) {
    for entity in entities.iter_mut().filter(|entity| is_instance(entity)) {
        pace::yield_point();
        let mut input = entity.input();
        if let Some(name) = name_of(&input).and_then(|name| names.get(name.as_str()).copied()) {
            input.insert("name".to_owned(), name.into());
            entity.fields = Value::Object(input).to_string().into();
        }
    }
}

fn is_instance(entity: &ConfigEntity) -> bool {
    entity.kind.plugin_fields().is_some()
}

fn name_of(instance: &Doc) -> Option<String> {
    value_at(instance, "name").as_str().map(str::to_owned)
}

fn path(at: usize) -> [PathStep; 2] {
    [PathStep::Member(CLONES), PathStep::Index(at)]
}
