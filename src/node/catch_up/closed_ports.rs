//! Finds the addresses at which no node listens.
//!
//! A host answers a datagram to a closed port with an ICMP error. Only a connected socket receives that error, so the
//! socket of QUIC cannot tell a stopped node from a distant one.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Maximum number of probed addresses. Further ones count as open.
const PROBES_MAX: usize = 16;

#[derive(Default)]
pub(super) struct ClosedPorts(BTreeMap<SocketAddr, io::Result<UdpSocket>>);

impl ClosedPorts {
    /// Whether the host has refused the probe that the first call for this address sends. Does not block.
    pub(super) fn is_closed(&mut self, address: SocketAddr) -> bool {
        if self.0.len() >= PROBES_MAX && !self.0.contains_key(&address) {
            return false;
        }

        let probe = self.0.entry(address).or_insert_with(|| send_probe(address));
        if let Ok(socket) = probe
            && let Ok(Some(error)) = socket.take_error()
        {
            *probe = Err(error);
        }
        probe.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
    }
}

/// Sends one byte, which is too short for a packet of QUIC. A running node ignores it.
fn send_probe(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
        SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
    };
    socket.set_nonblocking(true)?;
    socket.connect(address)?;
    socket.send(&[0])?;
    Ok(socket)
}
