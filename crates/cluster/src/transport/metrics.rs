//! Statistics of the transport.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use quinn::ConnectionStats;
use tidegate_base::lock::Lock;
use tidegate_proto::kind::FrameKind;

use crate::core::view::ClusterStats;

/// Counters of frames, bytes and failures. All of them only increase.
pub struct MeshMetrics {
    /// In the order of `FrameKind`.
    kinds: Vec<KindCounters>,
    /// Failed handshakes by reason.
    refused: Mutex<BTreeMap<&'static str, u64>>,
    /// Protocol violations of peers, by reason. Most of them close the connection.
    violations: Mutex<BTreeMap<&'static str, u64>>,
    /// Bytes sent on closed connections.
    bytes_sent: AtomicU64,
    /// Bytes received on closed connections.
    bytes_received: AtomicU64,
}

#[derive(Default)]
struct KindCounters {
    sent: AtomicU64,
    sent_bytes: AtomicU64,
    received: AtomicU64,
    received_bytes: AtomicU64,
}

impl MeshMetrics {
    pub fn new() -> Self {
        Self {
            kinds: FrameKind::all().map(|_| KindCounters::default()).collect(),
            refused: Mutex::default(),
            violations: Mutex::default(),
            bytes_sent: AtomicU64::new(0),
            bytes_received: AtomicU64::new(0),
        }
    }

    pub fn count_sent(&self, kind: FrameKind, len: usize) {
        if let Some(counters) = self.kinds.get(kind as usize) {
            counters.sent.fetch_add(1, Ordering::Relaxed);
            counters.sent_bytes.fetch_add(len as u64, Ordering::Relaxed);
        }
    }

    pub fn count_received(&self, kind: FrameKind, len: usize) {
        if let Some(counters) = self.kinds.get(kind as usize) {
            counters.received.fetch_add(1, Ordering::Relaxed);
            counters.received_bytes.fetch_add(len as u64, Ordering::Relaxed);
        }
    }

    /// Counts a failed handshake.
    pub fn count_refused(&self, reason: &'static str) {
        increment(&self.refused, reason);
    }

    /// Counts a protocol violation of a peer.
    pub fn count_violation(&self, reason: &'static str) {
        increment(&self.violations, reason);
    }

    /// Adds the sent and received bytes of a closed connection.
    pub fn add_closed_connection(&self, connection: &ConnectionStats) {
        self.bytes_sent.fetch_add(connection.udp_tx.bytes, Ordering::Relaxed);
        self.bytes_received.fetch_add(connection.udp_rx.bytes, Ordering::Relaxed);
    }

    /// Returns all counters, including the bytes of the connections in `open`.
    pub fn stats(&self, open: impl Iterator<Item = ConnectionStats>) -> ClusterStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let mut sent = load(&self.bytes_sent);
        let mut received = load(&self.bytes_received);
        for stats in open {
            sent += stats.udp_tx.bytes;
            received += stats.udp_rx.bytes;
        }
        let row = |(kind, counters): (FrameKind, &KindCounters)| {
            (
                kind.name(),
                load(&counters.sent),
                load(&counters.sent_bytes),
                load(&counters.received),
                load(&counters.received_bytes),
            )
        };
        ClusterStats {
            frames: FrameKind::all().zip(&self.kinds).map(row).collect(),
            refused_handshakes: to_rows(&self.refused),
            protocol_violations: to_rows(&self.violations),
            bytes_sent: sent,
            bytes_received: received,
            ..ClusterStats::default()
        }
    }
}

fn increment(counts: &Mutex<BTreeMap<&'static str, u64>>, reason: &'static str) {
    *counts.locked().entry(reason).or_default() += 1;
}

fn to_rows(counts: &Mutex<BTreeMap<&'static str, u64>>) -> Vec<(&'static str, u64)> {
    counts.locked().iter().map(|(reason, count)| (*reason, *count)).collect()
}
