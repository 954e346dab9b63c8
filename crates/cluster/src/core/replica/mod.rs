//! Replicates the configuration between nodes: decides which transactions to send, to request and to apply.
//!
//! A state machine without IO. A span is one or more consecutive transactions of one writer; a version vector says how
//! many transactions of each writer a node has applied. Invariant: the version vector that this node reports includes
//! only transactions that the storage has confirmed.
//!
//! 1. The writer pushes each span to all connected peers.
//! 2. A near peer can ask this node to relay new spans (`RELAY_REQUEST`). So the peer soon receives a span whose push
//!    was lost on a long path.
//! 3. Heartbeats and other frames show what a peer has applied. If a peer is ahead, this node waits `PULL_DELAY_MS` for
//!    spans that are under way, and then pulls the missing ones from one peer.
//! 4. The peer answers with the missing spans, or with `FullSyncRequired` if it no longer has them. This node then
//!    fetches the complete configuration.
//! 5. If the peer does not answer in time, this node pulls from another one, and uses the first one less for a while.
//!
//! A node pulls from one peer at a time, because all answers but the first would almost always be wasted.

mod events;
mod peer;
mod pending;
mod recent_spans;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use tidegate_proto::VersionVector;
use tidegate_proto::frame::{
    Busy, EntityChange, Extensions, FRAME_LEN_MAX, Frame, FullSyncRequired, Heartbeat, Pull, Span, Spans, extension,
};

pub use crate::core::replica::events::{ReplicaInput, ReplicaOutput};

use crate::core::plausibility::{heartbeat_violation, spans_frame_violation, vector_violation};
use crate::core::replica::peer::ReplicaPeer;
use crate::core::replica::pending::{OutOfOrderSpans, UnconfirmedSpans};
use crate::core::replica::recent_spans::RecentSpans;
use crate::core::writer::is_origin_of;

/// Extension number of the pull's number, 8 bytes. It is part of `Pull`, and of the `Spans` or `FullSyncRequired` frame
/// that answers the pull. Spans without it are pushes.
pub const PULL_NUMBER: u16 = 0;

/// Time in ms to wait for spans that are under way before pulling them.
const PULL_DELAY_MS: u64 = 25;
/// Time in ms after which a pull without an answer has failed.
const PULL_TIMEOUT_MS: u64 = 2_000;
/// Time in ms after which fetching a complete configuration has failed. The caller detects stalled transfers earlier.
const FETCH_TIMEOUT_MS: u64 = 60_000;
/// Maximum size in bytes of a pushed span. For a larger span, peers receive only the version vector and pull the span.
const PUSH_LEN_MAX: usize = 1 << 20;
/// Maximum size in bytes of a relayed span.
const RELAY_LEN_MAX: usize = 64 << 10;
/// Maximum size in bytes of a span that fits into a frame, with 1 MiB left for the version vector. Peers receive larger
/// ones only with the complete configuration.
const SPAN_LEN_MAX: usize = FRAME_LEN_MAX - (1 << 20);
/// Time in ms after which a peer that pulled too often may pull again.
const BUSY_RETRY_MS: u32 = 500;
/// Number of useless answers in a row after which a peer is disconnected.
const USELESS_ANSWERS_MAX: u32 = 3;
/// Number of this node's earlier version vectors whose digests are kept.
const EARLIER_DIGESTS_MAX: usize = 64;

