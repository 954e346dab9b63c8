//! Divides the memory of a node among the configuration and the tables.
//!
//! Each table is guaranteed an eighth of its share, and borrows the rest while the configuration leaves it free. Few
//! tables are ever full, so the response cache does not count on estimates: it borrows what the node really leaves
//! unused, and is the first to give it back. Then the oldest draining process ends, the counter table stops growing, and
//! last the configuration does. Client connections also borrow what is unused, beyond their share.

use std::time::Duration;

/// Number of equal parts of the memory, in which the shares are stated.
const PARTS: u64 = 64;
/// Memory in bytes of a node without configuration and traffic, with the program's file and the caches of its workers.
const PROGRAM_BYTES: u64 = 48 << 20;
/// Percentage of the memory in use from which the response cache shrinks.
const RESPONSES_YIELD_PERCENT: u64 = 75;
/// Percentage of the memory in use from which the oldest draining process ends. The response cache has yielded by then.
const DRAINING_YIELD_PERCENT: u64 = 78;
/// Time in which a process that has handed over frees its configuration, and the allocator returns that memory.
const SHRINKING_TIME: Duration = Duration::from_secs(15);
/// Percentage of the memory in use from which new counters replace idle ones, and up to which clients and Lua borrow.
const COUNTERS_YIELD_PERCENT: u64 = 80;
/// Percentage of the memory in use from which the configuration cannot grow. The kernel needs the rest for sockets.
const FULL_PERCENT: u64 = 92;

/// A use of memory that has a part of it.
#[derive(Clone, Copy, Debug)]
pub enum MemoryShare {
    /// The counters of rate limits, the totals of peers, and the count book while it is merged.
    Limits,
    /// The buffers of client connections.
    Clients,
    /// The responses of `proxy-cache`.
    Responses,
    Sessions,
    /// One cache of checked tokens.
    Tokens,
    /// `kong.cache`.
    LuaCache,
    /// The series by consumer and status of one worker.
    Metrics,
}

/// The memory of a node at one moment.
#[derive(Clone, Copy, Debug)]
pub struct MemoryBudget {
    limit_bytes: u64,
    /// Estimated size of all entities, with their indexes and compiled forms.
    configuration_bytes: u64,
    /// What all processes of the node really use.
    used_bytes: u64,
}

/// The part of its greatest size that a table may have, in 1,024ths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableScale(pub(super) u64);

/// How large a configuration a node can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConfigurationRoom {
    /// The memory that the node may use.
    pub limit_bytes: u64,
    pub max_bytes: u64,
}

impl MemoryShare {
    /// The shares that follow `TableScale` at all times.
    const SCALED: [Self; 6] =
        [Self::Limits, Self::Clients, Self::Sessions, Self::Tokens, Self::LuaCache, Self::Metrics];

    pub(super) fn of(self, limit_bytes: u64) -> u64 {
        let parts = match self {
            Self::Limits => 31,
            Self::Clients => 8,
            Self::Responses | Self::Sessions | Self::LuaCache => 4,
            Self::Metrics => 3,
            Self::Tokens => 1,
        };
        limit_bytes / PARTS * parts
    }
}

impl MemoryBudget {
    pub fn new(limit_bytes: u64, configuration_bytes: u64, used_bytes: u64) -> Self {
        Self { limit_bytes, configuration_bytes, used_bytes }
    }

    /// Returns the scale at which all tables together fit into what the configuration leaves.
    pub fn table_scale(self) -> TableScale {
        // A restore or an export needs up to an eighth more for a while.
        let configuration = self.configuration_bytes + self.configuration_bytes / 8;
        let left = self.percent(FULL_PERCENT).saturating_sub(program_bytes(self.limit_bytes) + configuration);

        let wanted: u64 = MemoryShare::SCALED.iter().map(|share| share.of(self.limit_bytes)).sum();
        let scale = TableScale(left.saturating_mul(TableScale::WHOLE.0) / wanted.max(1));
        scale.clamp(TableScale::GUARANTEED, TableScale::WHOLE)
    }

    /// Returns the scale up to which the counter table may grow. The table cannot give memory back.
    pub fn counter_scale(self) -> TableScale {
        let is_pressed = self.used_bytes >= self.percent(COUNTERS_YIELD_PERCENT);
        if is_pressed { TableScale::GUARANTEED } else { self.table_scale() }
    }

    /// Whether the oldest draining process has to end, if the latest restart was this long ago.
    pub fn ends_draining_process(self, since_restart: Duration) -> bool {
        let percent = if since_restart < SHRINKING_TIME { FULL_PERCENT } else { DRAINING_YIELD_PERCENT };
        self.used_bytes >= self.percent(percent)
    }

