//! Refuses new requests for a service that is shed repeatedly and answers nothing.
//!
//! Otherwise each request of the excess would cost a connection and a TLS handshake, and be sent before it is shed.

use std::time::{Duration, Instant};

use foldhash::HashMap;
use uuid::Uuid;

use crate::shedding::choice::STALL_TIME;
use crate::shedding::shortage::Shortage;

/// Time after a shortage for which requests are refused. Those that follow show whether the service has recovered.
const REFUSAL_TIME: Duration = Duration::from_secs(1);
/// Time after its last shortage at which the entry of a service expires.
const ENTRY_TIME: Duration = Duration::from_secs(10);

/// The services that have sent no response since one of their requests was shed.
#[derive(Default)]
pub(super) struct SilentServices(HashMap<Uuid, Silence>);

struct Silence {
    first_shed_at: Instant,
    last_shed_at: Instant,
    shortage: Shortage,
}

impl SilentServices {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn record_shed(&mut self, service: Uuid, shortage: Shortage, now: Instant) {
        let first_shed_at = self.0.get(&service).map_or(now, |silence| silence.first_shed_at);
        self.0.insert(service, Silence { first_shed_at, last_shed_at: now, shortage });
    }

    #[cold]
    pub(super) fn record_response(&mut self, service: Uuid) {
        self.0.remove(&service);
    }

    /// Returns the shortage for which a new request is refused.
    #[cold]
    pub(super) fn refusal(&mut self, service: Uuid, now: Instant) -> Option<Shortage> {
        self.0.retain(|_, silence| now < silence.last_shed_at + ENTRY_TIME);
        let silence = self.0.get(&service)?;
        let is_lasting = silence.last_shed_at >= silence.first_shed_at + STALL_TIME;
        (is_lasting && now < silence.last_shed_at + REFUSAL_TIME).then_some(silence.shortage)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_begin_with_a_lasting_shortage_and_end_by_time_or_with_a_response() {
        let mut silent = SilentServices::default();
        let hung = Uuid::max();
        let start = Instant::now();
        silent.record_shed(hung, Shortage::Memory, start);
        assert_eq!(silent.refusal(hung, start), None);

        let now = start + STALL_TIME;
        silent.record_shed(hung, Shortage::Memory, now);
        assert_eq!(silent.refusal(hung, now), Some(Shortage::Memory));
        assert_eq!(silent.refusal(Uuid::nil(), now), None);
        assert_eq!(silent.refusal(hung, now + REFUSAL_TIME), None);

        silent.record_response(hung);
        silent.record_shed(hung, Shortage::Memory, now);
        assert_eq!(silent.refusal(hung, now), None);
        assert_eq!(silent.refusal(Uuid::nil(), now + ENTRY_TIME), None);
        assert!(silent.is_empty());
    }
}
