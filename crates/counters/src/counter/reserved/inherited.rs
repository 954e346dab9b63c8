//! *Inherited* amounts: the slots, units and permits of requests that still run in a draining process of this node,
//! after a zero-downtime restart.
//!
//! The successor holds them like those of its own requests. So they take room in local limits too, and peers receive
//! them in the successor's reports. Permits that these requests may still return count as reserved.

use tidegate_base::lock::Lock;

use crate::counter::Counters;
use crate::counter::admission::held::{HeldAmount, HoldTerm, Visibility, unit_window};
use crate::counter::admission::owners::Reservations;
use crate::counter::admission::running::{
    InheritedAmounts, RunningAmounts, RunningPermits, RunningSlots, RunningUnits,
};
use crate::counter::any_period::AnyPeriod;
use crate::counter::calendar::Window;
use crate::in_flight::UnitWindow;

impl Counters {
    /// Returns what the requests of this process hold. Inherited amounts are left out, because the draining processes
    /// report those themselves.
    #[doc(hidden)]
    pub fn running_amounts(&self) -> RunningAmounts {
        let inherited = self.reservations.inherited.locked();
        let mut own = RunningAmounts::default();

        self.in_progress.visit_held(|subject, held, is_shared| {
            let held = held.saturating_sub(inherited.held(subject));
            own.slots.extend((held > 0).then_some(RunningSlots { subject, held, is_shared }));
        });

        for owner in Reservations::owners() {
            let shard = self.reservations.of(owner);
            for (subject, &HeldAmount { term, units, limit, spare, visibility }) in shard.held.iter() {
                match term {
                    // Nothing to subtract: inherited permits are kept in `StrictShard::lent`, not in `held`.
                    HoldTerm::Rights(window) => own.permits.push(RunningPermits { subject, window, units }),
                    HoldTerm::Window(window) => {
                        let window = unit_window(subject, window);
                        let units = units.saturating_sub(inherited.units_of((owner, window)));
                        let UnitWindow { period, number: window, .. } = window;
                        let running = RunningUnits { owner, subject, period, window, units, limit, spare, visibility };
                        own.units.extend((units > 0).then_some(running));
                    }
                }
            }
        }
        own
    }

    /// Sets what the requests of the draining `processes` hold, replacing the values of the previous call.
    #[doc(hidden)]
    pub fn inherit_amounts(&self, processes: &[RunningAmounts]) {
        let next = InheritedAmounts::sum(processes);
        let mut current = self.reservations.inherited.locked();

        let ended = current.slots.iter().filter(|(subject, _)| !next.slots.contains_key(*subject));
        for (&subject, slots) in next.slots.iter().chain(ended) {
            let before = current.held(subject);
            let after = next.held(subject);
            if before != after {
                self.in_progress.replace_held(subject, (before, after), slots.is_shared);
            }
        }

        let ended = current.units.iter().filter(|(key, _)| !next.units.contains_key(*key));
        for (&key, units) in next.units.iter().chain(ended) {
            let before = current.units_of(key);
            let after = next.units_of(key);
            if before != after {
                self.replace_units(before, RunningUnits { units: after, ..*units });
            }
        }

        self.strict.replace_lent(&current.permits, &next.permits);
        *current = next;
    }

    fn replace_units(&self, before: u64, after: RunningUnits) {
        let RunningUnits { owner, subject, period, window, units, limit, spare, visibility } = after;
        let Some(period) = AnyPeriod::from_code(period) else { return };
        let term = HoldTerm::Window(Window { period, number: window });

        let mut shard = self.reservations.of(owner);
        if before > 0 {
            shard.held.settle(subject, period, term, (before, 0));
        }
        if units > 0 {
            shard.held.add(subject, period, HeldAmount { term, units, limit, spare, visibility });
            self.estimated.close_gate(subject, period);
        }
        if visibility != Visibility::Private {
            self.in_progress.signal.on_units(true);
        }
    }
}
