//! Where the addresses of an upstream run: the region and the Machine of each, from the tags of its target or from the
//! DNS of Fly.io.

use std::net::IpAddr;
use std::sync::Arc;

use hashbrown::HashMap;

#[doc(hidden)]
pub use crate::balancer::places::AddressPlace as Place;

/// Where an address runs, as far as that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressPlace {
    /// Empty for a Machine of a Fly app whose region is not known yet. It may be far away, so it does not count as local.
    pub region: Option<Arc<str>>,
    /// Id of the Machine on Fly.io.
    pub machine: Option<Arc<str>>,
}

/// What the DNS of Fly.io says about the addresses of an app.
pub type AppPlaces = HashMap<IpAddr, AddressPlace, foldhash::fast::RandomState>;

impl AddressPlace {
    /// Returns the place of a target's address. The region of the target precedes that from DNS. `learned`: `None` if
    /// the host is no app on Fly.io.
    pub(super) fn of(of_target: Option<&str>, ip: IpAddr, learned: Option<&AppPlaces>) -> Self {
        let Self { region, machine } = learned.and_then(|places| places.get(&ip)).cloned().unwrap_or_default();
        let region = of_target.map(Arc::from).or(region).or_else(|| learned.map(|_| "".into()));
        Self { region, machine }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_precedes_dns_and_an_unlisted_machine_is_not_local() {
        let (listed, unlisted) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
        let learned = AppPlaces::from_iter([(listed, AddressPlace { region: Some("fra".into()), machine: None })]);
        let table = [
            (None, listed, Some(&learned), Some("fra")),
            (Some("ams"), listed, Some(&learned), Some("ams")),
            (None, unlisted, Some(&learned), Some("")),
            (None, listed, None, None),
        ];
        for (tag, ip, learned, region) in table {
            assert_eq!(AddressPlace::of(tag, ip, learned).region.as_deref(), region);
        }
    }
}
