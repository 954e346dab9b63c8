//! Creates listening sockets.
//!
//! With `reuseport`, each worker gets its own socket (`SO_REUSEPORT`), and the kernel distributes connections among
//! them. Without it, all workers share one socket. `SO_REUSEPORT` would also let a second process listen on the same
//! port unnoticed. So the address is first bound once without the option, and a port in use is an error, as in Kong.
//!
//! `TCP_NODELAY` is set on the listening socket. The kernel copies it to accepted connections, which saves a system
//! call for each.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};

use socket2::{Domain, Protocol, Socket, Type};

use crate::listen::held_sockets::{self, NodeSocket};

/// One address of a `*_listen` setting, with its flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    pub socket: SocketAddr,
    pub ssl: bool,
    pub http2: bool,
    /// Whether each worker has its own socket.
    pub reuseport: bool,
    /// Maximum number of connections in the kernel's accept queue.
    pub backlog: u32,
    /// Whether an IPv6 socket accepts no IPv4 connections.
    pub ipv6only: bool,
    pub proxy_protocol: bool,
}

impl ListenAddress {
    /// Returns an address for HTTP/1.1 without TLS, with the default of each flag.
    ///
    /// As in Kong, `ipv6only` is on by default, so that one node can listen on both `[::]:8000` and `0.0.0.0:8000`.
    pub fn plain(socket: SocketAddr) -> Self {
        Self {
            socket,
            ssl: false,
            http2: false,
            reuseport: false,
            backlog: 16_384,
            ipv6only: true,
            proxy_protocol: false,
        }
    }

    pub fn node_socket(&self, is_udp: bool) -> NodeSocket {
        NodeSocket { address: self.socket, is_udp, is_dual_stack: self.socket.is_ipv6() && !self.ipv6only }
    }
}

/// Opens `copies` non-blocking listening sockets for `address`: separate sockets with `reuseport`, else duplicates of
/// one.
///
/// For port 0 the system chooses a port, the same for all sockets. Inherited sockets come first. All of them are returned,
/// even beyond `copies`, because closing one would reset the connections in its queue.
pub fn bind(address: &ListenAddress, copies: usize) -> io::Result<Vec<TcpListener>> {
    bind_tcp(address, copies).map_err(|error| bind_error(address.socket, &error))
}

/// Opens `copies` non-blocking UDP sockets for `address`. They are always separate: the kernel then passes all datagrams
/// of a client to the same one. With inherited sockets, their number can differ.
pub fn bind_udp(address: &ListenAddress, copies: usize) -> io::Result<Vec<UdpSocket>> {
    let open = |at: SocketAddr, reuseport: bool| {
        let socket = Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
        if at.is_ipv6() {
            socket.set_only_v6(address.ipv6only)?;
        }
        socket.set_reuse_port(reuseport)?;
        socket.set_nonblocking(true)?;
        socket.bind(&at.into())?;
        Ok(socket)
    };
    let sockets = separate_sockets(address.node_socket(true), Some(copies), &open);
    Ok(sockets.map_err(|error| bind_error(address.socket, &error))?.into_iter().map(UdpSocket::from).collect())
}

fn bind_tcp(address: &ListenAddress, copies: usize) -> io::Result<Vec<TcpListener>> {
    let open = |at, reuseport| open(address, at, reuseport);
    let mut sockets = separate_sockets(address.node_socket(false), address.reuseport.then_some(copies), &open)?;
    for socket in &sockets {
        socket.set_tcp_nodelay(true)?;
        socket.listen(i32::try_from(address.backlog).unwrap_or(i32::MAX))?;
    }

    while sockets.len() < copies {
        sockets.push(sockets[0].try_clone()?);
    }
    Ok(sockets.into_iter().map(TcpListener::from).collect())
}

