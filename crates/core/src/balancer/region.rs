//! The order of regions by distance, for upstreams whose requests stay in the node's region or go to the nearest other
//! one (tags `locality:nearest` and `locality:region`).

use tidegate_base::order::Order;
use tidegate_entity::kinds::setting_tags::REGION;
use tidegate_entity::syntax::fly_names::is_region;

use crate::balancer::places::AddressPlace;
use crate::balancer::pool::{Algorithm, Locality, PoolAddress, PoolOptions, PoolTarget, UNUSED};

/// Connect times are rounded to powers of this factor before they are compared, so that the order of the regions does
/// not change with every measurement.
const DISTANCE_STEP: f64 = 1.3;

/// Returns the region of a target: that of a tag such as `region:fra`, or that of a host name such as
/// `fra.my-app.internal`, which contains the machines of one region on Fly.io.
pub fn region_of<'a>(host: &'a str, mut tags: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let tagged = tags.find_map(|tag| REGION.value_of(tag)).filter(|region| !region.is_empty());
    tagged.or_else(|| {
        let (region, app) = host.strip_suffix(".internal")?.split_once('.')?;
        (is_region(region) && !app.contains('.')).then_some(region)
    })
}

/// Returns the regions of the targets, the nearest first. The distance of a region is the shortest connect time to one
/// of its addresses. Regions without a measurement come last. Empty if the region does not matter.
pub(super) fn by_distance(options: &PoolOptions, addresses: &[PoolAddress], places: &[AddressPlace]) -> Vec<Box<str>> {
    let Some(locality) = &options.locality else { return Vec::new() };
    let mut regions: Vec<(f64, &str)> = Vec::new();
    for (address, place) in addresses.iter().zip(places) {
        let Some(region) = place.region.as_deref() else { continue };
        let distance = match address.health.connect_time() {
            _ if *region == *locality.own_region => f64::NEG_INFINITY,
            Some(time) => time.as_secs_f64().log(DISTANCE_STEP).round(),
            None => f64::INFINITY,
        };
        match regions.iter_mut().find(|(_, known)| *known == region) {
            Some((nearest, _)) => *nearest = nearest.min(distance),
            None => regions.push((distance, region)),
        }
    }
    regions.order_by(|(distance, region), (other_distance, other)| {
        distance.total_cmp(other_distance).then_with(|| region.cmp(other))
    });
    regions.into_iter().map(|(_, region)| region.into()).collect()
}

/// Sets the priority levels of the addresses: one level per region, and a last one for failover targets. Targets
/// without a region belong to the first level. `regions`: the result of `by_distance`.
pub(super) fn set_levels(
    options: &PoolOptions,
    targets: &[PoolTarget],
    regions: &[Box<str>],
    (addresses, places): (&mut [PoolAddress], &[AddressPlace]),
) {
    let uses_failover = match options.algorithm {
        Algorithm::RoundRobin | Algorithm::LeastConnections | Algorithm::Latency => true,
        Algorithm::ConsistentHashing | Algorithm::StickySessions => false,
    };
    let is_failover =
        |address: &PoolAddress| targets.get(address.target as usize).is_some_and(|target| target.is_failover);
    let level_of_region = |region: &str| match &options.locality {
        None => 0,
        Some(locality) if *region == *locality.own_region => 0,
        Some(Locality { is_strict: true, .. }) => UNUSED,
        Some(_) => regions.iter().position(|known| **known == *region).unwrap_or_default() as u32,
    };
    for (address, place) in addresses.iter_mut().zip(places) {
        address.level = place.region.as_deref().map_or(0, level_of_region);
    }
    let ordinary = addresses.iter().filter(|address| address.level != UNUSED && !is_failover(address));
    let failover_level = ordinary.map(|address| address.level + 1).max().unwrap_or_default();
    for address in addresses.iter_mut().filter(|address| address.level != UNUSED && is_failover(address)) {
        address.level = if uses_failover { failover_level } else { UNUSED };
    }
}

/// Moves the addresses on standby to levels behind all others, and removes empty levels. Returns the number of the
/// first level for standby.
pub(super) fn set_standby_levels(addresses: &mut [PoolAddress]) -> usize {
    let key = |address: &PoolAddress| Some((address.health.is_on_standby(), address.priority()?));
    let keys: Vec<_> = addresses.iter().map(key).collect();
    let mut levels: Vec<_> = keys.iter().flatten().copied().collect();
    levels.sort_unstable();
    levels.dedup();

    for (address, key) in addresses.iter_mut().zip(keys) {
        let level = key.and_then(|key| levels.binary_search(&key).ok());
        address.level = level.map_or(UNUSED, |level| level as u32);
    }
    levels.partition_point(|(is_on_standby, _)| !is_on_standby)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_come_from_tags_and_fly_names() {
        let table = [
            ("a.test", "x region:ams", Some("ams")),
            ("fra.app.internal", "region:ams", Some("ams")),
            ("fra.app.internal", "", Some("fra")),
            ("app.internal", "", None),
            ("abc.vm.app.internal", "", None),
            ("worker.app.internal", "", None),
            ("fra.app.test", "region:", None),
        ];
        for (host, tags, region) in table {
            assert_eq!(region_of(host, tags.split(' ')), region, "{host} {tags}");
        }
    }
}
