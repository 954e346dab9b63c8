//! The Machines and regions that replays have named, and that a pool lacks.
//!
//! Requests only leave the names here, and the monitor of targets looks them up in its next round. So the number of
//! queries does not depend on the number of requests.

use std::sync::Mutex;

use tidegate_base::lock::Lock;
use tidegate_entity::syntax::fly_names::{area_includes, is_region};
use tidegate_entity::syntax::fly_replay::Replay;

use crate::balancer::places::AddressPlace;
use crate::balancer::pool::AddressPool;

/// Maximum number of names in one round. Waiting replays add theirs again.
const NAMES_MAX: usize = 16;

/// The names for the next round. Each is a place with either a Machine or a region, which is a single DNS label.
#[derive(Debug, Default)]
pub struct MissingMachines(Mutex<Vec<AddressPlace>>);

impl MissingMachines {
    /// Adds the names in a replay for which the pool has no available address.
    pub fn add(&self, replay: &Replay, pool: &AddressPool) {
        let available = || {
            let all = pool.addresses.iter().zip(&pool.places);
            all.filter(|(address, _)| address.health.state().is_available()).map(|(_, place)| place)
        };
        for id in replay.instance.iter().chain(&replay.prefer_instance).map(String::as_str) {
            if is_label(id) && !available().any(|place| place.machine.as_deref() == Some(id)) {
                self.insert(AddressPlace { region: None, machine: Some(id.into()) });
            }
        }
        for area in &replay.regions {
            if available().any(|place| area_includes(area, place.region.as_deref().unwrap_or_default())) {
                break;
            }
            if is_region(area) {
                self.insert(AddressPlace { region: Some(area.as_str().into()), machine: None });
            }
        }
    }

    /// Removes all names, and returns them.
    pub fn take(&self) -> Vec<AddressPlace> {
        std::mem::take(&mut *self.0.locked())
    }

    fn insert(&self, name: AddressPlace) {
        let mut names = self.0.locked();
        if names.len() < NAMES_MAX && !names.contains(&name) {
            names.push(name);
        }
    }
}

fn is_label(id: &str) -> bool {
    id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-')
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_round_has_few_names_and_each_is_one_label() {
        let missing = MissingMachines::default();
        let add = |header: &str| missing.add(&Replay::from_header(header.as_bytes()).unwrap(), &AddressPool::default());
        add("instance=m1.vm.billing.internal.;region=fra.billing");
        assert_eq!(missing.take(), []);

        add("instance=m1;prefer_instance=m1;region=iad");
        assert_eq!(missing.take().len(), 2);

        for number in 0..100 {
            add(&format!("instance=m{number}"));
        }
        assert_eq!(missing.take().len(), NAMES_MAX);
    }
}
