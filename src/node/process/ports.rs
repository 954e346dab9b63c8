//! The ports on which a node listens, and whether a new node can have them.

use std::io::ErrorKind;

use tidegate_core::listen::bind::{ListenAddress, bind, bind_udp};
use tidegate_core::listen::held_sockets::NodeSocket;

use crate::settings::Settings;

/// Returns the sockets of a node with these settings, each with the name of its setting.
pub(crate) fn by_setting(
    Settings { proxy, streams, admin, console, cluster, .. }: &Settings,
) -> Vec<(&'static str, NodeSocket)> {
    let mut all = Vec::new();
    for (name, entries) in [
        ("proxy_listen", &proxy.listen),
        ("admin_listen", &admin.listen),
        ("admin_gui_listen", &console.listen),
        ("status_listen", &admin.status_listen),
    ] {
        let addresses = entries.iter().flat_map(|entry| entry.addresses().unwrap_or_default());
        all.extend(addresses.map(|it| (name, it.node_socket(false))));
    }
    let of_streams = streams.iter().flat_map(|it| &it.listen).flat_map(|it| it.addresses().unwrap_or_default());
    all.extend(of_streams.map(|it| ("stream_listen", it.address.node_socket(it.is_udp))));
    if let Some(address) = cluster.listen {
        all.push(("cluster_listen", NodeSocket { address, is_udp: true, is_dual_stack: address.is_ipv6() }));
    }
    all
}

pub(crate) fn sockets(settings: &Settings) -> Vec<NodeSocket> {
    by_setting(settings).into_iter().map(|(_, socket)| socket).collect()
}

/// Returns why a node could not open `wanted` after the running node has closed `held`. `None`: its sockets are unknown.
pub(crate) fn problems(wanted: &[(&str, NodeSocket)], held: Option<&[NodeSocket]>) -> Vec<String> {
    let problem = |(at, &(name, socket)): (usize, &(&str, NodeSocket))| {
        let is_same =
            |(_, it): &&(_, NodeSocket)| may_collide(*it, socket) && it.address.is_ipv4() == socket.address.is_ipv4();
        if let Some((other, _)) = wanted[..at].iter().find(is_same) {
            return Some(format!("{name}: {other} has the port of {} too: use another one", socket.address));
        }
        if held.is_some_and(|held| held.contains(&socket)) {
            return None;
        }
        let address = ListenAddress::plain(socket.address);
        let error = if socket.is_udp { bind_udp(&address, 1).err() } else { bind(&address, 1).err() }?;
        let is_own = held.is_none_or(|held| held.iter().any(|it| may_collide(*it, socket)));
        (!is_own || error.kind() != ErrorKind::AddrInUse).then(|| format!("{name}: {error}: use another address"))
    };
    wanted.iter().enumerate().filter(|(_, (_, socket))| socket.address.port() != 0).filter_map(problem).collect()
}

/// Whether only one of the two can be open. An unspecified address of the other family may take both.
fn may_collide(one: NodeSocket, other: NodeSocket) -> bool {
    let ip = one.address.ip();
    let other_ip = other.address.ip();
    (one.address.port(), one.is_udp) == (other.address.port(), other.is_udp)
        && (ip == other_ip || ip.is_unspecified() || other_ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use std::net::{SocketAddr, TcpListener, UdpSocket};

    use super::*;

    #[test]
    fn a_port_must_be_free_or_belong_to_the_running_node() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let datagrams = UdpSocket::bind("127.0.0.1:0").unwrap();
        let tcp = NodeSocket { address: listener.local_addr().unwrap(), is_udp: false, is_dual_stack: false };
        let udp = NodeSocket { address: datagrams.local_addr().unwrap(), is_udp: true, ..tcp };
        let wanted = [("proxy_listen", tcp), ("cluster_listen", udp)];
        let in_use = |name: &str, socket: NodeSocket| {
            format!("{name}: cannot listen on {}: address already in use: use another address", socket.address)
        };
        assert_eq!(problems(&wanted, Some(&[tcp])), [in_use("cluster_listen", udp)]);
        assert_eq!(problems(&wanted, Some(&[udp, NodeSocket { is_udp: true, ..tcp }])), [in_use("proxy_listen", tcp)]);
        let on_all = NodeSocket { address: SocketAddr::new([0; 4].into(), tcp.address.port()), ..tcp };
        assert!(problems(&wanted, Some(&[on_all, udp])).is_empty() && problems(&wanted, None).is_empty());

        let twice = problems(&[("proxy_listen", tcp), ("admin_listen", tcp)], Some(&[tcp]));
        assert_eq!(twice, [format!("admin_listen: proxy_listen has the port of {} too: use another one", tcp.address)]);
    }
}
