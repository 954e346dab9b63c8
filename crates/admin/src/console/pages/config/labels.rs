//! The label in the form of a plugin, and the question "in addition, or instead?" about a new instance.

use maud::{Html, html};
use serde_json::Value;
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kind::plugin_declaration::{PluginDeclaration, Plugins};
use tidegate_entity::kind::plugin_facts::labels::Labels;
use tidegate_entity::kinds::plugin::free_name::free_name;
use tidegate_entity::kinds::plugin::name::PluginName;
use tidegate_entity::validate::foreign_id;
use tidegate_entity::{Entity, Kind};
use uuid::Uuid;

use crate::console::pages::config::effects::spoken_scope;
use crate::console::pages::config::form::model::{FormControl, FormField, ScalarType};
use crate::console::pages::config::stored::StoredEntities;
use crate::console::parts::{self, units};

/// The field of the form. Entities have the label in their `name`.
pub(super) const LABEL: &str = "label";
/// The label for an instance in addition, unless a plugin has it.
const SUGGESTED: &str = "extra";
/// Number of other instances that the question names.
const NAMED_MAX: usize = 5;

/// The stored instances that have the name of a new one, and some of its requests.
pub(super) struct Namesakes {
    name: String,
    /// The one with the same scope. The Admin API refuses a second one.
    pub twin: Option<Uuid>,
    /// Those with other scopes. For a request, only the narrowest of them and the new one runs.
    others: Vec<(Uuid, InstanceScope)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct InstanceScope {
    route: Option<Uuid>,
    service: Option<Uuid>,
    consumer: Option<Uuid>,
    group: Option<Uuid>,
}

/// Adds the field to the form of a plugin that can have labels.
pub(super) fn add_field(form: &mut FormField, plugin: Option<&PluginDeclaration>, plugins: &Plugins) {
    if plugin.is_some_and(|plugin| plugins.labels(plugin.name) == Labels::Allowed)
        && let FormControl::Record(members) = &mut form.control
    {
        let about = "Optional, such as `login`. Instances with different labels all run. Of those with the same label or \
            none, only the one with the narrowest scope runs.";
        let control = FormControl::Text { scalar: ScalarType::String, is_long: false };
        members.push(FormField { description: Some(about), ..FormField::plain(LABEL, control) });
    }
}

pub(super) fn field(form: &FormField) -> Option<&FormField> {
    form.members().iter().find(|field| field.name == LABEL)
}

/// Puts the label in a plugin's name into the values of a form, if the form has the field.
pub(super) fn fill_in(values: &mut Value, form: &FormField, name: Option<&str>) {
    if field(form).is_some() {
        values[LABEL] = name.and_then(|name| PluginName::split(name).label).into();
    }
}

pub(super) fn name(plugin: &PluginDeclaration, label: Option<&str>) -> String {
    match label.map(str::trim) {
        None | Some("") => plugin.name.to_owned(),
        Some(label) => format!("{}.{label}", plugin.name),
    }
}

/// Returns a label that no instance of the plugin has, including those that the visitor does not see.
pub(super) fn free(stored: StoredEntities<'_>, plugin: &PluginDeclaration) -> Option<String> {
    let name = stored.0.handles().ledger.read(|catalog| {
        let draft = Draft::new(catalog, unix_s());
        let in_use = draft.all_plugin_names();
        free_name(plugin.name, SUGGESTED, &|name| in_use.contains(name))
    })?;
    PluginName::split(&name).label.map(str::to_owned)
}

impl Namesakes {
    /// `new`: the body that creates the instance.
    pub(super) fn of(stored: StoredEntities<'_>, new: &Value) -> Self {
        let name = new["name"].as_str().unwrap_or_default().to_owned();
        let facts = stored.0.handles().plugins.facts(&name);
        let scope = InstanceScope::read(|field| foreign_id(&new[field]));
        let competes = |other: &Entity| {
            let other = Value::from(other.members(&["enabled", "config"]));
            [new, &other].iter().all(|it| it["enabled"] != false)
                && facts.layer(&new["config"]) == facts.layer(&other["config"])
        };

        let mut twin = None;
        let mut others = Vec::new();
        for other in stored.all(Kind::PLUGINS).iter().filter(|it| it.text_member("name").is_some_and(|it| it == name)) {
            let other_scope = InstanceScope::read(|field| other.reference(field));
            if other_scope == scope {
                twin = Some(other.id());
            } else if scope.overlaps(other_scope, stored) && competes(other) {
                others.push((other.id(), other_scope));
            }
        }
        Self { name, twin, others }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.twin.is_none() && self.others.is_empty()
    }

