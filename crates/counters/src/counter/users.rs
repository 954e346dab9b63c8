//! Maps the ids of recently seen, externally authenticated users to their names. Limits count these users by id.
//!
//! In this module, a *subject* is the user's name at the identity provider, not the hash that identifies a counter.
//!
//! The map has two generations. When the current one is full, it replaces the previous one. So a user stays in the map
//! while it sends requests, however many others come and go.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock};

use tidegate_base::lock::Lock;
use uuid::Uuid;

/// Maximum number of users in one generation. Two full generations take about 4 MB with names of the usual length.
const GENERATION_MAX: usize = 16_384;

#[derive(Default)]
pub struct RecentUsers {
    /// Fingerprints of the ids in the current generation. A request whose fingerprint is here skips the lock. Allocated
    /// for the first user.
    fingerprints: OnceLock<Box<[AtomicU64]>>,
    generations: Mutex<Generations>,
}

#[derive(Default)]
struct Generations {
    current: HashMap<Uuid, Arc<str>>,
    previous: HashMap<Uuid, Arc<str>>,
    /// The customers whose names are erased. They are in neither generation.
    erased: BTreeSet<Uuid>,
}

impl RecentUsers {
    /// Records a request of a user. Never waits: while another thread has the lock, a later request records the user.
    pub fn record(&self, id: Uuid, subject: &Arc<str>) {
        let fingerprints = self.fingerprints.get_or_init(|| (0..GENERATION_MAX).map(|_| AtomicU64::new(0)).collect());
        let (high, low) = id.as_u64_pair();
        let fingerprint = high ^ low;
        let slot = &fingerprints[low as usize % GENERATION_MAX];
        if slot.load(Relaxed) == fingerprint {
            return;
        }

        let Ok(mut generations) = self.generations.try_lock() else { return };
        if generations.current.len() >= GENERATION_MAX {
            generations.previous = std::mem::take(&mut generations.current);
            self.clear_fingerprints();
        }
        if !generations.erased.contains(&id) {
            generations.current.insert(id, Arc::clone(subject));
        }
        slot.store(fingerprint, Relaxed);
    }

    /// Returns the recorded users that have one of these `ids` or this `subject`, as a map from id to subject.
    pub fn find(&self, ids: &[Uuid], subject: Option<&str>) -> BTreeMap<Uuid, String> {
        let generations = self.generations.locked();
        let mut found = BTreeMap::new();
        for users in [&generations.previous, &generations.current] {
            let by_id = ids.iter().filter_map(|id| users.get_key_value(id));
            let by_subject =
                subject.into_iter().flat_map(|wanted| users.iter().filter(move |(_, it)| ***it == *wanted));
            found.extend(by_id.chain(by_subject).map(|(id, subject)| (*id, subject.to_string())));
        }
        found
    }

    /// Sets the ids of erased customers. Their subjects are removed, and are not recorded again.
    pub fn set_erased(&self, erased: BTreeSet<Uuid>) {
        let mut generations = self.generations.locked();
        generations.previous.retain(|id, _| !erased.contains(id));
        generations.current.retain(|id, _| !erased.contains(id));
        generations.erased = erased;
        self.clear_fingerprints();
    }

    pub fn is_erased(&self, id: Uuid) -> bool {
        self.generations.locked().erased.contains(&id)
    }

    fn clear_fingerprints(&self) {
        for slot in self.fingerprints.get().into_iter().flatten() {
            slot.store(0, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_users_is_bounded_and_displaces_no_active_one() {
        let users = RecentUsers::default();
        let [active, idle] = [1, 2].map(Uuid::from_u128);
        users.record(idle, &"idle".into());
        for number in 3..5 * GENERATION_MAX as u128 {
            if number % 1_000 == 3 {
                users.record(active, &"active".into());
            }
            users.record(Uuid::from_u128(number), &"other".into());
            assert_eq!(users.find(&[active], None).len(), 1, "{number}");
        }

        assert_eq!(users.find(&[idle], Some("active")), BTreeMap::from([(active, "active".to_owned())]));
        assert!(users.find(&[], Some("other")).len() <= 2 * GENERATION_MAX);
    }

    #[test]
    fn an_erased_user_has_no_subject_also_after_its_next_request() {
        let users = RecentUsers::default();
        let id = Uuid::from_u128(1);
        users.record(id, &"ann".into());
        users.set_erased([id].into());
        users.record(id, &"ann".into());
        assert!(users.is_erased(id) && users.find(&[id], Some("ann")).is_empty());

        users.set_erased(BTreeSet::new());
        users.record(id, &"ann".into());
        assert_eq!(users.find(&[id], None).len(), 1);
    }
}