/// Replication state of this node.
#[derive(Debug)]
pub struct Replica {
    /// Transactions that the storage has confirmed.
    vector: VersionVector,
    /// Spans that were handed to the storage, but are not confirmed.
    unconfirmed: UnconfirmedSpans,
    /// The version vector, with its digest, that the storage will have after all unconfirmed spans.
    expected: (VersionVector, u64),
    /// Digests of the last confirmed version vectors. A peer with one of them has nothing that this node lacks.
    earlier_digests: VecDeque<u64>,
    /// Spans that wait for their predecessors.
    out_of_order: OutOfOrderSpans,
    /// Spans that were applied recently, to answer pulls.
    recent: RecentSpans,
    /// For each origin, the last transaction of a forged span whose changes were forwarded. Forwarding them only once
    /// keeps a member from causing many large writes with small spans.
    forwarded: VersionVector,
    peers: BTreeMap<String, ReplicaPeer>,
    /// The pull without an answer; there is at most one.
    pull: Option<PendingPull>,
    /// Number of the last pull.
    pull_number: u64,
    /// The complete configuration that is being fetched.
    fetch: Option<PendingFetch>,
    /// Time since which a peer is known to be ahead of this node.
    behind_since_ms: Option<u64>,
    /// Time at which `Tick` is due.
    wake_ms: u64,
}

/// A pull that has not been answered yet.
#[derive(Debug)]
struct PendingPull {
    peer: String,
    number: u64,
    sent_ms: u64,
}

/// A complete configuration that is being fetched.
#[derive(Debug)]
struct PendingFetch {
    peer: String,
    /// Version vector that the peer reported. The fetch is complete when this node has applied all these transactions.
    target: VersionVector,
    started_ms: u64,
}

impl Replica {
    /// Creates the state of a node whose storage has the version vector `vector`.
    pub fn new(vector: VersionVector) -> Self {
        let expected = (vector.clone(), vector.digest());
        Self {
            vector,
            unconfirmed: UnconfirmedSpans::default(),
            earlier_digests: VecDeque::from([expected.1]),
            expected,
            out_of_order: OutOfOrderSpans::default(),
            recent: RecentSpans::default(),
            forwarded: VersionVector::default(),
            peers: BTreeMap::new(),
            pull: None,
            pull_number: 0,
            fetch: None,
            behind_since_ms: None,
            wake_ms: u64::MAX,
        }
    }

    /// Applies an event, and returns the resulting actions.
    pub fn on(&mut self, input: ReplicaInput, now_ms: u64) -> Vec<ReplicaOutput> {
        let mut out = Vec::new();
        // Most events are heartbeats of peers with the same configuration. They need no pass over all peers.
        let stays_idle = self.wake_ms == u64::MAX
            && matches!(&input, ReplicaInput::Heartbeat { heartbeat, .. } if heartbeat.digest == self.expected.1);
        match input {
            ReplicaInput::Connected { peer } => self.connected(peer),
            ReplicaInput::Disconnected { peer } => self.disconnected(&peer),
            ReplicaInput::Heartbeat { peer, heartbeat } => self.heartbeat(peer, &heartbeat, now_ms, &mut out),
            ReplicaInput::Spans { peer, spans } => self.receive_spans(peer, spans, now_ms, &mut out),
            ReplicaInput::Pull { peer, pull } => self.answer_pull(peer, pull, now_ms, &mut out),
            ReplicaInput::FullSyncRequired { peer, frame } => self.full_sync_required(peer, frame, now_ms, &mut out),
            ReplicaInput::Busy { peer, retry_after_ms } => self.busy(&peer, retry_after_ms, now_ms),
            ReplicaInput::LocalSpan { span } => self.push_local(span, &mut out),
            ReplicaInput::Applied { vector } => self.applied(vector, now_ms, &mut out),
            ReplicaInput::FetchFailed { peer } => self.fetch_failed(&peer, now_ms),
            ReplicaInput::Tick => {}
        }
        if !stays_idle {
            self.advance(now_ms, &mut out);
            self.wake_ms = self.next_timeout_ms(now_ms);
        }
        out
    }

    /// Returns the time at which `Tick` is due; `u64::MAX` if nothing is scheduled.
    pub fn wake_ms(&self) -> u64 {
        self.wake_ms
    }

    /// Returns the transactions that the storage has confirmed.
    pub fn vector(&self) -> &VersionVector {
        &self.vector
    }

