//! Whether a Machine of an app on Fly.io is ready for requests.
//!
//! DNS lists each Machine from its start, also one whose app is still loading or never listens. Such a Machine is on
//! standby: it is no part of its region's capacity, and gets requests only while no other Machine is available.

/// The readiness of one address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MachineState {
    /// One of the first addresses of a pool, before its first probe. Not on standby, because all requests would then go
    /// to the region that happens to be probed first.
    #[default]
    Presumed,
    Standby,
    Ready,
    /// The address was ready, and has failed a probe. Its app may be restarting.
    Interrupted,
}

/// What a probe shows about the readiness of an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadinessSign {
    Serving,
    /// The app answers that it is not ready.
    Loading,
    Failing,
}

impl MachineState {
    pub(super) fn after(self, sign: ReadinessSign) -> Self {
        match (self, sign) {
            (_, ReadinessSign::Serving) => Self::Ready,
            (_, ReadinessSign::Loading) | (Self::Presumed | Self::Standby, ReadinessSign::Failing) => Self::Standby,
            (Self::Ready | Self::Interrupted, ReadinessSign::Failing) => Self::Interrupted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ReadinessSign::{Failing, Loading, Serving};
    use super::*;

    #[test]
    fn only_a_machine_that_has_served_counts_as_lost_capacity() {
        for (signs, expected) in [
            (&[Failing, Failing][..], MachineState::Standby),
            (&[Loading, Serving], MachineState::Ready),
            (&[Serving, Failing, Failing], MachineState::Interrupted),
            (&[Serving, Failing, Loading], MachineState::Standby),
        ] {
            assert_eq!(signs.iter().copied().fold(MachineState::default(), MachineState::after), expected);
        }
    }
}
