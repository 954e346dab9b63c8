//! Counts the statements of one cluster, as a TCP forwarder between its nodes and PostgreSQL.
//!
//! Not `pg_stat_statements`, which needs a setting of the server, and cannot separate two clusters in one database.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use tidegate_bench::BenchResult;

/// Type of the message with which the server ends each successful statement.
const COMMAND_COMPLETE: u8 = b'C';

pub struct StatementCounter {
    /// The address to which nodes connect, without TLS.
    pub address: SocketAddr,
    completed: Arc<AtomicU64>,
}

impl StatementCounter {
    /// Starts to forward to the server that the environment names. The listener stays open until the program ends.
    pub fn start() -> BenchResult<Self> {
        let host = std::env::var("TIDEGATE_PG_HOST").unwrap_or_else(|_| "127.0.0.1".to_owned());
        let port = std::env::var("TIDEGATE_PG_PORT").unwrap_or_else(|_| "5432".to_owned());
        let probe = TcpStream::connect((host.as_str(), port.parse::<u16>()?));
        let server =
            probe.map_err(|error| format!("cannot reach PostgreSQL at {host}:{port}: {error}"))?.peer_addr()?;

        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let counter = Self { address: listener.local_addr()?, completed: Arc::default() };
        let completed = counter.completed.clone();
        thread::spawn(move || {
            for node in listener.incoming().flatten() {
                let completed = completed.clone();
                // An error closes the connection, which the node handles like any failure of the database.
                thread::spawn(move || forward(&node, server, &completed));
            }
        });
        Ok(counter)
    }

    pub fn completed(&self) -> u64 {
        self.completed.load(Ordering::Relaxed)
    }
}

/// Forwards one connection until either side closes it.
fn forward(mut node: &TcpStream, server: SocketAddr, completed: &AtomicU64) -> io::Result<()> {
    let server = &TcpStream::connect(server)?;
    server.set_nodelay(true)?;
    node.set_nodelay(true)?;
    thread::scope(|scope| {
        scope.spawn(move || {
            let _ = io::copy(&mut node, &mut &*server);
            server.shutdown(Shutdown::Both)
        });
        let _ = forward_messages(server, node, completed);
        node.shutdown(Shutdown::Both)
    })
}

/// Forwards the messages of the server. Each has one byte of type, and four bytes of length that include themselves.
fn forward_messages(server: &TcpStream, node: &TcpStream, completed: &AtomicU64) -> io::Result<()> {
    let mut reader = BufReader::new(server);
    let mut writer = BufWriter::new(node);
    loop {
        let mut header = [0; 5];
        reader.read_exact(&mut header)?;
        let [kind, len @ ..] = header;
        let mut body = vec![0; (u32::from_be_bytes(len) as usize).saturating_sub(len.len())];
        reader.read_exact(&mut body)?;
        if kind == COMMAND_COMPLETE {
            completed.fetch_add(1, Ordering::Relaxed);
        }

        writer.write_all(&header)?;
        writer.write_all(&body)?;
        if reader.buffer().is_empty() {
            writer.flush()?;
        }
    }
}