    fn next_timeout_ms(&self, now_ms: u64) -> u64 {
        let unconfirmed = self.unconfirmed.expires_ms();
        let out_of_order = self.out_of_order.expires_ms();
        let fetch = self.fetch.as_ref().map(|fetch| fetch.started_ms + FETCH_TIMEOUT_MS);
        let pull = self.pull.as_ref().map(|pull| pull.sent_ms + PULL_TIMEOUT_MS);
        let request = match (fetch.or(pull), self.behind_since_ms) {
            (None, Some(since_ms)) => {
                let next_pull = self.peers_ahead(u64::MAX).map(|(_, peer)| peer.next_pull_ms()).min();
                next_pull.map(|next_ms| next_ms.max(since_ms + PULL_DELAY_MS))
            }
            (timeout, _) => timeout,
        };
        let difference =
            self.peers.values().filter_map(ReplicaPeer::difference_due_ms).filter(|due_ms| *due_ms > now_ms).min();
        [unconfirmed, out_of_order, request, difference].into_iter().flatten().min().unwrap_or(u64::MAX)
    }

    fn connected(&mut self, peer: String) {
        self.cancel_pull(&peer);
        self.peers.insert(peer, ReplicaPeer::default());
    }

    fn disconnected(&mut self, peer: &str) {
        self.cancel_pull(peer);
        self.peers.remove(peer);
    }

    /// Drops a pull that this peer will not answer. A running `Fetch` is not affected: it ends with `FetchFailed`.
    fn cancel_pull(&mut self, peer: &str) {
        self.pull.take_if(|pull| pull.peer == peer);
    }

    fn heartbeat(&mut self, name: String, heartbeat: &Heartbeat, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        if let Some(reason) = heartbeat_violation(heartbeat) {
            return self.disconnect(name, reason, out);
        }
        let is_own = |digest| digest == self.expected.1 || self.earlier_digests.contains(&digest);
        let Some(peer) = self.peers.get_mut(&name) else { return };
        if !peer.heartbeat(heartbeat, self.expected.0.revision(), is_own, now_ms) {
            self.disconnect(name, "revision decreased", out);
        }
    }

    fn receive_spans(&mut self, name: String, spans: Spans, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        if let Some(reason) = spans_frame_violation(&spans) {
            return self.disconnect(name, reason, out);
        }
        let Some(peer) = self.peers.get_mut(&name) else { return };
        peer.set_vector(&spans.vector);
        let is_answer = self.take_answered_pull(&name, &spans.extensions);
        let digest_before = self.expected.1;
        let mut to_apply = Vec::new();
        for span in spans.spans {
            match self.forgery_of(&name, &span) {
                Some((sender, mut changes)) => {
                    self.recent.replace(&name, &span);
                    changes.extend(span.changes);
                    out.push(ReplicaOutput::Forward { span: Span { changes, ..span }, sender });
                }
                None => self.accept_span(&name, span, now_ms, &mut to_apply),
            }
        }
        if !to_apply.is_empty() {
            out.push(ReplicaOutput::Apply { spans: to_apply });
        }
        if is_answer {
            let useful = self.expected.1 != digest_before || self.expected.0.covers(&spans.vector);
            self.rate_answer(name, &spans.vector, useful, now_ms, out);
        }
    }

    /// Records whether an answer to a pull was useful, and disconnects the peer after too many useless ones. An answer
    /// is also useless if its version vector is behind the revision that the peer had reported before the pull.
    fn rate_answer(
        &mut self,
        name: String,
        vector: &VersionVector,
        useful: bool,
        now_ms: u64,
        out: &mut Vec<ReplicaOutput>,
    ) {
        let Some(peer) = self.peers.get_mut(&name) else { return };
        let useful = useful && vector.revision() >= peer.revision_at_pull();
        if peer.pull_answered(useful, now_ms) >= USELESS_ANSWERS_MAX {
            self.disconnect(name, "useless answers to pulls", out);
        }
    }

