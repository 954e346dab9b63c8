//! The listening sockets that outlast their listeners: those from systemd or a predecessor, and those for a successor.
//!
//! While any process has a copy of a socket, the kernel queues its connections instead of refusing them. The list is global
//! like the file descriptors in it. It stays empty in a process that has not called `hold`.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::{LazyLock, Mutex};

use serde::{Deserialize, Serialize};
use socket2::{Socket, Type};
use tidegate_base::lock::Lock;
use tokio::sync::watch;

static HELD: Mutex<Option<Vec<HeldSocket>>> = Mutex::new(None);
static IS_PAUSED: LazyLock<watch::Sender<bool>> = LazyLock::new(watch::Sender::default);

/// The properties of a listening socket that cannot change once it is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSocket {
    pub address: SocketAddr,
    pub is_udp: bool,
    /// Whether an IPv6 socket also serves IPv4.
    #[serde(default)]
    pub is_dual_stack: bool,
}

struct HeldSocket {
    socket: Socket,
    purpose: NodeSocket,
    is_in_use: bool,
}

/// Begins to hold sockets, with those that this process has inherited.
pub fn hold(inherited: Vec<OwnedFd>) -> io::Result<()> {
    let mut held = Vec::new();
    for socket in inherited.into_iter().map(Socket::from) {
        let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::Unsupported)?;
        let purpose = NodeSocket { address, is_udp: socket.r#type()? == Type::DGRAM, is_dual_stack: false };
        socket.set_nonblocking(true)?;
        held.push(HeldSocket { socket, purpose, is_in_use: false });
    }
    *HELD.locked() = Some(held);
    Ok(())
}

/// Returns copies of the unused sockets with this address and protocol.
pub fn claim(wanted: NodeSocket) -> io::Result<Vec<Socket>> {
    let mut claimed = Vec::new();
    for held in HELD.locked().iter_mut().flatten() {
        if !held.is_in_use && held.purpose.address == wanted.address && held.purpose.is_udp == wanted.is_udp {
            claimed.push(held.socket.try_clone()?);
            held.purpose = wanted;
            held.is_in_use = true;
        }
    }
    Ok(claimed)
}

/// Keeps a copy of a socket that was just opened, and returns the socket.
pub fn keep(purpose: NodeSocket, socket: Socket) -> io::Result<Socket> {
    if let Some(held) = HELD.locked().as_mut() {
        held.push(HeldSocket { socket: socket.try_clone()?, purpose, is_in_use: true });
    }
    Ok(socket)
}

/// Makes the `wanted` sockets unused, and returns copies. Closes the others, whose addresses may overlap with new ones.
pub fn release(wanted: &[NodeSocket]) -> io::Result<Vec<OwnedFd>> {
    let mut guard = HELD.locked();
    let all = guard.get_or_insert_default();
    all.retain(|held| wanted.contains(&held.purpose));
    for held in all.iter_mut() {
        held.is_in_use = false;
    }
    all.iter().map(|held| held.socket.try_clone().map(OwnedFd::from)).collect()
}

/// Closes the sockets that no listener has claimed.
pub fn close_unused() {
    if let Some(all) = HELD.locked().as_mut() {
        all.retain(|held| held.is_in_use);
    }
}

/// Ends the holding. Each port then closes with its listener.
pub fn close_all() {
    *HELD.locked() = None;
}

/// Tells the listeners that are open before the proxy whether to leave new connections in the kernel's queue.
pub fn set_paused(is_paused: bool) {
    IS_PAUSED.send_replace(is_paused);
}

/// Runs `accept` while the listeners are not paused. Its future must be cancel safe.
pub async fn unless_paused<F: Future>(accept: impl Fn() -> F) -> F::Output {
    let mut changes = IS_PAUSED.subscribe();
    loop {
        let is_paused = *changes.borrow_and_update();
        tokio::select! {
            biased;
            _ = changes.changed() => {}
            accepted = accept(), if !is_paused => return accepted,
        }
    }
}
