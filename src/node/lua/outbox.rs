//! The numbered events that a process has for its peers, and which of a peer's events are new to it.

use std::collections::{BTreeMap, VecDeque};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tidegate_lua::node::events::LuaClusterEvent;
use tidegate_proto::call::messages::EventBatch;
use uuid::Uuid;

/// Maximum size in bytes of the events that are kept for peers. A peer that lacks older ones empties its caches.
const KEPT_BYTES_MAX: usize = 4 << 20;
/// Size in bytes after which a batch takes no further event. With the largest event it still fits into a query.
const BATCH_BYTES: usize = 64 << 10;
/// Memory in bytes that an event needs beside its texts.
const EVENT_BYTES: usize = 80;
/// Maximum number of processes whose latest number is kept. Events of the others may be handled twice.
const SENDERS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct EventOutbox {
    events: VecDeque<EncodedEvent>,
    /// Number of the oldest event in `events`.
    first: u64,
    bytes: usize,
}

/// The channel, and the data in Base64.
type EncodedEvent = (String, String);

/// For each sending process, the number after that of its latest event. A batch is repeated if its answer is lost.
#[derive(Default)]
pub(super) struct EventInbox(BTreeMap<Uuid, u64>);

impl EventOutbox {
    /// Returns the number that the next event gets.
    pub(super) fn end(&self) -> u64 {
        self.first + self.events.len() as u64
    }

    pub(super) fn push(&mut self, event: &LuaClusterEvent) {
        let event = (event.channel.clone(), STANDARD.encode(&event.data));
        self.bytes += size(&event);
        self.events.push_back(event);
        while self.bytes > KEPT_BYTES_MAX
            && let Some(oldest) = self.events.pop_front()
        {
            self.bytes -= size(&oldest);
            self.first += 1;
        }
    }

    /// Returns the next events for a peer that has all before the number `next`.
    pub(super) fn batch(&self, process: Uuid, next: u64) -> EventBatch {
        let first = next.max(self.first);
        let mut bytes = 0;
        let has_room = |event: &&EncodedEvent| {
            let has_room = bytes < BATCH_BYTES;
            bytes += size(event);
            has_room
        };
        let events = self.events.iter().skip((first - self.first) as usize).take_while(has_room).cloned().collect();
        EventBatch { process, first, has_gap: first > next, events }
    }
}

/// Returns an upper bound of the size in memory and in JSON, where a character may become an escape of six bytes.
fn size((channel, data): &EncodedEvent) -> usize {
    EVENT_BYTES + 6 * channel.len() + data.len()
}

impl EventInbox {
    /// Returns whether events were lost, and the events that were not received before.
    pub(super) fn accept(&mut self, batch: EventBatch) -> (bool, Vec<LuaClusterEvent>) {
        if self.0.len() >= SENDERS_MAX && !self.0.contains_key(&batch.process) {
            self.0.pop_first();
        }
        let next = self.0.entry(batch.process).or_default();
        let known = usize::try_from(next.saturating_sub(batch.first)).unwrap_or(usize::MAX);
        let has_gap = batch.has_gap && *next < batch.first;
        *next = batch.end().max(*next);
        let decode =
            |(channel, data): EncodedEvent| Some(LuaClusterEvent { channel, data: STANDARD.decode(data).ok()?.into() });
        (has_gap, batch.events.into_iter().skip(known).filter_map(decode).collect())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tidegate_lua::node::events::{CHANNEL_BYTES_MAX, EVENT_BYTES_MAX};
    use tidegate_proto::call::topics::LUA_EVENTS;

    use super::*;

    fn event(data: &[u8]) -> LuaClusterEvent {
        LuaClusterEvent { channel: "c".to_owned(), data: data.to_vec().into() }
    }

    #[test]
    fn a_repeated_event_is_handled_once() {
        let (mut outbox, mut inbox) = (EventOutbox::default(), EventInbox::default());
        outbox.push(&event(b"\xff"));
        assert_eq!(inbox.accept(outbox.batch(Uuid::nil(), 0)), (false, vec![event(b"\xff")]));
        outbox.push(&event(b"b"));
        assert_eq!(inbox.accept(outbox.batch(Uuid::nil(), 0)), (false, vec![event(b"b")]));
        assert_eq!(inbox.accept(outbox.batch(Uuid::max(), 1)), (false, vec![event(b"b")]));
    }

    #[test]
    fn a_peer_that_is_too_far_behind_learns_of_the_gap_and_gets_the_rest_in_batches_that_fit() {
        let (mut outbox, mut inbox) = (EventOutbox::default(), EventInbox::default());
        let largest = LuaClusterEvent { channel: "\0".repeat(CHANNEL_BYTES_MAX), ..event(&vec![0; EVENT_BYTES_MAX]) };
        for _ in 0..50 {
            outbox.push(&event(&vec![0; 48_000]));
            outbox.push(&largest);
        }
        let (mut next, mut gaps, mut received) = (0, 0, 0);
        while next < outbox.end() {
            let batch = outbox.batch(Uuid::nil(), next);
            assert!(LUA_EVENTS.write_request(&batch).is_ok());
            next = batch.end();
            let (has_gap, events) = inbox.accept(batch);
            (gaps, received) = (gaps + usize::from(has_gap), received + events.len());
        }
        assert_eq!((gaps, received), (1, outbox.events.len()));
        assert!(outbox.bytes <= KEPT_BYTES_MAX);
    }
}
