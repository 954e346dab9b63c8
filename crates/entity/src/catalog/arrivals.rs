//! An index of routes by where their requests arrive: the server, and the beginning of the path there.
//!
//! With it, the review of a write finds the routes that lead to the same paths as a written one, without reading the others.
//! Where a route's requests arrive depends on facts about plugins that this crate lacks, so the caller supplies a
//! `Locator`. The catalog builds the index at its first use, and later locates only the routes that a write has concerned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::catalog::arrival_index::{ALL_ROUTES, ArrivalIndex, CachedIndex, RouteArrival, RouteClass, owner};
use crate::catalog::draft::Draft;
use crate::catalog::search::shortened;
use crate::kind::Kind;

/// Passes the arrival of each of these routes to the callback, unless the route forwards no request. The result may depend
/// only on the route, its service, the plugins for all consumers that are attached to these two, and the global plugins
/// with a condition.
pub type Locator = fn(&Draft<'_>, &[Uuid], &mut dyn FnMut(Uuid, RouteArrival));

/// The index of a draft: that of its catalog, and a second one for the routes that the draft has concerned.
pub struct Arrivals {
    unchanged: Arc<ArrivalIndex>,
    written: ArrivalIndex,
    /// The routes whose entries in `unchanged` do not count.
    hidden: BTreeSet<Uuid>,
}

impl Draft<'_> {
    /// All callers must pass the same `locator`. This is no lookup.
    pub fn arrivals(&self, locator: Locator) -> Arrivals {
        let unchanged = committed_index(&Draft::new(self.catalog, self.beginning().1), locator);

        let replaced = self.hidden.iter().filter_map(|(kind, id)| self.catalog.get(*kind, *id));
        let owners = BTreeSet::from_iter(replaced.chain(self.written.everything()).filter_map(|it| owner(it)));
        let hidden = concerned_routes(self, owners);
        let mut written = ArrivalIndex::default();
        locate(&mut written, self, &hidden, locator);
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

/// Brings the index of a catalog up to date. `draft` has no changes.
fn committed_index(draft: &Draft<'_>, locator: Locator) -> Arc<ArrivalIndex> {
    let cache = &draft.catalog.arrivals;
    let mut cached = cache.shared.index.locked();
    // The index is taken out, so that no half-updated one remains if the locator panics.
    let known = cached.take().and_then(|known| Some((known.index, cache.outdated_in(known.version)?)));
    let (mut index, routes) = match known {
        Some((index, outdated)) => (index, concerned_routes(draft, outdated)),
        None => (Arc::default(), draft.peek_all(Kind::ROUTES).map(|route| route.id()).collect()),
    };
    if !routes.is_empty() {
        locate(Arc::make_mut(&mut index), draft, &routes, locator);
    }
    *cached = Some(CachedIndex { index: Arc::clone(&index), version: cache.version });
    index
}

fn locate(index: &mut ArrivalIndex, draft: &Draft<'_>, routes: &BTreeSet<Uuid>, locator: Locator) {
    let routes = Vec::from_iter(routes.iter().copied());
    for route in &routes {
        index.remove(*route);
    }
    locator(draft, &routes, &mut |route, arrival| index.insert(route, arrival));
}

/// Adds the routes of the services among `owners`. The ids of the services remain, because a route may have the same id.
fn concerned_routes(draft: &Draft<'_>, mut owners: BTreeSet<Uuid>) -> BTreeSet<Uuid> {
    if owners.contains(&ALL_ROUTES) {
        owners.extend(draft.peek_all(Kind::ROUTES).map(|route| route.id()));
    }
    let services = owners.iter().filter(|id| draft.peek(Kind::SERVICES, **id).is_some());
    let routes = Vec::from_iter(services.flat_map(|id| draft.child_ids(Kind::ROUTES, "service", *id)));
    owners.extend(routes);
    owners
}
