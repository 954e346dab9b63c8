//! The searches of a draft for routes and plugins, through the indexes of `search`.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::lookup::Lookup;
use crate::catalog::search::{PluginPlace, SearchIndex, SearchKey, host_key, shortened};
use crate::kind::Kind;

/// If a path selects at most this many routes, a search does not try whether the host selects fewer.
const FEW_ROUTES: usize = 16;

/// The searches for routes return each route that can match, and some others. They leave out routes with an expression.
impl Draft<'_> {
    /// Returns the routes for the requests with this host whose path begins with `beginning`. `None` is any host.
    pub fn routes_near(&self, host: Option<&str>, beginning: &[u8]) -> Vec<Uuid> {
        let path = shortened(beginning);
        self.routes_by(host, |index| index.above(path).chain(index.below(path)).collect())
    }

    /// Returns the routes for the requests with this host and exactly this path.
    pub fn routes_for(&self, host: Option<&str>, path: &[u8]) -> Vec<Uuid> {
        self.routes_by(host, |index| index.above(shortened(path)).collect())
    }

    pub fn routes_with_expression(&self) -> Vec<Uuid> {
        self.record(Kind::ROUTES, Lookup::All);
        self.search(Kind::ROUTES, |index| index.with(SearchKey::Expression).collect())
    }

    pub fn plugins_named(&self, place: PluginPlace, name: &str) -> Vec<Uuid> {
        self.record(Kind::PLUGINS, Lookup::All);
        self.search(Kind::PLUGINS, |index| index.with(SearchKey::Plugin(place, name.into())).collect())
    }

    /// Returns the `Attached` plugins of a route, or those of a service that have no route.
    pub fn plugins_attached_to(&self, owner: Uuid) -> Vec<Uuid> {
        self.record(Kind::PLUGINS, Lookup::All);
        self.search(Kind::PLUGINS, |index| index.with(SearchKey::Owner(owner)).collect())
    }

    /// Returns the names of the plugins at a place, and perhaps those of plugins that this transaction has removed.
    pub fn plugin_names(&self, place: PluginPlace) -> BTreeSet<&str> {
        self.record(Kind::PLUGINS, Lookup::All);
        let mut names = BTreeSet::new();
        for table in [self.catalog, &self.written].into_iter().filter_map(|it| it.table(Kind::PLUGINS)) {
            let index = &table.search;
            names.extend(std::iter::successors(index.name_after(place, ""), |name| index.name_after(place, name)));
        }
        names
    }

    /// As `plugin_names`, for all places.
    pub fn all_plugin_names(&self) -> BTreeSet<&str> {
        let places = [PluginPlace::Global, PluginPlace::Attached, PluginPlace::Consumer, PluginPlace::Group];
        places.into_iter().flat_map(|place| self.plugin_names(place)).collect()
    }

    /// Returns the plugins whose `config.anonymous` is this id or username. This is no lookup, so a sign-up does not
    /// conflict with writes of plugins.
    pub fn plugins_with_anonymous(&self, consumer: &str) -> Vec<Uuid> {
        self.search(Kind::PLUGINS, |index| index.with(SearchKey::Anonymous(consumer.into())).collect())
    }

    /// Returns the plugins at these places that have a condition. This is no lookup.
    pub fn plugins_with_condition(&self, places: &[PluginPlace]) -> Vec<Uuid> {
        self.search(Kind::PLUGINS, |index| {
            places.iter().flat_map(|it| index.with(SearchKey::Conditional(*it))).collect()
        })
    }

    /// Returns the targets with the host of this address in lower case, and perhaps others. This is no lookup.
    pub fn targets_at(&self, address: &str) -> Vec<Uuid> {
        self.search(Kind::TARGETS, |index| index.with(SearchKey::Host(host_key(address).into())).collect())
    }

    /// Returns the routes that `by_path` selects, or those for the host if they are fewer.
    fn routes_by(&self, host: Option<&str>, by_path: impl Fn(&SearchIndex) -> Vec<Uuid>) -> Vec<Uuid> {
        self.record(Kind::ROUTES, Lookup::All);
        let name = host.map(host_key).filter(|name| !name.is_empty());
        self.search(Kind::ROUTES, |index| {
            let of_path = by_path(index);
            let Some(name) = name.filter(|_| of_path.len() > FEW_ROUTES) else { return of_path };
            let of_host = [name, ""].into_iter().flat_map(|name| index.with(SearchKey::Host(name.into())));
            let of_host = Vec::from_iter(of_host.take(of_path.len()));
            if of_host.len() < of_path.len() { of_host } else { of_path }
        })
    }

    /// Returns what `find` selects among the unchanged and the written entities, in ascending order.
    fn search(&self, kind: Kind, find: impl Fn(&SearchIndex) -> Vec<Uuid>) -> Vec<Uuid> {
        let unchanged = self.catalog.table(kind).map(|table| find(&table.search)).unwrap_or_default();
        let written = self.written.table(kind).map(|table| find(&table.search)).unwrap_or_default();
        let visible = unchanged.into_iter().filter(|id| !self.hidden.contains(&(kind, *id)));
        BTreeSet::from_iter(visible.chain(written)).into_iter().collect()
    }
}
