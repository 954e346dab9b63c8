//! Transfers whose only end is that of the connection. If they are cut, the receiver gets a reset.

use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use serde_json::json;
use socket2::SockRef;

use crate::harness::process::{Node, free_address};
use crate::harness::signal::Signal;
use crate::harness::streams::add_route;
use crate::harness::time_limits::WAIT_MAX;
use crate::scenario::stream::Stream;
use crate::scenario::upstream::tls::server_config;

const RESET: Result<usize, ErrorKind> = Err(ErrorKind::ConnectionReset);
const UPGRADE: &str = "GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";
const SWITCH: &str = "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n";

/// The client's or the service's end of a connection through the node.
struct End {
    stream: BufReader<Stream>,
    socket: TcpStream,
}

impl End {
    fn new(socket: TcpStream, wrap: impl FnOnce(TcpStream) -> Stream) -> Self {
        socket.set_read_timeout(Some(WAIT_MAX)).unwrap();
        Self { stream: BufReader::new(wrap(socket.try_clone().unwrap())), socket }
    }

    fn send(&mut self, text: &str) {
        self.stream.get_mut().write_all(text.as_bytes()).unwrap();
        self.stream.get_mut().flush().unwrap();
    }

    /// Reads up to an empty line.
    fn receive(&mut self) {
        assert!((&mut self.stream).lines().any(|line| line.unwrap().is_empty()));
    }

    fn reset(self) {
        SockRef::from(&self.socket).set_linger(Some(Duration::ZERO)).unwrap();
    }

    /// Returns the number of bytes before an orderly end, or the error.
    fn rest(mut self) -> Result<usize, ErrorKind> {
        self.stream.read_to_end(&mut Vec::new()).map_err(|error| error.kind())
    }
}

/// Connects to a listener and exchanges a request and a response. Returns the ends of the client and of the service.
fn open(listener: SocketAddr, service: &TcpListener, is_tls: [bool; 2], [request, response]: [&str; 2]) -> [End; 2] {
    thread::scope(|scope| {
        let serving = scope.spawn(|| {
            let mut end = End::new(service.accept().unwrap().0, |socket| match is_tls[1] {
                true => Stream::accept_tls(socket, server_config().unwrap()).unwrap(),
                false => Stream::Plain(socket),
            });
            end.receive();
            end.send(response);
            end
        });
        let mut client = End::new(TcpStream::connect(listener).unwrap(), |socket| match is_tls[0] {
            true => Stream::connect_tls(socket, "a.test".try_into().unwrap()).unwrap(),
            false => Stream::Plain(socket),
        });
        client.send(request);
        client.receive();
        [client, serving.join().unwrap()]
    })
}

/// Checks that the reset of each end reaches the other.
fn check_resets(open: impl Fn() -> [End; 2]) {
    let [client, service] = open();
    service.reset();
    assert_eq!(client.rest(), RESET);
    let [client, service] = open();
    client.reset();
    assert_eq!(service.rest(), RESET);
}

fn url(scheme: &str, service: &TcpListener) -> String {
    format!("{scheme}://{}", service.local_addr().unwrap())
}

#[test]
fn cut_streams_end_with_a_reset() {
    let (listeners, service) = ([free_address(), free_address()], TcpListener::bind("127.0.0.1:0").unwrap());
    let listen = format!("{}, {} ssl", listeners[0], listeners[1]);
    let node = Node::started([("stream_listen", listen.as_str()), ("drain_timeout", "0")]);
    let scheme = |is_tls| if is_tls { "tls" } else { "tcp" };
    let open = |is_tls: [bool; 2]| open(listeners[usize::from(is_tls[0])], &service, is_tls, ["\n"; 2]);
    for is_tls in [[true, true], [true, false], [false, true], [false, false]] {
        let (listener, url) = (listeners[usize::from(is_tls[0])], url(scheme(is_tls[1]), &service));
        add_route(&node, "a", scheme(is_tls[0]), listener, json!({"url": url}));
        check_resets(|| open(is_tls));
        // A TLS service that closes without `close_notify` may have been cut off.
        let [client, service] = open(is_tls);
        drop(service);
        assert_eq!(client.rest(), if is_tls == [true; 2] { Err(ErrorKind::UnexpectedEof) } else { Ok(0) });
    }
    let ends = open([false; 2]);
    node.signal(Signal::TERM);
    assert_eq!(ends.map(End::rest), [RESET; 2]);
}

#[test]
fn cut_tunnels_and_cut_responses_to_http_1_0_end_with_a_reset() {
    let (node, service) = (Node::started([("database", "embedded")]), TcpListener::bind("127.0.0.1:0").unwrap());
    node.admin_ok("PUT", "/services/a", &json!({"url": url("http", &service)}));
    node.admin_ok("POST", "/services/a/routes", &json!({"paths": ["/"]}));
    let tunnel = || open(node.proxy, &service, [false; 2], [UPGRADE, SWITCH]);
    check_resets(tunnel);
    check_resets(|| open(node.proxytls, &service, [true, false], [UPGRADE, SWITCH]));
    let [client, closing] = tunnel();
    drop(closing);
    assert_eq!(client.rest(), Ok(0));

    let chunked = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
    let [client, closing] = open(node.proxy, &service, [false; 2], ["GET / HTTP/1.0\r\nHost: a\r\n\r\n", chunked]);
    drop(closing);
    assert_eq!(client.rest(), RESET);
}
