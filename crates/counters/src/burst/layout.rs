//! Divides the room of a limit into the parts that regions and nodes may admit without asking their peers.

/// A region's part is at least the room divided by this number, so that the parallel requests of a new client's first
/// page wait for no distant node. With more regions, the parts add up to more than the room.
const REGIONS_MAX: u64 = 4;
/// The parts of all guests together are at most the room divided by this number.
const GUESTS_DIVISOR: u64 = 4;

/// Whether this node is a client's *home* (the only place that the client uses), a *guest* (a peer may be the home), or
/// neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BurstRole {
    /// The client has no home.
    #[default]
    Equal,
    Home,
    Guest,
}

/// How the nodes of the cluster are spread over regions, as this node sees it. The other nodes of its own region are
/// its *neighbours*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionLayout {
    nodes: u16,
    regions: u16,
    /// Number of nodes in this node's region, including this one.
    here: u16,
}

impl RegionLayout {
    pub const ALONE: Self = Self { nodes: 1, regions: 1, here: 1 };

    /// All three numbers include this node.
    pub fn new(nodes: usize, regions: usize, here: usize) -> Self {
        let narrow = |number: usize| u16::try_from(number).unwrap_or(u16::MAX).max(1);
        Self { nodes: narrow(nodes), regions: narrow(regions), here: narrow(here) }
    }

    pub fn has_neighbours(self) -> bool {
        self.here > 1
    }

    pub fn has_other_regions(self) -> bool {
        self.regions > 1
    }

    /// Returns how much of `room` this node may admit before any peer has confirmed it. That is at least 1 if asking
    /// would take a round trip to another region.
    pub fn part(self, room: u64, role: BurstRole) -> u64 {
        (room / self.divisor(role)).max(room.min(self.part_min()))
    }

    /// Returns how much of `room` all nodes of this region may admit before the other regions have confirmed it.
    pub fn region_part(self, room: u64, role: BurstRole) -> u64 {
        (room.saturating_mul(self.here.into()) / self.divisor(role)).max(room.min(1))
    }

    /// Returns the number by which the room is divided to get this node's part.
    pub fn divisor(self, role: BurstRole) -> u64 {
        let here = u64::from(self.here);
        let even = here * u64::from(self.regions).min(REGIONS_MAX);
        match role {
            // Within one region, asking costs little, and parts that add up to the room make the limit exact.
            _ if !self.has_other_regions() => here,
            BurstRole::Home => here,
            BurstRole::Equal => even,
            BurstRole::Guest => GUESTS_DIVISOR * even.max(self.nodes.into()),
        }
    }

    /// Returns a divisor that gives at most half of this node's part in any role but `Guest`, and at most the whole part
    /// of a guest. 0 for a node without peers.
    pub(crate) fn safe_divisor(self) -> u64 {
        if self.nodes > 1 { self.divisor(BurstRole::Guest).max(2 * self.divisor(BurstRole::Equal)) } else { 0 }
    }

    /// Returns the number of requests that this node admits unconfirmed, however little room is left.
    pub(crate) fn part_min(self) -> u64 {
        u64::from(!self.has_neighbours())
    }

    pub(crate) fn pack(self) -> u64 {
        u64::from(self.nodes) << 32 | u64::from(self.regions) << 16 | u64::from(self.here)
    }

    pub(crate) fn unpack(word: u64) -> Self {
        Self { nodes: (word >> 32) as u16, regions: (word >> 16) as u16, here: word as u16 }
    }
}

impl Default for RegionLayout {
    fn default() -> Self {
        Self::ALONE
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_part_follows_the_regions_and_the_role() {
        let parts = |nodes, regions, here| {
            let layout = RegionLayout::unpack(RegionLayout::new(nodes, regions, here).pack());
            [BurstRole::Equal, BurstRole::Home, BurstRole::Guest].map(|role| layout.part(60, role))
        };
        assert_eq!(parts(1, 1, 1), [60, 60, 60]);
        assert_eq!(parts(8, 1, 8), [7, 7, 7]);
        assert_eq!(parts(3, 3, 1), [20, 60, 5]);
        assert_eq!(parts(35, 35, 1), [15, 60, 1]);
        assert_eq!(parts(70, 35, 2), [7, 30, 0]);
        assert_eq!(RegionLayout::new(70, 35, 2).region_part(60, BurstRole::Equal), 15);
    }

    proptest! {
        #[test]
        fn the_parts_of_up_to_four_regions_fit_into_the_room(
            sizes in prop::collection::vec(1_usize..9, 1..=4),
            room in 4_u64..500,
        ) {
            let layout = |here: &usize| RegionLayout::new(sizes.iter().sum(), sizes.len(), *here);
            let of_nodes = sizes.iter().map(|here| *here as u64 * layout(here).part(room, BurstRole::Equal));
            let of_regions = sizes.iter().map(|here| layout(here).region_part(room, BurstRole::Equal));
            prop_assert!(of_nodes.sum::<u64>() <= room && of_regions.sum::<u64>() <= room);
        }
    }
}
