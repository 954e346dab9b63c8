//! Warnings about instances of a limit with a shadow mode that replace each other.
//!
//! Of the instances of a plugin in one `PluginLayer`, only the most specific runs. A shadow is in a layer of its own. So
//! it runs beside the enforcing instances during its trial, and competes with them when the trial ends.
//!
//! A replacement gets a warning only if it may admit more, and is more than another number for the same limit:
//!
//! | the written instance | among routes, services and the global scope | with a consumer or group |
//! |---|---|---|
//! | changes `shadow` | always | if a window is lost |
//! | any other | if a window is lost | never, because that is a tier |

use std::collections::HashMap;
use std::sync::Arc;

use serde_json::Value;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::search::PluginPlace;
use crate::declare::{FieldType, PluginFields};
use crate::kind::Kind;
use crate::kind::plugin_declaration::Plugins;
use crate::kind::plugin_facts::PluginFacts;
use crate::kind::plugin_facts::counting::PluginLayer;
use crate::kinds::plugin::plan_overlaps;
use crate::stored::Entity;
use crate::validate::rejection::Rejection;

/// Maximum number of instances with which a written one is compared. It bounds the time of a write.
const COMPARED_MAX: usize = 500;
/// Maximum number of warnings about one instance.
const WARNINGS_MAX: usize = 4;
/// The foreign keys of a plugin, in the order of their precedence.
const SCOPES: [&str; 4] = ["consumer", "consumer_group", "route", "service"];

/// Returns the entity with a kind and an id.
type Find<'a> = &'a dyn Fn(Kind, Uuid) -> Option<Arc<Entity>>;

/// The ids in the foreign keys of `SCOPES`.
type ScopeIds = [Option<Uuid>; 4];

/// The instances of a declarative configuration, by their plugin and scope.
pub(crate) struct LimitsByScope<'a>(HashMap<(&'static str, ScopeIds), &'a Entity>);

/// An instance whose config is not decoded yet.
#[derive(Clone, Copy)]
struct Placement<'a> {
    entity: &'a Entity,
    fields: &'static PluginFields,
    plugin: &'static str,
    scope: ScopeIds,
    /// As `scope`, with the service of the route.
    reach: ScopeIds,
}

/// An instance with its config.
struct LimitInstance<'a> {
    place: Placement<'a>,
    facts: &'static PluginFacts,
    is_enabled: bool,
    layer: PluginLayer,
    /// Without `shadow`, so that a trial is compared by what it would enforce, and without `namespace`, because two
    /// instances usually have counters of their own.
    config: Value,
}

/// Returns the warnings about a written entity. They name only the instances that are visible.
pub fn of_write(
    entity: &Entity,
    draft: &Draft<'_>,
    plugins: &Plugins,
    is_visible: &dyn Fn(&Entity) -> bool,
) -> Vec<String> {
    let find: Find<'_> = &|kind, id| draft.peek(kind, id).cloned();
    let Some(own) = LimitInstance::read(entity, plugins, find).filter(|own| own.is_enabled) else { return Vec::new() };
    let before = draft.peek_before(entity.kind(), entity.id()).and_then(|it| LimitInstance::read(it, plugins, find));
    let switched_from = before.filter(|before| before.layer.is_shadow != own.layer.is_shadow);
    let is_switched = switched_from.is_some();
    if own.place.is_tier() && !is_switched {
        return Vec::new();
    }

    let found = draft.peek_found(entity.kind(), |earlier| own.place.candidates(earlier, is_switched));
    let places = found.into_iter().filter_map(|other| Placement::of(other, plugins, find));
    let overlapping = places.filter(|other| other.overlaps(&own.place) && is_visible(other.entity));
    let mut others = Vec::from_iter(overlapping.take(COMPARED_MAX).map(|place| LimitInstance::at(place, plugins)));
    others.retain(|other| other.is_enabled);

    let mut warnings = Vec::new();
    if let Some(before) = switched_from.filter(|before| before.is_enabled && !before.layer.is_shadow)
        && let Some(returning) = before.replaced_among(&others)
        && returning.is_weakened_by(&before)
    {
        warnings.push(format!(
            "as a shadow, this {} no longer replaces {}, which is stricter and now applies in its place: to keep \
             the earlier limit, set config.shadow=false again",
            own.place.plugin,
            returning.describe(find)
        ));
    }

    let this = format!("this {}", own.place.plugin);
    if let Some(loser) = own.replaced_among(&others) {
        warnings.extend(own.replacement([&this, &loser.describe(find)], loser, is_switched));
    }
    let winners = others.iter().filter(|other| other.replaces(&own));
    let replacements = winners.filter_map(|it| it.replacement([&it.describe(find), &this], &own, is_switched));
    warnings.extend(replacements.take(WARNINGS_MAX));
    warnings
}