    /// Detects a span that another peer forged. If `from` is the writer of `span`, but this node has received a
    /// different span with the same transaction numbers from another peer, returns that peer and the forged changes
    /// that have not been forwarded yet. If `from` is not the writer, returns `None`, because either span could be the
    /// forged one.
    fn forgery_of(&mut self, from: &str, span: &Span) -> Option<(String, Vec<EntityChange>)> {
        let is_known = span.epoch == self.expected.0.epoch && span.upto <= self.expected.0.count(&span.origin);
        if !is_known || !is_origin_of(&span.origin, from) {
            return None;
        }
        let known = self.unconfirmed.contradiction(span).or_else(|| self.recent.contradiction(span));
        let (sender, forged) = known.filter(|(sender, _)| *sender != from)?;
        let is_new = forged.upto > self.forwarded.count(&forged.origin);
        self.forwarded.advance(&forged.origin, forged.upto);
        Some((sender.to_owned(), if is_new { forged.changes.clone() } else { Vec::new() }))
    }

    /// Adds a span to `to_apply`, and waiting spans that follow it. Drops a span that was applied before, and keeps one
    /// whose predecessors are missing.
    fn accept_span(&mut self, from: &str, span: Span, now_ms: u64, to_apply: &mut Vec<Span>) {
        let count = self.expected.0.count(&span.origin);
        if span.epoch != self.expected.0.epoch || span.upto <= count {
            return;
        }
        if span.after > count {
            return self.out_of_order.insert(from, span, now_ms);
        }
        self.submit(from.to_owned(), span, now_ms, to_apply);
        while let Some((from, span)) = self.out_of_order.take_next(&self.expected.0) {
            self.submit(from, span, now_ms, to_apply);
        }
    }

    /// Adds a span to `to_apply`, unless too many are unconfirmed. A dropped span is pulled later.
    fn submit(&mut self, from: String, span: Span, now_ms: u64, to_apply: &mut Vec<Span>) {
        if let Some(span) = self.unconfirmed.push(from, span, now_ms) {
            self.expected.0.advance(&span.origin, span.upto);
            self.expected.1 = self.expected.0.digest();
            to_apply.push(span);
        }
    }

    fn answer_pull(&mut self, name: String, pull: Pull, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        if let Some(reason) = vector_violation(&pull.vector) {
            return self.disconnect(name, reason, out);
        }
        let Some(peer) = self.peers.get_mut(&name) else { return };
        peer.set_vector(&pull.vector);
        if !peer.allow_pull(now_ms) {
            let busy = Busy { retry_after_ms: BUSY_RETRY_MS, extensions: Extensions::new() };
            return out.push(ReplicaOutput::Send { peer: name, frame: Frame::Busy(busy) });
        }
        let number = extension(&pull.extensions, PULL_NUMBER).filter(|number| number.len() <= 8);
        let number: Extensions = number.map(|number| (PULL_NUMBER, number.to_vec())).into_iter().collect();
        let lacks_nothing = pull.vector.covers(&self.vector);
        let frames = if lacks_nothing { Some(Vec::new()) } else { self.recent.between(&pull.vector, &self.vector) };
        let Some(mut frames) = frames else {
            let frame = FullSyncRequired { vector: self.vector.clone(), extensions: number };
            return out.push(ReplicaOutput::Send { peer: name, frame: Frame::FullSyncRequired(frame) });
        };
        // Only the last frame has the number, so the peer waits for all of them.
        let last = frames.pop().unwrap_or_default();
        for spans in frames {
            out.push(self.spans_frame(&name, spans, Extensions::new()));
        }
        out.push(self.spans_frame(&name, last, number));
    }

    fn full_sync_required(&mut self, name: String, frame: FullSyncRequired, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        if let Some(reason) = vector_violation(&frame.vector) {
            return self.disconnect(name, reason, out);
        }
        let Some(peer) = self.peers.get_mut(&name) else { return };
        peer.set_vector(&frame.vector);
        if !self.take_answered_pull(&name, &frame.extensions) || self.fetch.is_some() {
            return;
        }
        if self.expected.0.covers(&frame.vector) {
            return self.rate_answer(name, &frame.vector, true, now_ms, out);
        }
        self.fetch = Some(PendingFetch { peer: name.clone(), target: frame.vector, started_ms: now_ms });
        out.push(ReplicaOutput::Fetch { peer: name });
    }

