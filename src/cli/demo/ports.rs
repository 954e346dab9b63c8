//! Selects the ports of the demo's regions: 8000, 8010 and 8020 if they are free.
//!
//! The operating system does not choose them, because another program could take such a port before the region binds
//! it, and the numbers are hard to remember.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// First port that is tried. A region uses four consecutive ports: 8000 for the proxy, 8001 for the Admin API, 8002 for
/// the cluster, and 8003 for the app. The next region begins `STEP` ports later. If one of the four ports is in use,
/// the region also moves on by `STEP`.
const FIRST: u16 = 8000;
const STEP: u16 = 10;
/// Maximum number of first ports that are tried, over all regions.
const TRIES: u16 = 1_000;

const REGION_NAMES: [&str; 3] = ["fra", "iad", "syd"];

/// The name of a region and its addresses on the loopback interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegionPorts {
    pub name: &'static str,
    pub proxy: SocketAddr,
    pub admin: SocketAddr,
    pub cluster: SocketAddr,
    /// Address of the service to which requests are forwarded.
    pub app: SocketAddr,
}

/// Returns ports for three regions that are currently free.
pub fn pick() -> Result<[RegionPorts; 3], String> {
    pick_among(|ports| {
        TcpListener::bind(ports.proxy).is_ok()
            && TcpListener::bind(ports.admin).is_ok()
            && UdpSocket::bind(ports.cluster).is_ok()
            && TcpListener::bind(ports.app).is_ok()
    })
}

fn pick_among(is_free: impl Fn(&RegionPorts) -> bool) -> Result<[RegionPorts; 3], String> {
    let mut first_ports = (0..TRIES).map(|group| FIRST + group * STEP);
    let mut next = |name: &'static str| {
        let mut candidates = first_ports.by_ref().map(|port| at(name, port));
        candidates.find(&is_free).ok_or_else(|| format!("no free ports between {FIRST} and {}", FIRST + TRIES * STEP))
    };
    let [fra, iad, syd] = REGION_NAMES;
    Ok([next(fra)?, next(iad)?, next(syd)?])
}

/// Returns the addresses of a region whose proxy uses `first_port`.
fn at(name: &'static str, first_port: u16) -> RegionPorts {
    let port = |number: u16| SocketAddr::from((Ipv4Addr::LOCALHOST, first_port + number));
    RegionPorts { name, proxy: port(0), admin: port(1), cluster: port(2), app: port(3) }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn ports_in_use_are_skipped() {
        let check = |taken: &[u16], expected: [u16; 3]| {
            let is_free = |ports: &RegionPorts| {
                [ports.proxy, ports.admin, ports.cluster, ports.app]
                    .iter()
                    .all(|address| !taken.contains(&address.port()))
            };
            let picked = pick_among(is_free).unwrap();
            assert_eq!(picked.map(|ports| ports.proxy.port()), expected, "{taken:?}");
            assert_eq!(picked.map(|ports| ports.name), REGION_NAMES);
        };
        check(&[], [8000, 8010, 8020]);
        check(&[8001, 8004], [8010, 8020, 8030]);
        check(&[8003], [8010, 8020, 8030]);
        check(&[8010, 8022], [8000, 8030, 8040]);
        assert!(pick_among(|_| false).unwrap_err().starts_with("no free ports between 8000 and 18000"));
    }
}