    /// Returns the question with the buttons that answer it.
    pub(super) fn question(&self, stored: StoredEntities<'_>, buttons: Html) -> Html {
        let content = html! {
            @if let Some(twin) = self.twin {
                p { "This scope already has " (stored.link(Kind::PLUGINS, twin)) "." }
            } @else {
                p { "Some of the same requests already have " code { (parts::text(&self.name)) } ":" }
                ul {
                    @for (id, scope) in self.others.iter().take(NAMED_MAX) {
                        li { (stored.link(Kind::PLUGINS, *id)) " for " (scope.spoken(stored)) }
                    }
                    @if self.others.len() > NAMED_MAX {
                        li { "and " (units::count((self.others.len() - NAMED_MAX) as u64)) " more" }
                    }
                }
            }
            p { strong { "In addition:" } " the new instance gets a label of its own, and both run." }
            p {
                strong { "Instead:" }
                @if self.twin.is_some() {
                    " the existing instance gets the values that you have entered."
                } @else {
                    " of the instances with this name, only the one with the narrowest scope runs for a request."
                }
            }
            div.row { (buttons) }
        };
        parts::card("In addition, or instead?", content)
    }
}

impl InstanceScope {
    fn read(reference: impl Fn(&'static str) -> Option<Uuid>) -> Self {
        Self {
            route: reference("route"),
            service: reference("service"),
            consumer: reference("consumer"),
            group: reference("consumer_group"),
        }
    }

    /// Whether a request can be in both scopes. Two groups count as separate, because they are alternative plans.
    fn overlaps(self, other: Self, stored: StoredEntities<'_>) -> bool {
        let agree = |one: Option<Uuid>, other: Option<Uuid>| one.zip(other).is_none_or(|(one, other)| one == other);
        let serves = |route: Option<Uuid>, service: Option<Uuid>| {
            route.zip(service).is_none_or(|(route, service)| {
                stored.entity(Kind::ROUTES, route).is_none_or(|route| route.reference("service") == Some(service))
            })
        };
        let belongs = |consumer: Option<Uuid>, group: Option<Uuid>| {
            consumer.zip(group).is_none_or(|(consumer, group)| {
                let memberships = stored.of_consumer(Kind::CONSUMER_GROUP_CONSUMERS, consumer);
                memberships.iter().any(|membership| membership.reference("consumer_group") == Some(group))
            })
        };
        agree(self.route, other.route)
            && agree(self.service, other.service)
            && agree(self.consumer, other.consumer)
            && agree(self.group, other.group)
            && serves(self.route, other.service)
            && serves(other.route, self.service)
            && belongs(self.consumer, other.group)
            && belongs(other.consumer, self.group)
    }

    fn spoken(self, stored: StoredEntities<'_>) -> Html {
        let parents = [
            (Kind::ROUTES, self.route),
            (Kind::SERVICES, self.service),
            (Kind::CONSUMERS, self.consumer),
            (Kind::CONSUMER_GROUPS, self.group),
        ];
        spoken_scope(stored, &Vec::from_iter(parents.into_iter().filter_map(|(kind, id)| Some((kind, id?)))))
    }
}
