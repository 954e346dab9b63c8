//! Transport for the gossip protocol that sends its messages over the connections of `Mesh`.
//!
//! The protocol calls `send` in its only loop, so `send` never blocks. Without a connection to the address, it drops the
//! message; the next round of gossip repeats the content. An error in `recv` would end the loop, so `recv` fails only
//! when the node stops.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use chitchat::ChitchatMessage;
use chitchat::transport::{Socket, Transport};
use tidegate_base::lock::Lock;
use tidegate_proto::frame::{Frame, Gossip};
use tokio::sync::mpsc;

use crate::membership::envelope;
use crate::transport::Mesh;

/// Maximum number of received envelopes that wait for the protocol. Further ones are dropped, as on a UDP socket.
pub const WAITING_ENVELOPES_MAX: usize = 128;

/// Encoded gossip message from a peer, with the address by which the protocol identifies the peer.
pub struct ReceivedEnvelope {
    pub peer: String,
    pub address: SocketAddr,
    pub envelope: Vec<u8>,
}

/// Node ids of the connected peers by address.
#[derive(Clone, Default)]
pub struct AddressBook(Arc<Mutex<HashMap<SocketAddr, String>>>);

/// Implementation of chitchat's `Transport`. Supports one open socket at a time.
#[derive(Clone)]
pub struct MeshTransport {
    mesh: Mesh,
    addresses: AddressBook,
    /// Channel to the open socket; `None` before the protocol has opened one.
    inbox: Arc<Mutex<Option<mpsc::Sender<ReceivedEnvelope>>>>,
}

/// Implementation of chitchat's `Socket`.
struct MeshSocket {
    mesh: Mesh,
    addresses: AddressBook,
    envelopes: mpsc::Receiver<ReceivedEnvelope>,
}

impl AddressBook {
    /// Adds a peer and returns the number of peers.
    pub fn insert(&self, address: SocketAddr, peer: &str) -> usize {
        self.with(|entries| {
            entries.insert(address, peer.to_owned());
            entries.len()
        })
    }

    pub fn remove(&self, peer: &str) {
        self.with(|entries| entries.retain(|_, node_id| node_id != peer));
    }

    pub fn peer(&self, address: SocketAddr) -> Option<String> {
        self.with(|entries| entries.get(&address).cloned())
    }

    pub fn address(&self, peer: &str) -> Option<SocketAddr> {
        self.with(|entries| entries.iter().find(|(_, node_id)| *node_id == peer).map(|(address, _)| *address))
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.with(|entries| entries.keys().copied().collect())
    }

    /// Returns the address with this number, counted in an arbitrary order and starting again after the last one.
    pub fn nth(&self, number: usize) -> Option<SocketAddr> {
        self.with(|entries| entries.keys().nth(number % entries.len().max(1)).copied())
    }

    fn with<T>(&self, f: impl FnOnce(&mut HashMap<SocketAddr, String>) -> T) -> T {
        f(&mut self.0.locked())
    }
}

impl MeshTransport {
    pub fn new(mesh: Mesh, addresses: AddressBook) -> Self {
        Self { mesh, addresses, inbox: Arc::default() }
    }

    /// Passes an envelope to the protocol. Drops it if the protocol is not running or too many envelopes wait.
    pub fn receive(&self, received: ReceivedEnvelope) {
        if let Some(inbox) = &*self.inbox.locked() {
            let _ = inbox.try_send(received);
        }
    }
}

#[async_trait]
impl Transport for MeshTransport {
    async fn open(&self, _: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let (sender, envelopes) = mpsc::channel(WAITING_ENVELOPES_MAX);
        *self.inbox.locked() = Some(sender);
        Ok(Box::new(MeshSocket { mesh: self.mesh.clone(), addresses: self.addresses.clone(), envelopes }))
    }
}

#[async_trait]
impl Socket for MeshSocket {
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        if let Some(peer) = self.addresses.peer(to) {
            let gossip = Gossip { envelope: envelope::encode(&message), extensions: Vec::new() };
            // The result does not matter: gossip is repeated in every round.
            self.mesh.send(&peer, &Frame::Gossip(gossip));
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let received = self.envelopes.recv().await.ok_or_else(|| anyhow::anyhow!("the node is shutting down"))?;
            match envelope::decode(&received.envelope) {
                Some(message) => return Ok((received.address, message)),
                None => self.mesh.disconnect(&received.peer, "invalid gossip"),
            }
        }
    }
}