    /// Returns the room of a response cache of at most `bytes_max`, which has `stored_bytes` now.
    pub fn response_bytes(self, stored_bytes: usize, bytes_max: usize) -> usize {
        let others = self.used_bytes.saturating_sub(stored_bytes as u64);
        let free = self.percent(RESPONSES_YIELD_PERCENT).saturating_sub(others);
        usize::try_from(free).unwrap_or(usize::MAX).clamp(TableScale::GUARANTEED.of(bytes_max), bytes_max)
    }

    /// Returns the room of client connections, which hold `held_bytes` now. It is at most half of the memory, because
    /// the kernel needs memory for their sockets too.
    pub fn client_bytes(self, held_bytes: usize) -> usize {
        let others = self.used_bytes.saturating_sub(held_bytes as u64);
        let free = self.percent(COUNTERS_YIELD_PERCENT).saturating_sub(others).min(self.limit_bytes / 2);
        let share = self.table_scale().of(MemoryShare::Clients.of(self.limit_bytes) as usize);
        usize::try_from(free).unwrap_or(usize::MAX).max(share)
    }

    /// As `client_bytes`, for connections that are taking more memory right now. They may keep what they hold, unless the
    /// node uses more than `FULL_PERCENT`.
    pub fn growing_client_bytes(self, held_bytes: usize) -> usize {
        let excess = self.used_bytes.saturating_sub(self.percent(FULL_PERCENT));
        self.client_bytes(held_bytes).max(held_bytes.saturating_sub(excess as usize))
    }

    /// Whether client connections may hold this much for a moment, although their room has become smaller.
    pub fn tolerates_clients(self, held_bytes: usize) -> bool {
        self.spare_bytes() > 0 && held_bytes as u64 <= self.limit_bytes / 2
    }

    /// Returns the memory that is left until the node is full.
    pub fn spare_bytes(self) -> u64 {
        self.percent(FULL_PERCENT).saturating_sub(self.used_bytes)
    }

    /// Returns the room of a Lua state, which holds `held_bytes` now. It may borrow unused memory, as clients do. Until
    /// the node is full, it may have an eighth of the memory in any case, so that code can still read a long body.
    pub fn lua_bytes(self, held_bytes: usize) -> usize {
        let others = self.used_bytes.saturating_sub(held_bytes as u64);
        // The state of another worker may be granted the same memory at this moment.
        let half = held_bytes as u64 + self.spare_bytes() / 2;
        let borrowed = self.percent(COUNTERS_YIELD_PERCENT).saturating_sub(others).min(half);
        let own = self.percent(FULL_PERCENT).saturating_sub(others).min(MemoryShare::Clients.of(self.limit_bytes));
        usize::try_from(borrowed.max(own)).unwrap_or(usize::MAX)
    }

    /// Returns the room of the configuration. It is less than planned if the process really uses more, whether by
    /// traffic or because the size of the configuration is underestimated.
    pub fn configuration_room(self) -> ConfigurationRoom {
        // Rounded, because each change is sent to all peers.
        let step = (self.limit_bytes / PARTS).max(1);
        let measured = (self.configuration_bytes + self.spare_bytes()) / step * step;

        let planned = ConfigurationRoom::planned(self.limit_bytes);
        ConfigurationRoom { max_bytes: planned.max_bytes.min(measured), ..planned }
    }

    fn percent(self, percent: u64) -> u64 {
        self.limit_bytes / 100 * percent
    }
}

impl TableScale {
    pub const WHOLE: Self = Self(1_024);
    const GUARANTEED: Self = Self(Self::WHOLE.0 / 8);

    /// Returns this part of the greatest size of a table, in any unit.
    pub fn of(self, size: usize) -> usize {
        (size as u128 * u128::from(self.0) / u128::from(Self::WHOLE.0)) as usize
    }
}

impl ConfigurationRoom {
    pub fn new(limit_bytes: u64, max_bytes: u64) -> Self {
        Self { limit_bytes, max_bytes }
    }

    /// Returns the room on a node that is not short of memory. It leaves the tables their guaranteed parts.
    pub fn planned(limit_bytes: u64) -> Self {
        Self { limit_bytes, max_bytes: (limit_bytes - program_bytes(limit_bytes)) / 4 * 3 }
    }

    /// Whether a configuration leaves less than an eighth of the planned room.
    pub fn is_low(self, configuration_bytes: u64) -> bool {
        self.max_bytes.saturating_sub(configuration_bytes) < Self::planned(self.limit_bytes).max_bytes / 8
    }

    /// Returns the room with a reserve for routes and plugins, so that an operator can still stop an attack. The reserve
    /// is larger than the rounding of a measured room.
    pub fn max_bytes_with_reserve(self) -> u64 {
        self.max_bytes.saturating_add(self.limit_bytes / PARTS * 2)
    }
}