    fn busy(&mut self, name: &str, retry_after_ms: u32, now_ms: u64) {
        self.cancel_pull(name);
        if let Some(peer) = self.peers.get_mut(name) {
            peer.set_busy(retry_after_ms, now_ms);
        }
    }

    fn fetch_failed(&mut self, name: &str, now_ms: u64) {
        self.fetch.take_if(|fetch| fetch.peer == name);
        if let Some(peer) = self.peers.get_mut(name) {
            peer.pull_failed(now_ms);
        }
    }

    /// Pushes a span to all peers, unless it was received from a peer before: several nodes may read the same
    /// transaction from the database. If the span is empty or longer than `PUSH_LEN_MAX`, peers receive only the version
    /// vector.
    fn push_local(&mut self, span: Span, out: &mut Vec<ReplicaOutput>) {
        if span.epoch != self.vector.epoch || self.recent.contains(&span) {
            return;
        }
        // Earlier spans may have been dropped. The storage has their transactions, because it applies each origin in
        // order.
        self.vector.advance(&span.origin, span.upto);
        self.update_expected();
        let has_changes = span.after < span.upto;
        let pushed = if has_changes && span.size() <= PUSH_LEN_MAX { std::slice::from_ref(&span) } else { &[] };
        out.extend(self.peers.keys().map(|peer| self.spans_frame(peer, pushed.to_vec(), Extensions::new())));
        if has_changes {
            self.add_recent(String::new(), span);
        }
    }

    /// Sets the version vector to that of the storage, even if it decreased.
    fn applied(&mut self, vector: VersionVector, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        if vector.epoch != self.vector.epoch {
            self.recent = RecentSpans::default();
            self.out_of_order = OutOfOrderSpans::default();
            self.unconfirmed = UnconfirmedSpans::default();
        }
        if !vector.covers(&self.vector) {
            self.earlier_digests.clear();
        }
        let was_expected = self.expected.0.covers(&vector);
        self.vector = vector;
        for (from, span) in self.unconfirmed.take_applied(&self.vector) {
            self.relay(&from, &span, out);
            self.add_recent(from, span);
        }
        self.update_expected();
        self.out_of_order.remove_applied(&self.expected.0);
        self.forwarded.counts.retain(|origin, upto| *upto <= self.expected.0.count(origin));
        // Transactions that no span contained can only come from the fetched configuration.
        let fetched = self.fetch.take_if(|fetch| !was_expected || self.vector.covers(&fetch.target));
        if let Some(PendingFetch { peer, target, .. }) = fetched {
            let useful = self.vector.covers(&target);
            self.rate_answer(peer, &target, useful, now_ms, out);
        }
    }

    /// Forwards a span that the peer `from` sent. Receivers are the peers that asked for the spans of other nodes and
    /// lack this one. Spans over `RELAY_LEN_MAX` are not forwarded.
    fn relay(&self, from: &str, span: &Span, out: &mut Vec<ReplicaOutput>) {
        if span.size() > RELAY_LEN_MAX {
            return;
        }
        let digest = self.vector.digest();
        let needs_span = |peer: &ReplicaPeer| peer.wants_relay() && !peer.has_applied(&span.origin, span.upto, digest);
        let receivers = self.peers.iter().filter(|(name, peer)| *name != from && needs_span(peer));
        out.extend(receivers.map(|(name, _)| self.spans_frame(name, vec![span.clone()], Extensions::new())));
    }

    fn add_recent(&mut self, from: String, span: Span) {
        if span.size() <= SPAN_LEN_MAX {
            self.recent.push(from, span);
        }
    }

