//! The slots, units and permits that the running requests of a process hold. In a zero-downtime restart, the draining
//! process reports them to its successor (`reserved::inherited`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::counter::admission::held::Visibility;
use crate::counter::calendar::AnyWindow;
use crate::in_flight::UnitWindow;

/// The slots, units and permits that the running requests of one process hold. The successor that reads this may be of
/// another release, so the serialized form must stay compatible.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunningAmounts {
    pub(crate) slots: Vec<RunningSlots>,
    pub(crate) units: Vec<RunningUnits>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) permits: Vec<RunningPermits>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningSlots {
    pub subject: u64,
    pub held: u32,
    pub is_shared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningUnits {
    /// A value that selects the counter's shard in `Reservations`; not necessarily the subject or the payer itself.
    pub owner: u64,
    pub subject: u64,
    /// From `AnyPeriod::code`.
    pub period: u32,
    pub window: u32,
    pub units: u64,
    pub limit: u64,
    pub spare: u64,
    pub visibility: Visibility,
}

/// The permits of a strict limit that requests have taken, and may still return.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunningPermits {
    pub subject: u64,
    pub window: AnyWindow,
    pub units: u64,
}

/// What the requests of all draining processes of this node hold, summed up.
#[derive(Default)]
pub(crate) struct InheritedAmounts {
    /// By subject.
    pub slots: BTreeMap<u64, RunningSlots>,
    /// By owner and window.
    pub units: BTreeMap<(u64, UnitWindow), RunningUnits>,
    /// By subject and window.
    pub permits: BTreeMap<(u64, AnyWindow), u64>,
}

impl InheritedAmounts {
    pub(crate) fn sum(processes: &[RunningAmounts]) -> Self {
        let mut all = Self::default();
        for slots in processes.iter().flat_map(|process| &process.slots) {
            let held = slots.held.saturating_add(all.held(slots.subject));
            all.slots.insert(slots.subject, RunningSlots { held, ..*slots });
        }
        for running in processes.iter().flat_map(|process| &process.units) {
            let window = UnitWindow { subject: running.subject, period: running.period, number: running.window };
            let key = (running.owner, window);
            let units = running.units.saturating_add(all.units_of(key));
            all.units.insert(key, RunningUnits { units, ..*running });
        }
        for running in processes.iter().flat_map(|process| &process.permits) {
            let permits = all.permits.entry((running.subject, running.window)).or_default();
            *permits = permits.saturating_add(running.units);
        }
        all
    }

    pub(crate) fn held(&self, subject: u64) -> u32 {
        self.slots.get(&subject).map_or(0, |slots| slots.held)
    }

    pub(crate) fn units_of(&self, key: (u64, UnitWindow)) -> u64 {
        self.units.get(&key).map_or(0, |running| running.units)
    }
}