/// With very little memory, the kernel keeps only a part of the program's file resident.
fn program_bytes(limit_bytes: u64) -> u64 {
    PROGRAM_BYTES.min(limit_bytes / 4 * 3)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MIB: u64 = 1 << 20;
    const CUSTOMER_BYTES: u64 = 600;
    const HISTORY_BYTES: u64 = 16 * MIB;

    #[test]
    fn a_small_configuration_leaves_the_tables_their_whole_shares() {
        for limit in [512 * MIB, 1_024 * MIB, 1 << 40] {
            assert_eq!(MemoryBudget::new(limit, MIB, 20 * MIB).table_scale(), TableScale::WHOLE);
        }
    }

    /// The kernel of a virtual machine keeps about 60 MiB.
    #[test]
    fn the_deployments_of_the_manual_are_not_low_on_memory() {
        for (limit_mib, customers, used_mib) in [(460, 100_000, 370), (962, 1_000_000, 780)] {
            let configuration = customers * CUSTOMER_BYTES + HISTORY_BYTES;
            let room = MemoryBudget::new(limit_mib * MIB, configuration, used_mib * MIB).configuration_room();
            assert!(!room.is_low(configuration), "{room:?}");
        }
    }

    proptest! {
        #[test]
        fn full_tables_fit_beside_each_configuration_that_is_accepted(limit in 128 * MIB..1 << 37, percent in 0..=100_u64) {
            let configuration = ConfigurationRoom::planned(limit).max_bytes / 100 * percent;
            let scale = MemoryBudget::new(limit, configuration, 0).table_scale();

            let tables: usize = MemoryShare::SCALED.iter().map(|share| scale.of(share.of(limit) as usize)).sum();
            prop_assert!(program_bytes(limit) + configuration + tables as u64 <= limit);
        }

        /// Each byte of the configuration really takes `tenths` tenths of a byte.
        #[test]
        fn a_growing_configuration_is_low_before_it_is_refused_and_never_fills_the_memory(
            limit in 32 * MIB..1 << 37, tenths in 5..40_u64, others_percent in 0..70_u64,
        ) {
            let used = |configuration: u64| limit / 100 * others_percent + configuration * tenths / 10;
            let mut configuration = 0;
            let mut low_steps = 0;
            loop {
                let room = MemoryBudget::new(limit, configuration, used(configuration)).configuration_room();
                low_steps += u32::from(room.is_low(configuration));
                configuration += limit / 4_096;
                if configuration > room.max_bytes {
                    break;
                }
            }
            prop_assert!(low_steps >= 4 && used(configuration) < limit, "{low_steps}");
        }

        #[test]
        fn clients_borrow_only_what_is_unused(limit in 128 * MIB..1 << 37, others in 0..=90_u64, held in 0..50_u64) {
            let [others, held] = [others, held].map(|percent| limit / 100 * percent);
            let budget = MemoryBudget::new(limit, 0, others + held);
            let share = budget.table_scale().of(MemoryShare::Clients.of(limit) as usize) as u64;

            let room = budget.client_bytes(held as usize) as u64;
            prop_assert!(room == share || (room > share && others + room <= limit / 100 * 80));
            prop_assert!(room == limit / 2 || others > limit / 4);
        }

        #[test]
        fn clients_stop_growing_before_they_have_to_shrink(limit in 128 * MIB..1 << 37, used in 50..=100_u64) {
            let held = (limit / 100 * 40) as usize;
            let room = MemoryBudget::new(limit, 0, limit / 100 * used).growing_client_bytes(held);
            prop_assert_eq!((room > held, room < held), (used < 80, used > 92));
        }

        #[test]
        fn lua_never_fills_the_node(limit in 128 * MIB..1 << 37, others in 0..=100_u64, held in 0..50_u64) {
            let [others, held] = [others, held].map(|percent| limit / 100 * percent);
            let room = MemoryBudget::new(limit, 0, others + held).lua_bytes(held as usize) as u64;

            prop_assert!(room == 0 || others + room <= limit / 100 * 92);
            prop_assert!(room <= limit / 8 || others + room <= limit / 100 * 80);
            prop_assert!(room <= held.max(limit / 8) || others + held + 2 * (room - held) <= limit);
            prop_assert!(room >= limit / 10 || others > limit / 100 * 80);
        }

        #[test]
        fn responses_yield_before_counters(limit in 32 * MIB..1 << 37, percent in 0..=100_u64) {
            let budget = MemoryBudget::new(limit, 0, limit / 100 * percent);
            let cache = MemoryShare::Responses.of(limit) as usize;

            let room = budget.response_bytes(cache, cache);
            prop_assert!(room >= cache / 8);
            prop_assert!(budget.counter_scale() == budget.table_scale() || room < cache / 4);
        }
    }
}
