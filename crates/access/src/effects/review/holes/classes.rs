//! Sorts routes into the classes of the catalog's index of arrivals: by their server, and by what their plugins do.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use tidegate_base::pace;
use tidegate_core::router::flavor::RouteOrder;
use tidegate_entity::catalog::arrival_index::{RouteArrival, RouteClass};
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::catalog::search::PluginPlace;
use tidegate_entity::declare::rules::value_at;
use tidegate_entity::kind::plugin_facts::PluginFacts;
use tidegate_entity::kind::plugin_facts::forwarding::ForwardedPath;
use tidegate_entity::kind::plugin_facts::protection::ProtectionKind;
use tidegate_entity::kind::plugin_facts::stranger::{Stranger, StrangerFate};
use tidegate_entity::kinds::streams::has_stream_protocol;
use tidegate_entity::{Doc, Entity, Kind};
use tidegate_plugins::installed;
use uuid::Uuid;

use crate::area::{RouteArea, strings};
use crate::effects::attached::AttachedPlugin;
use crate::effects::labels;
use crate::effects::review::holes::servers::Address;
use crate::effects::review::holes::way::Joining;
use crate::effects::review::passage::restricts;
use crate::effects::review::variants::{Coverage, replace_expression};

/// The members of a route, besides its service, on which its arrival depends.
const ROUTE_MEMBERS: &[&str] = &["protocols", "paths", "expression", "strip_path", "path_handling"];
/// The members by which a client can choose between two routes for the same method and path.
const CLIENT_MEMBERS: &[&str] = &["hosts", "headers", "snis"];
/// Maximum number of plugins, and of services, whose outline one run remembers.
const REMEMBERED_MAX: usize = 1_024;

/// What one or several plugins do to the request of a stranger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    /// Equal for plugins that do the same.
    hash: u64,
    path: ForwardedPath,
}

struct Locating<'d> {
    draft: &'d Draft<'d>,
    /// By a hash of the plugin's members. Most routes have plugins with the same few configs.
    plugins: HashMap<u64, Option<Outline>>,
    services: HashMap<Uuid, Option<ServedBy>>,
    /// The plugins with a condition, by their route or else their service. `None` has the global ones.
    conditional: HashMap<Option<Uuid>, Vec<AttachedPlugin>>,
}

#[derive(Clone)]
struct ServedBy {
    entity: Arc<Entity>,
    address: Address,
    plugins: Outline,
}

/// The `Locator` of the index.
pub(super) fn locate(draft: &Draft<'_>, routes: &[Uuid], add: &mut dyn FnMut(Uuid, RouteArrival)) {
    let mut locating =
        Locating { draft, plugins: HashMap::new(), services: HashMap::new(), conditional: HashMap::new() };
    for id in draft.plugins_with_condition(&[PluginPlace::Global, PluginPlace::Attached]) {
        if let Some(plugin) = draft.get(Kind::PLUGINS, id).and_then(|it| AttachedPlugin::read(&it, false))
            && can_matter(plugin.facts)
        {
            let owner = plugin.attachment.route.or(plugin.attachment.service);
            locating.conditional.entry(owner).or_default().push(plugin);
        }
    }
    for id in routes.iter().copied() {
        pace::yield_point();
        if let Some(arrival) = locating.arrival(id) {
            add(id, arrival);
        }
    }
}

/// Whether instances of a plugin can keep strangers out, or change the forwarded request.
pub(super) fn can_matter(facts: &PluginFacts) -> bool {
    facts.forwarding.is_some() || facts.protection_kind().is_some_and(|kind| kind != ProtectionKind::Limit)
}

impl Outline {
    /// Even an instance that does nothing has an outline, because it replaces a wider one.
    pub(super) fn of(plugin: &AttachedPlugin) -> Self {
        let stranger = Stranger::default();
        let fate = plugin.facts.fate_of(&stranger, plugin.config());
        let guest = if let StrangerFate::PassesAs(guest) = &fate { Some(guest) } else { None };
        let path = if plugin.condition.is_some() { plugin.occasional_path() } else { plugin.forwarded_path() };

        let mut hasher = DefaultHasher::new();
        // A plugin with a route and a service runs only while that route has that service.
        let required_service = plugin.attachment.route.and(plugin.attachment.service);
        (&plugin.name, plugin.traffic, required_service).hash(&mut hasher);
        (std::mem::discriminant(&fate), guest, restricts(plugin, &stranger)).hash(&mut hasher);
        (std::mem::discriminant(&path), plugin.identity_headers()).hash(&mut hasher);
        plugin.condition.as_ref().map(|it| (it.text(), plugin.forwarded_path())).hash(&mut hasher);
        Self { hash: hasher.finish(), path }
    }
}

