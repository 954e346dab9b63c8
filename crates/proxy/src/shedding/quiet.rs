//! Counts the *quiet* responses of a worker: those that have begun, and wait for more data from their service.
//!
//! A healthy stream of events and a response that has stalled look alike, and neither can get a 503 any more. So before
//! quiet responses use up a resource, their service gets no new requests. That keeps the rest for other services, and no
//! response has to be cut off.

use foldhash::HashMap;
use uuid::Uuid;

/// One of this many parts of each resource is kept for the services that have few quiet responses.
const RESERVED_PARTS: usize = 16;

#[derive(Default)]
pub struct QuietResponses {
    /// Has no zeros.
    by_service: HashMap<Uuid, usize>,
    pub count: usize,
    /// Number of those that have a socket to their service for themselves.
    pub sockets: usize,
}

/// The use of one resource, in any unit.
#[derive(Clone, Copy)]
pub struct ResourceLoad {
    pub max: usize,
    pub used: usize,
    /// The part of `used` that quiet responses hold.
    pub quiet: usize,
}

impl QuietResponses {
    pub(super) fn add(&mut self, service: Uuid, has_socket: bool) {
        *self.by_service.entry(service).or_default() += 1;
        self.count += 1;
        self.sockets += usize::from(has_socket);
    }

    pub(super) fn remove(&mut self, service: Uuid, has_socket: bool) {
        match self.by_service.get_mut(&service) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(self.by_service.remove(&service)),
        }
        self.count -= 1;
        self.sockets -= usize::from(has_socket);
    }

    pub fn count_of(&self, service: &Uuid) -> usize {
        self.by_service.get(service).copied().unwrap_or(0)
    }

    /// Whether a service has about as many as any other. If only the one with most were refused, two services that grow
    /// alike would overtake each other until nothing is left.
    pub fn has_most(&self, service: &Uuid) -> bool {
        let most = self.by_service.values().copied().max().unwrap_or(0);
        self.by_service.get(service).is_some_and(|count| 4 * count >= 3 * most)
    }
}

impl ResourceLoad {
    /// Whether only the reserve is left, and quiet responses are the cause.
    pub fn is_crowded(self) -> bool {
        self.used >= self.max - self.max / RESERVED_PARTS && self.quiet > self.max / 2
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MAX: usize = 400;

    proptest! {
        /// Up to four services get requests at equal rates whose responses never end. Another one has a few streams.
        #[test]
        fn services_that_stall_leave_room_and_are_the_only_ones_refused(stalled in 1..=4_u128, streams in 0..40_usize) {
            let mut quiet = QuietResponses::default();
            let is_refused = |quiet: &QuietResponses, service: Uuid| {
                let load = ResourceLoad { max: MAX, used: quiet.count, quiet: quiet.count };
                load.is_crowded() && quiet.has_most(&service)
            };
            (0..streams).for_each(|_| quiet.add(Uuid::max(), true));

            for service in (0..stalled).cycle().take(2 * MAX).map(Uuid::from_u128) {
                if !is_refused(&quiet, service) {
                    quiet.add(service, true);
                }
                prop_assert!(!is_refused(&quiet, Uuid::max()));
            }
            prop_assert_eq!(quiet.count, MAX / 16 * 15);

            quiet.remove(Uuid::nil(), true);
            prop_assert!(!is_refused(&quiet, Uuid::nil()));
        }
    }
}