/// Returns the inherited sockets, and opens those that are missing: `shared` ones with `SO_REUSEPORT`, or else one.
fn separate_sockets(
    wanted: NodeSocket,
    shared: Option<usize>,
    open: &dyn Fn(SocketAddr, bool) -> io::Result<Socket>,
) -> io::Result<Vec<Socket>> {
    let mut sockets = held_sockets::claim(wanted)?;
    let is_inherited = !sockets.is_empty();
    let mut at = wanted.address;
    if !is_inherited {
        let exclusive = open(at, false)?;
        if shared.is_none() {
            return Ok(vec![held_sockets::keep(wanted, exclusive)?]);
        }
        at = exclusive.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    }

    while sockets.len() < shared.unwrap_or(1) {
        match open(at, true) {
            Ok(socket) => sockets.push(held_sockets::keep(wanted, socket)?),
            // An inherited socket may lack the option, or belong to another user.
            Err(_) if is_inherited => break,
            Err(error) => return Err(error),
        }
    }
    Ok(sockets)
}

/// Creates a socket and binds it, without listening.
fn open(address: &ListenAddress, at: SocketAddr, reuseport: bool) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, Some(Protocol::TCP))?;
    if at.is_ipv6() {
        socket.set_only_v6(address.ipv6only)?;
    }
    // Allows a restarted node to bind while connections of the previous process are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(reuseport)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    Ok(socket)
}

fn bind_error(socket: SocketAddr, error: &io::Error) -> io::Error {
    let reason = match error.kind() {
        io::ErrorKind::AddrInUse => "address already in use".to_owned(),
        io::ErrorKind::AddrNotAvailable => "this machine has no such address".to_owned(),
        io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        _ => error.to_string(),
    };
    io::Error::new(error.kind(), format!("cannot listen on {socket}: {reason}"))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn loopback(reuseport: bool) -> ListenAddress {
        ListenAddress { reuseport, ..ListenAddress::plain("127.0.0.1:0".parse().unwrap()) }
    }

    #[test]
    fn copies_listen_on_one_port_with_and_without_reuseport() {
        for reuseport in [false, true] {
            let listeners = bind(&loopback(reuseport), 3).unwrap();
            let ports: Vec<u16> = listeners.iter().map(|listener| listener.local_addr().unwrap().port()).collect();
            assert_eq!(ports.len(), 3);
            assert!(ports[0] != 0 && ports.iter().all(|port| *port == ports[0]), "{ports:?}");
        }
    }

    #[test]
    fn an_address_in_use_is_an_error_even_with_reuseport() {
        for (first, second) in [(false, false), (true, true), (true, false), (false, true)] {
            let held = bind(&loopback(first), 1).unwrap();
            let socket = held[0].local_addr().unwrap();
            let error = bind(&ListenAddress { socket, ..loopback(second) }, 2).unwrap_err();
            assert_eq!(error.to_string(), format!("cannot listen on {socket}: address already in use"));
            assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        }
    }

    #[test]
    fn udp_sockets_share_their_port_only_with_each_other() {
        let held = bind_udp(&loopback(false), 2).unwrap();
        let socket = held[0].local_addr().unwrap();
        assert_eq!(held[1].local_addr().unwrap(), socket);
        assert_eq!(bind_udp(&ListenAddress::plain(socket), 1).unwrap_err().kind(), io::ErrorKind::AddrInUse);
    }

    #[test]
    fn an_address_of_another_machine_is_an_error() {
        let error = bind(&ListenAddress::plain("192.0.2.1:0".parse().unwrap()), 1).unwrap_err();
        assert_eq!(error.to_string(), "cannot listen on 192.0.2.1:0: this machine has no such address");
    }

    #[test]
    fn a_listener_does_not_block_and_sets_nodelay_on_connections() {
        let listeners = bind(&loopback(true), 1).unwrap();
        assert_eq!(listeners[0].accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
        let client = std::net::TcpStream::connect(listeners[0].local_addr().unwrap()).unwrap();
        let accepted = loop {
            match listeners[0].accept() {
                Ok((accepted, peer)) => {
                    assert!(accepted.nodelay().unwrap());
                    break peer;
                }
                Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
            }
        };
        assert_eq!(accepted, client.local_addr().unwrap());
    }
}
