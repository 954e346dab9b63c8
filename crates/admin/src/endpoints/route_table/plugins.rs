//! The plugin entities of a configuration, by the routes and services that they are attached to.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use serde_json::Value;
use tidegate_base::pace;
use tidegate_core::plugin::chain::scoped_instances::RouteScope;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::PluginFacts;
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::kinds::plugin::{CONDITION, is_for_streams_only};
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugins::bundled::runs_for_streams;
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::answers::route_table::{ConsumerPlugins, RoutePlugin};
use crate::endpoints::route_table::source::EntitySource;

/// The members of a plugin entity that say whether it runs.
const SWITCHES: &[&str] = &["name", "enabled", "protocols"];
/// Maximum number of entries in each cache. A cache is there for the plugins that many routes share.
const CACHED_MAX: usize = 256;

pub(super) struct AttachedPlugins<'a> {
    source: &'a EntitySource,
    /// The enabled instances of consumers and groups by plugin name. Those outside the caller's scope count as 0.
    personal: OnceCell<HashMap<RouteScope, BTreeMap<String, InstanceCounts>>>,
    read: RefCell<HashMap<Uuid, Rc<StoredPlugin>>>,
    /// By `StoredPlugin::digest`, because most routes have plugins with the same few configs.
    fates: RefCell<HashMap<(u64, StrangerKey), StrangerFate>>,
}

pub(super) struct StoredPlugin {
    pub id: Uuid,
    pub name: String,
    pub facts: &'static PluginFacts,
    /// Whether the entity is in the scope of the caller.
    pub is_visible: bool,
    entity: Arc<Entity>,
    /// A hash of the name and the config.
    digest: u64,
    config: OnceCell<Value>,
    shown: OnceCell<RoutePlugin>,
}

/// What tells one `Stranger` from another.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct StrangerKey {
    pub sends_options: bool,
    /// The anonymous consumer.
    pub consumer: Option<Uuid>,
}

#[derive(Clone, Copy, Default)]
struct InstanceCounts {
    consumers: usize,
    groups: usize,
}

impl<'a> AttachedPlugins<'a> {
    pub(super) fn new(source: &'a EntitySource) -> Self {
        Self { source, personal: OnceCell::new(), read: RefCell::default(), fates: RefCell::default() }
    }

    /// `None` if the snapshot is of another revision, and has an instance that the catalog lacks.
    pub(super) fn get(&self, id: Uuid) -> Option<Rc<StoredPlugin>> {
        let mut cache = self.read.borrow_mut();
        if let Some(known) = cache.get(&id) {
            return Some(Rc::clone(known));
        }
        let entity = self.source.get(Kind::PLUGINS, id)?;
        let plugin = Rc::new(StoredPlugin::read(self.source.shows(&entity), entity));
        if cache.len() == CACHED_MAX {
            cache.clear();
        }
        cache.insert(id, Rc::clone(&plugin));
        Some(plugin)
    }

    /// Returns what a plugin does with the stranger that `key` stands for.
    pub(super) fn fate(
        &self,
        plugin: &StoredPlugin,
        key: StrangerKey,
        stranger: impl FnOnce() -> Stranger,
    ) -> StrangerFate {
        let mut cache = self.fates.borrow_mut();
        if cache.len() == CACHED_MAX {
            cache.clear();
        }
        cache.entry((plugin.digest, key)).or_insert_with(|| plugin.facts.fate_of(&stranger(), plugin.config())).clone()
    }

    /// Returns the instances for all clients whose scope includes a route, whether or not they run.
    pub(super) fn general(&self, route: &Entity) -> Vec<Rc<StoredPlugin>> {
        let ids = self.source.read(|draft| {
            let names = draft.plugin_names(PluginPlace::Global).into_iter();
            let mut ids = Vec::from_iter(names.flat_map(|name| draft.plugins_named(PluginPlace::Global, name)));
            ids.extend(
                [route.id()].into_iter().chain(route.reference("service")).flat_map(|it| draft.plugins_attached_to(it)),
            );
            ids
        });
        let plugins = Vec::from_iter(ids.into_iter().filter_map(|id| self.get(id)));
        scopes(route)
            .flat_map(|scope| plugins.iter().filter(move |it| scope_of(&it.entity) == scope))
            .cloned()
            .collect()
    }