/// Returns the way out if a write was refused because its scope has an instance of the plugin.
pub fn of_rejection(kind: Kind, rejection: &Rejection, plugins: &Plugins) -> Option<String> {
    let Rejection::UniqueTaken { key } = rejection else { return None };
    kind.plugin_fields()?;
    let name = key.get("name")?.as_str()?;
    let Some(plugin) = with_shadow_mode(name, plugins) else {
        return Some(format!("a scope has only one {name}: edit the existing one with PATCH, or use another scope"));
    };
    Some(format!(
        "a scope has only one {plugin}, even if one of two is a shadow: edit the existing one; to try a limit beside it, \
         put the shadow on a wider or narrower scope, such as the service of a route or a route of a service, and end the \
         trial by copying its limits and deleting it"
    ))
}

impl<'a> LimitsByScope<'a> {
    pub(crate) fn new(entities: impl Iterator<Item = &'a Arc<Entity>>, plugins: &Plugins) -> Self {
        let places = entities.filter_map(|entity| Placement::of(entity, plugins, &|_, _| None));
        Self(places.filter(|place| !place.is_tier()).map(|place| ((place.plugin, place.scope), place.entity)).collect())
    }

    /// Returns the warning about the instance that an entity replaces.
    pub(crate) fn warning(&self, entity: &Entity, plugins: &Plugins, find: Find<'_>) -> Option<String> {
        let place = Placement::of(entity, plugins, find).filter(|place| !place.is_tier())?;
        let [.., route, service] = place.reach;
        let scopes = [[None, None, route, None], [None, None, None, service], [None; 4]];
        let wider = scopes.into_iter().filter(|scope| *scope != place.scope);
        let wider = wider.filter_map(|scope| LimitInstance::read(self.0.get(&(place.plugin, scope))?, plugins, find));
        let others = Vec::from_iter(wider.filter(|other| other.is_enabled));
        if others.is_empty() {
            return None;
        }

        let own = Some(LimitInstance::at(place, plugins)).filter(|own| own.is_enabled)?;
        let loser = own.replaced_among(&others)?;
        own.replacement([&format!("this {}", place.plugin), &loser.describe(find)], loser, false)
    }
}

impl<'a> Placement<'a> {
    /// Returns `None` unless the entity is an instance of a plugin with a shadow mode.
    fn of(entity: &'a Entity, plugins: &Plugins, find: Find<'_>) -> Option<Self> {
        let fields = entity.kind().plugin_fields()?;
        let plugin = with_shadow_mode(&entity.text_member(fields.name)?, plugins)?;
        let scope = SCOPES.map(|field| entity.reference(field));
        let [consumer, group, route, service] = scope;
        let service = service.or_else(|| find(owner_kind(entity, "route")?, route?)?.reference("service"));
        Some(Self { entity, fields, plugin, scope, reach: [consumer, group, route, service] })
    }

    fn is_tier(&self) -> bool {
        let [consumer, group, ..] = self.scope;
        consumer.or(group).is_some()
    }

    /// Returns the ids of the instances that may overlap this one, and of some other plugins.
    fn candidates(&self, draft: &Draft<'_>, with_tiers: bool) -> Vec<Uuid> {
        let mut ids = draft.plugins_named(PluginPlace::Global, self.plugin);
        let owners = match self.reach {
            [.., Some(route), service] => Vec::from_iter([route].into_iter().chain(service)),
            [.., None, Some(service)] => {
                let routes = owner_kind(self.entity, "route").map(|kind| draft.children(kind, "service", service));
                Vec::from_iter([service].into_iter().chain(routes.iter().flatten().map(|route| route.id())))
            }
            [.., None, None] => {
                ids.extend(draft.plugins_named(PluginPlace::Attached, self.plugin));
                Vec::new()
            }
        };
        ids.extend(owners.into_iter().flat_map(|owner| draft.plugins_attached_to(owner)));
        if with_tiers {
            ids.extend(draft.plugins_named(PluginPlace::Group, self.plugin));
            ids.extend(draft.plugins_named(PluginPlace::Consumer, self.plugin));
        }
        ids
    }

    /// Whether another instance of the same plugin can apply to the same request. Any consumer may join any group.
    fn overlaps(&self, other: &Placement<'_>) -> bool {
        let agrees = |(own, other): (Option<Uuid>, Option<Uuid>)| own.is_none() || other.is_none() || own == other;
        self.plugin == other.plugin
            && self.entity.id() != other.entity.id()
            && self.reach.into_iter().zip(other.reach).all(agrees)
    }

    /// Greater for the instance that runs.
    fn precedence(&self) -> (usize, [bool; 4]) {
        (self.scope.iter().flatten().count(), self.scope.map(|id| id.is_some()))
    }
}

