//! Records the handshakes that fail because of the settings of one of the two nodes.
//!
//! Failures of this node's own attempts concern seeds and members, so they become a problem of the node. Incoming
//! handshakes can come from anybody, so their failures are only logged, once for each address.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tidegate_base::lock::Lock;

use crate::core::refusal::{HandshakeRefusal, RefusalCause, RefusalTable};

/// Time for which a refused attempt counts; longer than the longest interval at which seeds are dialled.
const DIALLED_KEPT: Duration = Duration::from_secs(75);
/// Time after the last refusal from which an unanswered attempt ends it. A restart of the other node is shorter.
const SILENCE_MIN: Duration = Duration::from_secs(10);
/// Time without a handshake after which an address is logged again.
const INCOMING_KEPT: Duration = Duration::from_secs(600);

/// The recent refusals in both directions.
pub struct RecentRefusals {
    started: Instant,
    dialled: Mutex<RefusalTable>,
    incoming: Mutex<RefusalTable>,
}

impl RecentRefusals {
    pub fn new() -> Self {
        let [dialled, incoming] = [DIALLED_KEPT, INCOMING_KEPT].map(|kept| Mutex::new(RefusalTable::new(kept)));
        Self { started: Instant::now(), dialled, incoming }
    }

    /// Records that an attempt of this node failed.
    pub fn dial_refused(&self, refusal: HandshakeRefusal) {
        self.dialled.locked().record(refusal, self.started.elapsed());
    }

    /// Records that an attempt of this node got no answer.
    pub fn dial_unanswered(&self, address: SocketAddr) {
        self.dialled.locked().remove_if_quiet(address, SILENCE_MIN, self.started.elapsed());
    }

    /// Ends the refusals of an address, because a connected member has it.
    pub fn connected(&self, address: SocketAddr) {
        for table in [&self.dialled, &self.incoming] {
            table.locked().remove_if_quiet(address, Duration::ZERO, self.started.elapsed());
        }
    }

    /// Records that an incoming handshake failed. Returns whether to log it.
    pub fn incoming_refused(&self, address: SocketAddr, cause: RefusalCause) -> bool {
        let refusal = HandshakeRefusal { address: canonical(address), node_id: None, cause };
        self.incoming.locked().record(refusal, self.started.elapsed())
    }

    /// Returns the refusals of this node's attempts, the oldest first.
    pub fn of_dials(&self) -> Vec<HandshakeRefusal> {
        self.dialled.locked().current(self.started.elapsed())
    }
}

/// Returns the IPv4 address for a mapped one, as which a listener on `[::]` reports IPv4 peers.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