    /// Returns the counts for each plugin that has instances of consumers or groups whose scope includes a route.
    pub(super) fn personal(&self, route: &Entity) -> Vec<ConsumerPlugins> {
        let personal = self.personal.get_or_init(|| self.count_personal());
        let mut by_name = BTreeMap::<&String, InstanceCounts>::new();
        for (name, counts) in scopes(route).filter_map(|scope| personal.get(&scope)).flatten() {
            let sum = by_name.entry(name).or_default();
            sum.consumers += counts.consumers;
            sum.groups += counts.groups;
        }
        let shown = |(name, sum): (&String, InstanceCounts)| ConsumerPlugins {
            name: name.clone(),
            consumers: sum.consumers,
            groups: sum.groups,
        };
        by_name.into_iter().map(shown).collect()
    }

    fn count_personal(&self) -> HashMap<RouteScope, BTreeMap<String, InstanceCounts>> {
        let mut personal = HashMap::<_, BTreeMap<_, InstanceCounts>>::new();
        if self.source.read(|draft| {
            [PluginPlace::Consumer, PluginPlace::Group].iter().all(|it| draft.plugin_names(*it).is_empty())
        }) {
            return personal;
        }
        for entity in self.source.all(Kind::PLUGINS) {
            pace::yield_point();
            let is_of_group = entity.reference("consumer_group").is_some();
            if !is_of_group && entity.reference("consumer").is_none() {
                continue;
            }
            let switches = entity.members(SWITCHES);
            if !is_enabled(&switches) || is_for_streams_only(&switches) {
                continue;
            }
            let counts = personal.entry(scope_of(&entity)).or_default().entry(name_of(&entity)).or_default();
            let count = if is_of_group { &mut counts.groups } else { &mut counts.consumers };
            *count += usize::from(self.source.shows(&entity));
        }
        personal
    }
}

impl StoredPlugin {
    pub(super) fn config(&self) -> &Value {
        self.config.get_or_init(|| self.entity.members(&["config"]).remove("config").unwrap_or_default())
    }

    pub(super) fn is_enabled(&self) -> bool {
        is_enabled(&self.entity.members(SWITCHES))
    }

    pub(super) fn runs_for_requests(&self) -> bool {
        !is_for_streams_only(&self.entity.members(SWITCHES))
    }

    pub(super) fn runs_for_streams(&self) -> bool {
        runs_for_streams(&self.entity.members(SWITCHES))
    }

    /// Returns the name of the instance's scope in the table, such as `global`, `service` or `route`.
    pub(super) fn scope(&self) -> &'static str {
        let scope = scope_of(&self.entity);
        match (scope.route, scope.service) {
            (None, None) => "global",
            (None, Some(_)) => "service",
            (Some(_), None) => "route",
            (Some(_), Some(_)) => "route and service",
        }
    }

    /// Returns the instance as the table shows it, with its loophole as the remark.
    pub(super) fn shown(&self) -> RoutePlugin {
        let describe = || RoutePlugin {
            id: self.id,
            name: self.name.clone(),
            kind: self.facts.protection_kind().map(Into::into),
            scope: self.scope().to_owned(),
            summary: self.facts.summary(self.config()),
            remark: self.facts.loophole(self.config()).map(str::to_owned),
            condition: self.entity.text_member(CONDITION).map(Into::into),
        };
        self.shown.get_or_init(describe).clone()
    }

    fn read(is_visible: bool, entity: Arc<Entity>) -> Self {
        let name = name_of(&entity);
        let mut hasher = DefaultHasher::new();
        entity.hash_members(&["name", "config"], &mut hasher);
        Self {
            id: entity.id(),
            facts: installed::facts(&name),
            name,
            is_visible,
            entity,
            digest: hasher.finish(),
            config: OnceCell::new(),
            shown: OnceCell::new(),
        }
    }
}

/// Returns the scopes that include a route.
fn scopes(route: &Entity) -> impl Iterator<Item = RouteScope> {
    let id = route.id();
    let services = std::iter::once(None).chain(route.reference("service").map(Some));
    services.flat_map(move |service| [None, Some(id)].map(|route| RouteScope { route, service }))
}

fn scope_of(plugin: &Entity) -> RouteScope {
    RouteScope { route: plugin.reference("route"), service: plugin.reference("service") }
}

fn name_of(plugin: &Entity) -> String {
    plugin.text_member("name").unwrap_or_default().into_owned()
}

fn is_enabled(plugin: &Doc) -> bool {
    *value_at(plugin, "enabled") != false
}
