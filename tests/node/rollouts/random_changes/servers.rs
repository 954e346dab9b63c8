//! The working and the faulty servers that a configuration can name, and nodes that call no others.

use std::io::{self, BufReader, Write};
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use socket2::{Domain, Socket, Type};

use crate::chains::requests::SIGNING_SECRET;
use crate::chains::service::{Outcome, Ports, Services};
use crate::harness::backend::Backend;
use crate::harness::name_server::NameServer;
use crate::harness::process::{Node, free_address};
use crate::scenario::stream::Stream;
use crate::scenario::upstream::Upstream;
use crate::scenario::upstream::http::read_request;

/// Responses in this style can be cached.
const STYLE: &str = r#"{"content_type": "application/json", "secret_names": [], "is_chunked": false, "compresses": false,
    "declares_coding": false, "fillers": 0}"#;
const OK: &str = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";

pub struct Servers {
    /// The working servers. `udp_logs` refuses TCP connections.
    pub ports: Ports,
    /// The port of a second working service.
    pub spare_port: u16,
    /// The port of a working service with TLS.
    pub tls_port: u16,
    pub faulty_ports: Vec<(&'static str, u16)>,
    services: Services,
    with_tls: Upstream,
    /// It has no records.
    name_server: NameServer,
    _closed_port: (Socket, UdpSocket),
}

impl Servers {
    pub fn start() -> Self {
        // A bound socket that does not listen keeps other programs from the port.
        let closed = free_address();
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_reuse_address(true).unwrap();
        socket.bind(&closed.into()).unwrap();

        let faulty_ports = vec![
            ("is closed", closed.port()),
            ("hangs", serve("", 0)),
            ("takes 2 s", serve(OK, 2)),
            ("answers 400", serve("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n", 0)),
            ("answers 503", serve("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n", 0)),
            ("cuts bodies", serve("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 9\r\n\r\n{", 0)),
            ("hangs in bodies", serve("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{", 0)),
        ];
        let services = Services::start();
        let with_tls = Upstream::start().unwrap();
        let servers = Self {
            ports: Ports { udp_logs: closed.port(), ..services.ports },
            spare_port: serve(OK, 0),
            tls_port: with_tls.other_ports.iter().find(|(name, _)| *name == "tls_port").unwrap().1,
            faulty_ports,
            services,
            with_tls,
            name_server: NameServer::start(),
            _closed_port: (socket, UdpSocket::bind(closed).unwrap()),
        };
        servers.clear_records();
        servers
    }

    /// Frees the requests that the servers have recorded.
    pub fn clear_records(&self) {
        self.services.record(serde_json::from_str(STYLE).unwrap(), Outcome::Success, || ());
        self.with_tls.clear();
    }

    /// Starts a node that can resolve no name.
    pub fn start_node(&self) -> Node {
        let mut node = Node::new([
            ("database", "embedded"),
            ("nginx_worker_processes", "1"),
            ("trusted_ips", "127.0.0.1"),
            ("real_ip_header", "X-Real-IP"),
            ("dns_resolver", &self.name_server.address.to_string()),
            ("dns_hostsfile", "/dev/null"),
            ("untrusted_lua_sandbox_requires", "cjson.safe"),
        ]);
        node.limits = Some(format!("export AWS_EC2_METADATA_DISABLED=true SHOP_SIGNING='{SIGNING_SECRET}'"));
        node.into_ready()
    }
}

/// Starts a server that sends `response` to each request, and returns its port.
fn serve(response: &'static str, delay_s: u64) -> u16 {
    let respond = move |socket: TcpStream| -> io::Result<()> {
        let mut reader = BufReader::new(Stream::Plain(socket));
        loop {
            read_request(&mut reader)?;
            std::thread::sleep(Duration::from_secs(delay_s));
            reader.get_mut().write_all(response.as_bytes())?;
            if response.contains("Connection: close") {
                return Ok(());
            }
        }
    };
    Backend::with_handler(move |socket| drop(respond(socket))).address.port()
}