impl Locating<'_> {
    fn arrival(&mut self, id: Uuid) -> Option<RouteArrival> {
        let route = self.draft.get(Kind::ROUTES, id)?;
        let service = self.service(route.reference("service")?)?;
        let mut members = route.members(ROUTE_MEMBERS);
        if has_stream_protocol(&members) {
            return None;
        }
        let is_expression = replace_expression(&mut members);
        let own = self.plugins_of(id);
        // The rotation tells a plugin of the route from the same plugin of the service.
        let plugins = own.hash.rotate_left(1) ^ service.plugins.hash ^ self.conditions_on(&route, &service.entity);
        let class = RouteClass { host: service.address.host_hash(), port: service.address.port, plugins };

        let joining = Joining::of(&members, &service.entity, RouteOrder::ByPriority);
        let is_v1 = *value_at(&members, "path_handling") == "v1";
        let keeps_paths = !joining.strips || strings(&members, "paths").all(|path| path == "/");
        let (beginnings, has_family) = match (own.path, service.plugins.path) {
            (ForwardedPath::Unchanged, ForwardedPath::Unchanged) if keeps_paths && !is_v1 => {
                (beginnings(&members, &joining), !is_expression)
            }
            (ForwardedPath::Unchanged, ForwardedPath::Unchanged) => (vec![joining.stem()], false),
            (fixed @ ForwardedPath::Fixed(_), ForwardedPath::Unchanged) => {
                (vec![joining.with_path(&fixed).stem()], false)
            }
            _ => (vec![String::new()], false),
        };

        // Routes that forward whole paths alike, and match the same clients, leave each path to one of them.
        let family = has_family.then(|| {
            let mut hasher = DefaultHasher::new();
            joining.stem().hash(&mut hasher);
            route.hash_members(CLIENT_MEMBERS, &mut hasher);
            hasher.finish()
        });
        let beginnings = beginnings.iter().map(|beginning| beginning.as_bytes().into()).collect();
        Some(RouteArrival { class, family, beginnings })
    }

    /// Returns a hash of what a route makes of the conditions of its plugins.
    fn conditions_on(&self, route: &Entity, service: &Entity) -> u64 {
        let owners = [Some(route.id()), Some(service.id()), None];
        let mut sum = 0_u64;
        for plugin in owners.iter().filter_map(|owner| self.conditional.get(owner)).flatten() {
            let labels = labels::of_route(route, Some(service));
            let mut hasher = DefaultHasher::new();
            (&plugin.name, plugin.rank(), plugin.runs(&labels).ok()).hash(&mut hasher);
            Coverage::of(plugin, Some(route), &labels).hash(&mut hasher);
            sum = sum.wrapping_add(hasher.finish());
        }
        sum
    }

    /// `None` for a disabled service.
    fn service(&mut self, id: Uuid) -> Option<ServedBy> {
        if let Some(known) = self.services.get(&id) {
            return known.clone();
        }
        let entity = self.draft.get(Kind::SERVICES, id);
        let enabled = entity.filter(|it| *value_at(&it.members(&["enabled"]), "enabled") != false);
        let service =
            enabled.map(|it| ServedBy { address: Address::of_service(&it), plugins: self.plugins_of(id), entity: it });
        remember(&mut self.services, id, service)
    }

    /// Returns the sum of the plugins for all consumers that are attached to a route or a service.
    fn plugins_of(&mut self, owner: Uuid) -> Outline {
        let mut sum = Outline { hash: 0, path: ForwardedPath::Unchanged };
        for id in self.draft.plugins_attached_to(owner) {
            let Some(outline) = self.draft.get(Kind::PLUGINS, id).and_then(|plugin| self.outline(&plugin)) else {
                continue;
            };
            sum.hash = sum.hash.wrapping_add(outline.hash);
            // Of two plugins that change the path, the order decides, which the index does not know.
            if outline.path != ForwardedPath::Unchanged {
                sum.path = if sum.path == ForwardedPath::Unchanged { outline.path } else { ForwardedPath::Unknown };
            }
        }
        sum
    }

    fn outline(&mut self, plugin: &Arc<Entity>) -> Option<Outline> {
        if !can_matter(installed::facts(&plugin.text_member("name")?)) {
            return None;
        }
        let mut hasher = DefaultHasher::new();
        plugin.reference("route").is_some().hash(&mut hasher);
        plugin.hash_members(&["name", "enabled", "protocols", "service", "config", "condition"], &mut hasher);
        let key = hasher.finish();
        if let Some(known) = self.plugins.get(&key) {
            return known.clone();
        }
        remember(&mut self.plugins, key, AttachedPlugin::read(plugin, false).map(|it| Outline::of(&it)))
    }
}

fn beginnings(route: &Doc, joining: &Joining) -> Vec<String> {
    let paths = RouteArea::of(route).map(|area| area.paths).unwrap_or_default();
    paths.iter().map(|path| joining.beginning(&path.literal)).collect()
}

fn remember<K: Hash + Eq, V: Clone>(known: &mut HashMap<K, V>, key: K, value: V) -> V {
    if known.len() == REMEMBERED_MAX {
        known.clear();
    }
    known.insert(key, value.clone());
    value
}
