//! Keeps the places of a Fly app's addresses. An address belongs to one Machine for as long as it is in DNS, so only new
//! addresses cause queries.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tidegate_base::backoff::Backoff;
use tidegate_core::balancer::places::{AddressPlace, AppPlaces};
use tidegate_core::balancer::resolved_hosts::HostAddress;

use crate::upstream::resolve::name_service::ResolveError;

/// The pauses between searches for the places of the same addresses.
const PAUSES: Backoff = Backoff::from_ms(1_000, 60_000);
/// Maximum number of Machines and regions that are looked up in each round because the name of their app lacks them.
const UNLISTED_MAX: usize = 16;

/// The places of the addresses of one host name.
#[derive(Clone, Default)]
pub(super) struct LocatedHost {
    addresses: Arc<[HostAddress]>,
    /// `None` before the first search, and if the name server is not that of Fly.io.
    pub places: Option<AppPlaces>,
    /// The end of the last search for these addresses, and the pause after it.
    searched: Option<(Instant, Duration)>,
    /// The Machines and regions that only their own names have revealed.
    unlisted: Vec<AddressPlace>,
}

impl LocatedHost {
    /// Returns the Machines and regions to look up in this round. An unlisted one is used only while its name resolves.
    pub(super) fn lookups(&self, mut missing: Vec<AddressPlace>) -> Vec<AddressPlace> {
        if self.places.is_none() {
            return Vec::new();
        }
        missing.retain(|place| !self.unlisted.contains(place));
        missing.extend_from_slice(&self.unlisted);
        missing
    }

    /// Stores the results of `lookups`. Returns their addresses together with the `listed` ones.
    pub(super) fn looked_up(
        &mut self,
        mut listed: Vec<HostAddress>,
        found: &[(Vec<IpAddr>, AddressPlace)],
    ) -> Arc<[HostAddress]> {
        let is_listed = |ip: &IpAddr| listed.iter().any(|address| address.ip == *ip);
        let unlisted = found.iter().filter(|(ips, _)| !ips.iter().all(is_listed));
        self.unlisted = unlisted.map(|(_, place)| place.clone()).take(UNLISTED_MAX).collect();

        for (ips, name) in found {
            for ip in ips {
                let place = self.places.get_or_insert_default().entry(*ip).or_default();
                place.region = name.region.clone().or(place.region.take());
                place.machine = name.machine.clone().or(place.machine.take());
                listed.push((*ip).into());
            }
        }
        listed.sort_unstable();
        listed.dedup();
        listed.into()
    }

    /// Sets the current addresses. Returns whether their places have to be searched now.
    pub(super) fn needs_search(&mut self, addresses: &Arc<[HostAddress]>, now: Instant) -> bool {
        if self.addresses != *addresses {
            self.addresses = Arc::clone(addresses);
            self.searched = None;
            self.retain_current();
        }
        let is_whole = |place: &AddressPlace| place.region.is_some() && place.machine.is_some();
        let is_known =
            |address: &HostAddress| self.places.as_ref().and_then(|all| all.get(&address.ip)).is_some_and(is_whole);
        !addresses.iter().all(is_known) && self.searched.is_none_or(|(ended, pause)| now >= ended + pause)
    }

    /// Stores the result of a DNS search. Returns true if it newly shows that DNS has no regions for this host.
    pub(super) fn searched(&mut self, result: Result<AppPlaces, ResolveError>, now: Instant) -> bool {
        let before = self.searched.map(|(_, pause)| pause);
        self.searched = Some((now, before.map_or(PAUSES.first, |pause| PAUSES.after(pause))));
        let had_places = self.places.is_some();
        match result {
            Ok(places) => self.places = Some(places),
            Err(ResolveError::Failed(_)) => _ = self.places.get_or_insert_default(),
            Err(ResolveError::NotFound) => self.places = self.places.take().filter(|places| !places.is_empty()),
        }
        self.retain_current();
        self.places.is_none() && (before.is_none() || had_places)
    }

    fn retain_current(&mut self) {
        if let Some(places) = &mut self.places {
            places.retain(|ip, _| self.addresses.iter().any(|address| address.ip == *ip));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(lasts: &[u8]) -> Arc<[HostAddress]> {
        lasts.iter().map(|last| IpAddr::from([10, 0, 0, *last]).into()).collect()
    }

    fn places(lasts: &[u8]) -> AppPlaces {
        let place = AddressPlace { region: Some("fra".into()), machine: Some("m".into()) };
        addresses(lasts).iter().map(|address| (address.ip, place.clone())).collect()
    }

    #[test]
    fn only_addresses_without_a_place_are_searched_and_ever_more_seldom() {
        let (mut host, start) = (LocatedHost::default(), Instant::now());
        assert!(host.needs_search(&addresses(&[1, 2]), start));
        host.searched(Ok(places(&[1, 2, 3])), start);
        assert!(!host.needs_search(&addresses(&[1]), start + PAUSES.longest));
        let is_searched = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            host.needs_search(&addresses(&[1, 2]), now) && !host.searched(Err(ResolveError::NotFound), now)
        };
        assert_eq!((0..200).filter(is_searched).collect::<Vec<_>>(), [0, 1, 3, 7, 15, 31, 63, 123, 183]);
        assert_eq!(host.places, Some(places(&[1])), "a missing list takes no known place away");
    }

    #[test]
    fn a_failing_name_server_leaves_open_whether_there_are_regions() {
        let (mut host, now) = (LocatedHost::default(), Instant::now());
        host.needs_search(&addresses(&[1]), now);
        assert!(!host.searched(Err(ResolveError::Failed("timeout".into())), now) && host.places.is_some());
        assert!(host.searched(Err(ResolveError::NotFound), now) && host.places.is_none());
        assert!(!host.searched(Err(ResolveError::NotFound), now));
    }
}
