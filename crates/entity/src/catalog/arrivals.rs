//! An index of routes by where their requests arrive: the server, and the beginning of the path there.
//!
//! With it, the review of a write finds the routes that lead to the same paths as a written one, without reading the others.
//! Where a route's requests arrive depends on facts about plugins that this crate lacks, so the caller supplies a
//! `Locator`. The catalog builds the index at its first use, and later locates only the routes that a write has concerned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::catalog::draft::Draft;
use crate::catalog::search::shortened;
use crate::kind::Kind;
use crate::stored::Entity;

/// Maximum number of outdated routes and services that are remembered. With more, the next use builds a new index.
const OUTDATED_MAX: usize = 4_096;

/// Passes the arrival of each of these routes to the callback, unless the route forwards no request. The result may depend
/// only on the route, its service, and the plugins for all consumers that are attached to these two.
pub type Locator = fn(&Draft<'_>, &[Uuid], &mut dyn FnMut(Uuid, RouteArrival));

#[derive(Clone, Debug)]
pub struct RouteArrival {
    pub class: RouteClass,
    /// Routes with the same number are known to have no path at the server in common. `None` makes no such claim.
    pub family: Option<u64>,
    /// Texts of which one begins each forwarded path.
    pub beginnings: Vec<Arc<[u8]>>,
}

/// The routes that lead to one server, and whose plugins treat a client without a credential alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RouteClass {
    /// A hash of the service's host.
    pub host: u64,
    pub port: u16,
    /// A hash of the plugins.
    pub plugins: u64,
}

/// The index of a draft: that of its catalog, and a second one for the routes that the draft has concerned.
pub struct Arrivals {
    unchanged: Arc<ArrivalIndex>,
    written: ArrivalIndex,
    /// The routes whose entries in `unchanged` do not count.
    hidden: BTreeSet<Uuid>,
}

/// The index of a catalog. `None` before its first use.
#[derive(Debug, Default)]
pub(super) struct ArrivalCache(Mutex<Option<CachedIndex>>);

#[derive(Debug)]
struct CachedIndex {
    index: Arc<ArrivalIndex>,
    /// The routes and services that were written since the last use, or whose plugins were.
    outdated: BTreeSet<Uuid>,
}

#[derive(Clone, Debug, Default)]
struct ArrivalIndex {
    /// The family of each route, by its class, a beginning and its id.
    entries: BTreeMap<EntryKey, Option<u64>>,
    of_route: BTreeMap<Uuid, RouteArrival>,
}

type EntryKey = (RouteClass, Arc<[u8]>, Uuid);

impl Draft<'_> {
    /// All callers must pass the same `locator`. This is no lookup.
    pub fn arrivals(&self, locator: Locator) -> Arrivals {
        let committed = Draft::new(self.catalog, self.beginning().1);
        let unchanged = self.catalog.arrivals.current(&committed, locator);

        let replaced = self.hidden.iter().filter_map(|(kind, id)| self.catalog.get(*kind, *id));
        let owners = BTreeSet::from_iter(replaced.chain(self.written.everything()).filter_map(|it| owner(it)));
        let hidden = concerned_routes(self, owners);
        let mut written = ArrivalIndex::default();
        written.locate(self, &hidden, locator);
        Arrivals { unchanged, written, hidden }
    }
}

impl Arrivals {
    pub fn of_route(&self, route: Uuid) -> Option<&RouteArrival> {
        if self.hidden.contains(&route) {
            self.written.of_route.get(&route)
        } else {
            self.unchanged.of_route.get(&route)
        }
    }

    /// Returns the classes of a host, each with one of its routes. `None` is any port.
    pub fn classes(&self, host: u64, port: Option<u16>) -> Vec<(RouteClass, Uuid)> {
        let first = RouteClass { host, port: port.unwrap_or(u16::MIN), plugins: u64::MIN };
        let last = RouteClass { host, port: port.unwrap_or(u16::MAX), plugins: u64::MAX };
        let mut classes = BTreeMap::new();
        for (index, hidden) in self.layers() {
            let mut next = Some(first);
            while let Some(start) = next {
                let mut keys = index.entries.range((start, Arc::default(), Uuid::nil())..).map(|(key, _)| key);
                let Some((class, _, route)) = keys.find(|(class, _, id)| *class > last || !hidden.contains(id)) else {
                    break;
                };
                if *class > last {
                    break;
                }
                classes.entry(*class).or_insert(*route);
                next = class.successor();
            }
        }
        classes.into_iter().collect()
    }