impl<'a> LimitInstance<'a> {
    fn read(entity: &'a Entity, plugins: &Plugins, find: Find<'_>) -> Option<Self> {
        Some(Self::at(Placement::of(entity, plugins, find)?, plugins))
    }

    fn at(place: Placement<'a>, plugins: &Plugins) -> Self {
        let mut members = Value::from(place.entity.members(&[place.fields.enabled, place.fields.config]));
        let mut config = members[place.fields.config].take();
        let facts = plugins.facts(place.plugin);
        let layer = facts.layer(&config);
        if let Some(fields) = config.as_object_mut() {
            fields.retain(|name, _| name != "shadow" && name != "namespace");
        }
        Self { place, facts, is_enabled: members[place.fields.enabled] != false, layer, config }
    }

    /// Whether this instance runs in place of an overlapping one.
    fn replaces(&self, other: &LimitInstance<'_>) -> bool {
        self.layer == other.layer && self.place.precedence() > other.place.precedence()
    }

    /// Returns the overlapping instance that would run without this one.
    fn replaced_among<'o>(&self, others: &'o [LimitInstance<'o>]) -> Option<&'o LimitInstance<'o>> {
        let replaced = others.iter().filter(|other| self.replaces(other));
        // A tier can replace one instance on each route. Those that it weakens come first then.
        replaced.max_by_key(|it| (self.place.is_tier() && it.is_weakened_by(self), it.place.precedence()))
    }

    /// Whether `other` may admit a request that this instance refuses.
    fn is_weakened_by(&self, other: &LimitInstance<'_>) -> bool {
        self.facts.weakening(&self.config, &other.config).is_some()
    }

    /// Returns the warning that this instance replaces `loser`, by the table at the top of this file.
    fn replacement(&self, [first, second]: [&str; 2], loser: &LimitInstance<'_>, is_switched: bool) -> Option<String> {
        let own_windows = self.windows();
        let lost = loser.windows().into_iter().find(|window| !own_windows.contains(window));
        let is_tier = self.place.is_tier() || loser.place.is_tier();
        let is_suspect = match is_switched {
            true => lost.is_some() || !is_tier,
            false => lost.is_some() && !is_tier,
        };
        let has_own_warning = plan_overlaps::PLUGINS.contains(&self.place.plugin) && !self.layer.is_shadow;
        if !is_suspect || (lost.is_some() && has_own_warning) || !loser.is_weakened_by(self) {
            return None;
        }

        if self.layer.is_shadow {
            return Some(format!(
                "{first} replaces {second}, whose trial then misses these requests, because only the most specific \
                 shadow runs: try one limit after the other"
            ));
        }
        let limit = lost.map_or_else(|| "limit".to_owned(), |window| format!("limit {window}"));
        Some(format!(
            "{first} replaces {second}, whose {limit} then does not apply there, because only the most specific instance \
             of a plugin runs: to apply both, give {first} the limits of both"
        ))
    }

    /// Returns what tells the limits of an instance apart: the lengths of their windows, or their names.
    fn windows(&self) -> Vec<String> {
        let list = |field: &str| self.config[field].as_array().map_or(&[][..], Vec::as_slice);
        let lengths = list("window_size").iter().filter_map(Value::as_f64).map(|length_s| format!("per {length_s} s"));
        let names = list("limits").iter().filter_map(|limit| limit["name"].as_str().or(limit["period"].as_str()));
        lengths.chain(names.map(|name| format!("'{name}'"))).collect()
    }

    fn describe(&self, find: Find<'_>) -> String {
        let plugin = self.place.plugin;
        let mut owners = SCOPES.into_iter().zip(self.place.scope);
        let owner = owners.find_map(|(field, id)| owner_kind(self.place.entity, field).zip(id));
        let Some((kind, id)) = owner else { return format!("the global {plugin}") };
        let name = find(kind, id).and_then(|owner| Some(owner.text_member("name")?.into_owned()));
        format!("the {plugin} of /{}/{}", kind.name, name.unwrap_or_else(|| id.to_string()))
    }
}

/// Returns the kind to which a foreign key of an instance refers.
fn owner_kind(instance: &Entity, field: &str) -> Option<Kind> {
    let FieldType::Foreign { kind, .. } = instance.kind().field(field)?.field_type else { return None };
    Kind::named(kind)
}

/// Returns the name of a plugin if it is a bundled limit with the field `shadow`.
fn with_shadow_mode(name: &str, plugins: &Plugins) -> Option<&'static str> {
    let plugin = plugins.named(name)?;
    let has_field = plugin.config.fields.iter().any(|field| field.name == "shadow");
    (has_field && plugins.program(name).is_none()).then_some(plugin.name)
}
