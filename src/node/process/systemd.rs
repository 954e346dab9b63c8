//! The protocols of systemd: sockets that it has opened, and reports of the node's state.

use std::os::fd::OwnedFd;

use listenfd::ListenFd;
use sd_notify::NotifyState;
use socket2::SockRef;
use tidegate_core::listen::held_sockets::NodeSocket;

/// Takes the sockets of a socket unit, each of which must be `wanted`. Call it before any thread starts, because it
/// removes variables from the environment.
pub(crate) fn take_sockets(wanted: impl Fn() -> Vec<NodeSocket>) -> Result<Vec<OwnedFd>, String> {
    let mut passed = ListenFd::from_env();
    let mut sockets = Vec::new();
    for number in 0..passed.len() {
        let tcp = passed.take_tcp_listener(number).ok().flatten().map(OwnedFd::from);
        let is_udp = tcp.is_none();
        let socket = tcp.or_else(|| passed.take_udp_socket(number).ok().flatten().map(OwnedFd::from));
        let address = socket.as_ref().and_then(|socket| SockRef::from(socket).local_addr().ok()?.as_socket());
        let address =
            address.ok_or("systemd has passed a socket that is neither TCP nor UDP: remove it from the unit")?;

        if !wanted().iter().any(|it| it.address == address && it.is_udp == is_udp) {
            return Err(format!(
                "systemd has passed a socket for {address}, which no listener has: use the same address in the socket \
                 unit and in a setting such as proxy_listen"
            ));
        }
        sockets.extend(socket);
    }
    Ok(sockets)
}

/// Whether systemd waits for reports of this process.
pub(crate) fn is_listening() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

pub(crate) fn report_ready() {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot tell systemd that the node serves");
    }
}