    /// Drops spans, pulls and fetches that have timed out, and sends a pull if a peer is ahead.
    fn advance(&mut self, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        self.out_of_order.expire(now_ms);
        if self.unconfirmed.expire(now_ms) {
            self.update_expected();
        }
        if let Some(pull) = self.pull.take_if(|pull| now_ms >= pull.sent_ms + PULL_TIMEOUT_MS)
            && let Some(peer) = self.peers.get_mut(&pull.peer)
        {
            peer.pull_failed(now_ms);
        }
        if let Some(fetch) = self.fetch.take_if(|fetch| now_ms >= fetch.started_ms + FETCH_TIMEOUT_MS)
            && let Some(peer) = self.peers.get_mut(&fetch.peer)
        {
            peer.pull_failed(now_ms);
        }
        if self.peers_ahead(now_ms).next().is_none() {
            self.behind_since_ms = None;
            return;
        }
        let since_ms = *self.behind_since_ms.get_or_insert(now_ms);
        if self.pull.is_none() && self.fetch.is_none() && now_ms >= since_ms + PULL_DELAY_MS {
            self.send_pull(now_ms, out);
        }
    }

    /// Pulls from the best of the peers that are ahead and whose backoff after a failed pull is over.
    fn send_pull(&mut self, now_ms: u64, out: &mut Vec<ReplicaOutput>) {
        let available = self.peers_ahead(now_ms).filter(|(_, peer)| peer.next_pull_ms() <= now_ms);
        let Some(name) = available.min_by_key(|(_, peer)| peer.rank()).map(|(name, _)| name.clone()) else { return };
        if let Some(peer) = self.peers.get_mut(&name) {
            peer.pull_sent(now_ms);
        }
        self.pull_number += 1;
        let extensions = vec![(PULL_NUMBER, self.pull_number.to_le_bytes().to_vec())];
        // Unconfirmed spans are pulled again, because the storage may fail to apply them.
        let pull = Pull { vector: self.vector.clone(), extensions };
        self.pull = Some(PendingPull { peer: name.clone(), number: self.pull_number, sent_ms: now_ms });
        out.push(ReplicaOutput::Send { peer: name, frame: Frame::Pull(pull) });
    }

    /// Removes the pending pull if a frame with these extensions answers it, and returns whether it does.
    fn take_answered_pull(&mut self, from: &str, extensions: &Extensions) -> bool {
        let number = extension(extensions, PULL_NUMBER);
        self.pull.take_if(|pull| pull.peer == from && number == Some(&pull.number.to_le_bytes()[..])).is_some()
    }

    /// Returns the peers that reported transactions which this node lacks.
    fn peers_ahead(&self, now_ms: u64) -> impl Iterator<Item = (&String, &ReplicaPeer)> {
        let (vector, digest) = &self.expected;
        let own = (vector, vector.revision(), *digest);
        self.peers
            .iter()
            .filter(move |(_, peer)| !self.earlier_digests.contains(&peer.digest()) && peer.is_ahead(own, now_ms))
    }

    fn update_expected(&mut self) {
        let confirmed = self.vector.digest();
        if self.earlier_digests.front() != Some(&confirmed) {
            self.earlier_digests.truncate(EARLIER_DIGESTS_MAX - 1);
            self.earlier_digests.push_front(confirmed);
        }
        let mut vector = self.vector.clone();
        self.unconfirmed.iter().for_each(|span| vector.advance(&span.origin, span.upto));
        let digest = vector.digest();
        self.expected = (vector, digest);
    }

    fn spans_frame(&self, peer: &str, spans: Vec<Span>, extensions: Extensions) -> ReplicaOutput {
        let spans = Spans { spans, vector: self.vector.clone(), extensions };
        ReplicaOutput::Send { peer: peer.to_owned(), frame: Frame::Spans(spans) }
    }

    fn disconnect(&mut self, peer: String, reason: &'static str, out: &mut Vec<ReplicaOutput>) {
        self.disconnected(&peer);
        out.push(ReplicaOutput::Disconnect { peer, reason });
    }
}
