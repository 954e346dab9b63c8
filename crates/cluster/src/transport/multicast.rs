//! Sends a batch of counts to many peers. Peers with the same protocol version and frame length share one encoding.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;
use tidegate_proto::frame::{Counts, Frame};
use tidegate_proto::kind::FrameKind;

use crate::transport::channels;
use crate::transport::connections::PeerLink;
use crate::transport::state::MeshState;

/// Minimum datagram length in bytes for counts. Shorter datagrams have hardly any space for slots beside the node ids.
const DATAGRAM_LEN_MIN: usize = 300;

/// Properties on which the encoding of counts for a peer depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct CountsEncoding {
    /// Negotiated protocol version.
    version: u8,
    /// Maximum length of a frame in bytes.
    len_max: usize,
    /// Whether the frames are sent as datagrams.
    datagram: bool,
}

/// Sends counts to `peers`. Returns the peers that missed some because their queue is full.
///
/// Peers without a connection, and those whose protocol version has no `Counts`, are skipped. Urgent counts are sent as
/// datagrams; if QUIC's datagram buffer is full, the oldest datagrams are dropped.
pub fn send_counts(mesh: &MeshState, peers: &[String], counts: &Counts, urgent: bool) -> Vec<String> {
    let mut encodings: HashMap<CountsEncoding, Vec<Bytes>> = HashMap::new();
    let mut congested = Vec::new();
    for peer in peers {
        let Some(link) = mesh.table().link(peer) else { continue };
        if link.version < FrameKind::Counts.min_version() {
            continue;
        }
        let encoding = CountsEncoding::of(&link, urgent);
        let frames = match encodings.entry(encoding) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(encoding.encode(counts)),
        };
        if !frames.iter().all(|bytes| encoding.send(mesh, &link, bytes)) {
            congested.push(peer.clone());
        }
    }
    congested
}

impl CountsEncoding {
    /// Returns the properties for the peer of `link`. The maximum datagram length is read each time, because it changes
    /// with the network path.
    fn of(link: &PeerLink, urgent: bool) -> Self {
        let datagram = link.connection.max_datagram_size().filter(|len| urgent && *len >= DATAGRAM_LEN_MIN);
        let len_max = datagram.unwrap_or(FrameKind::Counts.len_max());
        Self { version: link.version, len_max, datagram: datagram.is_some() }
    }

    fn encode(self, counts: &Counts) -> Vec<Bytes> {
        let mut parts = counts.clone().split(self.len_max);
        if self.datagram && parts.len() > 1 {
            // Any of the datagrams may be lost, so none may mark the periods as complete.
            parts.iter_mut().for_each(|part| part.complete_periods = 0);
        }
        let results = parts.into_iter().map(|part| Frame::Counts(part).encode(self.version));
        let results = results.inspect(|bytes| {
            if let Err(error) = bytes {
                tracing::error!(%error, "cannot encode counts");
            }
        });
        results.flatten().map(Bytes::from).collect()
    }

    fn send(self, mesh: &MeshState, link: &PeerLink, bytes: &Bytes) -> bool {
        if !self.datagram {
            return channels::queue_encoded(mesh, link, FrameKind::Counts, bytes.clone());
        }
        // If the maximum datagram length has decreased meanwhile, the datagram counts as lost.
        if link.connection.send_datagram(bytes.clone()).is_ok() {
            mesh.metrics.count_sent(FrameKind::Counts, bytes.len());
        }
        true
    }
}
