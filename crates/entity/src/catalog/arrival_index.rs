//! The entries of the index that `arrivals` searches, and the record of which of them are outdated.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};

use tidegate_base::lock::Lock;
use uuid::Uuid;

use crate::catalog::search::shortened;
use crate::kind::Kind;
use crate::kinds::plugin::CONDITION;
use crate::stored::Entity;

/// Maximum number of outdated routes and services that are remembered. With more, the next use builds a new index.
const OUTDATED_MAX: usize = 4_096;
/// The `owner` of a global plugin with a condition, which can tell any two routes apart.
pub(super) const ALL_ROUTES: Uuid = Uuid::max();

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

/// The index that a catalog shares with its views. It is at the version of the catalog or view that has used it last.
#[derive(Debug, Default)]
pub(super) struct ArrivalCache {
    /// Number of entries that this catalog has added to the log.
    pub version: u64,
    pub shared: Arc<SharedArrivals>,
    /// A change of a view must not enter the log of its catalog.
    is_of_view: bool,
}

#[derive(Debug, Default)]
pub(super) struct SharedArrivals {
    /// `None` before its first use. Locked while it is brought up to date, so writes never lock it.
    pub index: Mutex<Option<CachedIndex>>,
    log: Mutex<OwnerLog>,
}

#[derive(Debug)]
pub(super) struct CachedIndex {
    pub index: Arc<ArrivalIndex>,
    pub version: u64,
}

/// The routes and services that were written last, or whose plugins were.
#[derive(Debug, Default)]
struct OwnerLog {
    owners: VecDeque<Uuid>,
    /// Number of earlier entries, which are no longer in `owners`.
    dropped: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ArrivalIndex {
    /// The family of each route, by its class, a beginning and its id.
    pub entries: BTreeMap<EntryKey, Option<u64>>,
    pub of_route: BTreeMap<Uuid, RouteArrival>,
}

type EntryKey = (RouteClass, Arc<[u8]>, Uuid);

impl ArrivalCache {
    /// To be called for each entity that the catalog adds or removes.
    pub(super) fn outdate(&mut self, entity: &Entity) {
        let Some(owner) = owner(entity) else { return };
        if self.is_of_view {
            *self = Self::default();
        }

        let mut log = self.shared.log.locked();
        if log.owners.len() == OUTDATED_MAX {
            log.owners.pop_front();
            log.dropped += 1;
        }
        log.owners.push_back(owner);
        self.version += 1;
    }

    pub(super) fn for_view(&self) -> Self {
        Self { version: self.version, shared: Arc::clone(&self.shared), is_of_view: true }
    }

    /// Returns the routes and services whose entries differ in an index of an earlier or later `version`. `None` if the
    /// log no longer has them.
    pub(super) fn outdated_in(&self, version: u64) -> Option<BTreeSet<Uuid>> {
        let log = self.shared.log.locked();
        let skipped = usize::try_from(self.version.min(version).checked_sub(log.dropped)?).ok()?;
        let count = usize::try_from(self.version.abs_diff(version)).ok()?;
        Some(log.owners.iter().skip(skipped).take(count).copied().collect())
    }
}

impl ArrivalIndex {
    /// The route must have no entries.
    pub(super) fn insert(&mut self, route: Uuid, mut arrival: RouteArrival) {
        for beginning in &mut arrival.beginnings {
            if shortened(beginning).len() < beginning.len() {
                *beginning = shortened(beginning).into();
            }
            self.entries.insert((arrival.class, Arc::clone(beginning), route), arrival.family);
        }
        self.of_route.insert(route, arrival);
    }

    pub(super) fn remove(&mut self, route: Uuid) {
        let Some(RouteArrival { class, beginnings, .. }) = self.of_route.remove(&route) else { return };
        for beginning in beginnings {
            self.entries.remove(&(class, beginning, route));
        }
    }
}

impl RouteClass {
    /// Returns the least greater class of the same host.
    pub(super) fn successor(self) -> Option<Self> {
        match self.plugins.checked_add(1) {
            Some(plugins) => Some(Self { plugins, ..self }),
            None => Some(Self { port: self.port.checked_add(1)?, plugins: u64::MIN, ..self }),
        }
    }
}

/// Returns the route or the service whose arrivals depend on an entity.
pub(super) fn owner(entity: &Entity) -> Option<Uuid> {
    match entity.kind() {
        kind if kind == Kind::ROUTES || kind == Kind::SERVICES => Some(entity.id()),
        kind if kind == Kind::PLUGINS => {
            let is_personal = ["consumer", "consumer_group"].iter().any(|field| entity.reference(field).is_some());
            match entity.reference("route").or_else(|| entity.reference("service")) {
                _ if is_personal => None,
                None if entity.text_member(CONDITION).is_some() => Some(ALL_ROUTES),
                owner => owner,
            }
        }
        _ => None,
    }
}
