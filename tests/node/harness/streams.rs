//! Nodes that proxy streams, and simple services and clients for them.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};

use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;

/// Adds a service and a route with this name for the streams to a port. `service` has at least `url`. Returns when all
/// nodes use the route.
pub fn add_route(node: &Node, name: &str, protocol: &str, listener: SocketAddr, service: Value) {
    add_route_with(node, name, json!({"protocols": [protocol], "destinations": [{"port": listener.port()}]}), service);
}

/// As `add_route`, with any fields of the route.
pub fn add_route_with(node: &Node, name: &str, route: Value, service: Value) {
    node.admin_ok("PUT", &format!("/services/{name}"), &service);
    node.admin_ok("PUT", &format!("/services/{name}/routes/{name}?wait=all&timeout_ms=60000"), &route);
}

/// Starts a service that answers each line `LINE` with `NAME LINE`, and the end of its input with `NAME end`.
pub fn line_service(name: &'static str) -> SocketAddr {
    let answer = move |socket: TcpStream| {
        let lines = BufReader::new(&socket).lines().map_while(Result::ok).chain(["end".to_owned()]);
        lines.for_each(|line| _ = (&socket).write_all(format!("{name} {line}\n").as_bytes()));
    };
    Backend::with_handler(answer).address
}

/// Starts a service that returns each datagram.
pub fn datagram_service() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    std::thread::spawn(move || {
        let mut buffer = vec![0; 65_536];
        while let Ok((length, client)) = socket.recv_from(&mut buffer) {
            let _ = socket.send_to(&buffer[..length], client);
        }
    });
    address
}

/// A connection that sends and receives lines.
pub struct LineClient(pub BufReader<TcpStream>);

impl LineClient {
    pub fn connect(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).unwrap();
        socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
        Self(BufReader::new(socket))
    }

    /// Sends a line and returns the next one.
    pub fn ask(&mut self, line: &str) -> String {
        // A closed connection shows in the answer.
        let _ = self.0.get_mut().write_all(format!("{line}\n").as_bytes());
        self.line()
    }

    /// Returns the next line without its end; an empty text if the connection is closed.
    pub fn line(&mut self) -> String {
        let mut line = String::new();
        match self.0.read_line(&mut line) {
            Err(error) if error.kind() != io::ErrorKind::ConnectionReset => panic!("no line: {error}"),
            _ => line.trim_end().to_owned(),
        }
    }
}
