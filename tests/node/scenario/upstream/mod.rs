//! The upstreams of the scenarios: servers on loopback ports that record what they receive.

pub mod http;
mod ldap;
mod lines;
mod log;
mod otlp;
pub mod tls;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use serde_json::Value;
use socket2::{Domain, Socket, Type};

use crate::scenario::upstream::log::Log;

/// All upstream servers. Their threads run until the test process ends.
pub struct Upstream {
    log: Log,
    /// Ports of the HTTP servers with the numbers 1 to 4.
    pub http_ports: Vec<u16>,
    /// Ports of the other servers, by the name of their variable.
    pub other_ports: Vec<(&'static str, u16)>,
    /// Is bound to `dead_port` but does not listen, so that no other process can listen there.
    _dead: Socket,
}

impl Upstream {
    pub fn start() -> io::Result<Self> {
        let log = Log::default();
        let tls = tls::server_config()?;
        let dead = Socket::new(Domain::IPV4, Type::STREAM, None)?;
        dead.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
        let dead_port = dead.local_addr()?.as_socket().map_or(0, |address| address.port());
        Ok(Self {
            http_ports: (1..=4).map(|number| http::serve(number, None, log.clone())).collect(),
            other_ports: vec![
                ("dead_port", dead_port),
                ("tcp_port", lines::serve_tcp_sink(log.clone())),
                ("udp_port", lines::serve_udp_sink(log.clone())?),
                ("line_port", lines::serve(1, None, log.clone())),
                ("line_port2", lines::serve(2, None, log.clone())),
                ("tlsline_port", lines::serve(3, Some(tls.clone()), log.clone())),
                ("tls_port", http::serve(9, Some(tls.clone()), log.clone())),
                ("ldap_port", ldap::serve(false, tls.clone(), log.clone())),
                ("ldaps_port", ldap::serve(true, tls, log.clone())),
            ],
            log,
            _dead: dead,
        })
    }

    pub fn clear(&self) {
        self.log.clear();
    }

    /// Returns the number of requests received since the last `clear`.
    pub fn position(&self) -> usize {
        self.log.len()
    }

    /// Returns all requests after the first `position` ones.
    pub fn since(&self, position: usize) -> Vec<Value> {
        self.log.since(position)
    }
}