    /// Returns the routes of a class with a beginning that `path` begins with, and that is shorter.
    pub fn above<'s>(
        &'s self,
        class: RouteClass,
        path: &'s [u8],
        except: Option<u64>,
    ) -> impl Iterator<Item = Uuid> + 's {
        let path = shortened(path);
        (0..path.len()).rev().flat_map(move |len| self.from(class, &path[..len], except, <[u8]>::eq))
    }

    /// Returns the routes of a class with a beginning that begins with `path`. This and `above` leave out the family `except`.
    pub fn below<'s>(
        &'s self,
        class: RouteClass,
        path: &'s [u8],
        except: Option<u64>,
    ) -> impl Iterator<Item = Uuid> + 's {
        self.from(class, shortened(path), except, <[u8]>::starts_with)
    }

    /// Returns the routes from the beginning `start` on, for as long as their beginning `fits` it.
    fn from<'s>(
        &'s self,
        class: RouteClass,
        start: &'s [u8],
        except: Option<u64>,
        fits: fn(&[u8], &[u8]) -> bool,
    ) -> impl Iterator<Item = Uuid> + 's {
        self.layers().into_iter().flat_map(move |(index, hidden)| {
            let later = index.entries.range((class, Arc::from(start), Uuid::nil())..);
            let fitting = later.take_while(move |((own, beginning, _), _)| *own == class && fits(beginning, start));
            let unrelated = fitting.filter(move |(_, family)| except.is_none() || **family != except);
            unrelated.map(|((.., id), _)| *id).filter(move |id| !hidden.contains(id))
        })
    }

    /// Returns both indexes, each with the routes that do not count in it.
    fn layers(&self) -> [(&ArrivalIndex, &BTreeSet<Uuid>); 2] {
        static NONE: BTreeSet<Uuid> = BTreeSet::new();
        [(&self.written, &NONE), (&self.unchanged, &self.hidden)]
    }
}

impl ArrivalCache {
    /// To be called for each entity that the catalog adds or removes.
    pub(super) fn outdate(&mut self, entity: &Entity) {
        let Ok(cached) = self.0.get_mut() else { return *self = Self::default() };
        let Some(CachedIndex { outdated, .. }) = cached else { return };
        outdated.extend(owner(entity));
        if outdated.len() > OUTDATED_MAX {
            *cached = None;
        }
    }

    fn current(&self, catalog: &Draft<'_>, locator: Locator) -> Arc<ArrivalIndex> {
        let mut cached = self.0.locked();
        // If the locator panics, no half-updated index remains.
        let (mut index, routes) = match cached.take() {
            Some(CachedIndex { index, outdated }) => (index, concerned_routes(catalog, outdated)),
            None => (Arc::default(), catalog.peek_all(Kind::ROUTES).map(|route| route.id()).collect()),
        };
        if !routes.is_empty() {
            Arc::make_mut(&mut index).locate(catalog, &routes, locator);
        }
        *cached = Some(CachedIndex { index: Arc::clone(&index), outdated: BTreeSet::new() });
        index
    }
}

impl ArrivalIndex {
    fn locate(&mut self, draft: &Draft<'_>, routes: &BTreeSet<Uuid>, locator: Locator) {
        for id in routes {
            let Some(RouteArrival { class, beginnings, .. }) = self.of_route.remove(id) else { continue };
            for beginning in beginnings {
                self.entries.remove(&(class, beginning, *id));
            }
        }
        locator(draft, &Vec::from_iter(routes.iter().copied()), &mut |id, mut arrival| {
            for beginning in &mut arrival.beginnings {
                if shortened(beginning).len() < beginning.len() {
                    *beginning = shortened(beginning).into();
                }
                self.entries.insert((arrival.class, Arc::clone(beginning), id), arrival.family);
            }
            self.of_route.insert(id, arrival);
        });
    }
}

impl RouteClass {
    /// Returns the least greater class of the same host.
    fn successor(self) -> Option<Self> {
        match self.plugins.checked_add(1) {
            Some(plugins) => Some(Self { plugins, ..self }),
            None => Some(Self { port: self.port.checked_add(1)?, plugins: u64::MIN, ..self }),
        }
    }
}

/// Returns the route or the service whose arrivals depend on an entity.
fn owner(entity: &Entity) -> Option<Uuid> {
    match entity.kind() {
        kind if kind == Kind::ROUTES || kind == Kind::SERVICES => Some(entity.id()),
        kind if kind == Kind::PLUGINS => {
            let is_personal = ["consumer", "consumer_group"].iter().any(|field| entity.reference(field).is_some());
            if is_personal { None } else { entity.reference("route").or_else(|| entity.reference("service")) }
        }
        _ => None,
    }
}

/// Adds the routes of the services among `owners`. The ids of the services remain, because a route may have the same id.
fn concerned_routes(draft: &Draft<'_>, mut owners: BTreeSet<Uuid>) -> BTreeSet<Uuid> {
    let services = owners.iter().filter(|id| draft.peek(Kind::SERVICES, **id).is_some());
    let routes = Vec::from_iter(services.flat_map(|id| draft.child_ids(Kind::ROUTES, "service", *id)));
    owners.extend(routes);
    owners
}
