//! Upstreams without HTTP: they receive lines over TCP or TLS, or datagrams.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpStream, UdpSocket};
use std::sync::Arc;
use std::thread;

use rustls::ServerConfig;

use crate::harness::backend::Backend;
use crate::scenario::stream::Stream;
use crate::scenario::upstream::log::Log;
use crate::scenario::upstream::tls;

/// Starts a server that answers each line `LINE` with `NUMBER LINE`, and closes the connection after `quit`. Lines are
/// recorded as requests for `/line`. Returns its port.
pub fn serve(number: u8, tls: Option<Arc<ServerConfig>>, log: Log) -> u16 {
    let handle = move |socket| {
        // An error is the end of this connection only.
        let _ = answer_lines(socket, number, tls.clone(), &log);
    };
    Backend::with_handler(handle).address.port()
}

fn answer_lines(socket: TcpStream, number: u8, tls: Option<Arc<ServerConfig>>, log: &Log) -> io::Result<()> {
    let stream = match tls {
        Some(config) => Stream::accept_tls(socket, config)?,
        None => Stream::Plain(socket),
    };
    let mut reader = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        if reader.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }
        let text = line.trim_ascii_end();
        log.add_text("line", text, number, tls::describe(reader.get_ref()));
        let answer = [format!("{number} ").as_bytes(), &line].concat();
        reader.get_mut().write_all(&answer)?;
        reader.get_mut().flush()?;
        if text == b"quit" {
            return Ok(());
        }
    }
}

/// Starts a server that records each line, with its line end, as a request for `/tcp` and answers nothing. Returns its
/// port.
pub fn serve_tcp_sink(log: Log) -> u16 {
    let handle = move |stream| {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while reader.read_until(b'\n', &mut line).is_ok_and(|length| length > 0) {
            log.add_text("tcp", &line, 0, None);
            line.clear();
        }
    };
    Backend::with_handler(handle).address.port()
}

/// Starts a server that records each datagram as a request for `/udp` and answers nothing. Returns its port.
pub fn serve_udp_sink(log: Log) -> io::Result<u16> {
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let port = socket.local_addr()?.port();
    thread::spawn(move || {
        let mut buffer = vec![0; 65_536];
        while let Ok(size) = socket.recv(&mut buffer) {
            log.add_text("udp", &buffer[..size], 0, None);
        }
    });
    Ok(port)
}
