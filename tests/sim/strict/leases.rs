//! The file of leases on the simulated disks.

use tidegate_limits::counter::{Limit, Period};
use tidegate_limits::rights::{LeaseOutcome, LeaseWrite};

use crate::random::{Random, some_seeds};
use crate::strict::admitted;
use crate::strict::automatic::Writer;
use crate::strict::faults::Fault;
use crate::strict::world::StrictWorld;

impl StrictWorld {
    /// Ends a write. That of a process which has ended may reach the disk in part, but not after the next start.
    pub fn write_leases(&mut self, node: usize, incarnation: u64, write: &LeaseWrite) {
        let (random, now_ms) = (self.network.random.between(0, 299) as usize, self.network.now_ms());
        let (now, node) = (self.nodes[node].now(now_ms), &mut self.nodes[node]);
        if node.incarnation != incarnation {
            return;
        }
        let (bytes, is_whole) = (write.to_bytes(0), !node.disk_fails && node.process.is_some());
        match write {
            LeaseWrite::Replace(_) if is_whole || random % 3 == 0 => node.leases = bytes,
            LeaseWrite::Replace(_) => {}
            LeaseWrite::Append(_) => node.leases.extend(bytes.iter().take(if is_whole { usize::MAX } else { random })),
        }
        let outcome =
            if is_whole { LeaseOutcome::Written } else { [LeaseOutcome::Failed, LeaseOutcome::Removed][random % 2] };
        let Some(process) = &mut node.process else { return };
        if outcome == LeaseOutcome::Removed {
            node.leases.clear();
        }
        process.rights.leases_written(outcome, now);
    }
}

/// A crash under load loses a lease of 10, and the rights that are on their way from or to the node.
#[test]
fn crashes_between_stops_cost_little_of_a_quota() {
    some_seeds(1..=2, 20, |seed| {
        let (mut random, month) = (Random(seed), Limit { period: Period::Month, limit: 1_000.0 });
        let mut world = StrictWorld::quiet(Writer::Database, month, &[3, 1, 0], 0.02);
        let mut crashes = 0;
        for step in 1..=8 {
            world.run_until(4_000 * step + random.between(0, 1_000));
            let (node, pause_ms, is_crash) = (random.below(3), 500, random.chance(0.6));
            crashes += u64::from(is_crash);
            world.apply_fault(&match is_crash {
                true => Fault::Crash { node, pause_ms, new_disk: false },
                false => Fault::Stop { node, pause_ms, has_heir: true },
            });
        }
        world.run_until(36_000);
        world.add_limit(Limit { period: Period::Year, limit: 100.0 });
        world.run_until(110_000);
        let sums = (admitted(&world, 0), admitted(&world, 1));
        assert!(sums.0 >= 1_000 - 20 * crashes && sums.1 == 100, "seed {seed}: {sums:?} after {crashes} crashes");
    });
}
