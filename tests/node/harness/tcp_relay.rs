//! A TCP relay that puts a server at a distance, cuts it off, makes it hang, or breaks a connection at a given point of the conversation.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A relay to a port on this machine. Its threads run until the test process ends.
pub struct TcpRelay {
    pub port: u16,
    path: Arc<Mutex<Path>>,
    trap: Trap,
    frozen: Frozen,
}

struct Path {
    server_port: u16,
    is_open: bool,
    streams: Vec<Weak<TcpStream>>,
}

/// What happens to a connection when the client sends the expected text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Break {
    /// Nothing passes any more, and the server does not notice.
    Silence,
    /// The connection is closed before the text arrives.
    CloseBefore,
    /// The text arrives, but no answer to it.
    CloseAfter,
}

type Trap = Arc<Mutex<Option<(&'static [&'static str], Break)>>>;

/// Whether the relay holds back all data, and the signal of a change.
type Frozen = Arc<(Mutex<bool>, Condvar)>;

impl TcpRelay {
    pub fn to(port: u16) -> Self {
        Self::delayed(port, Duration::ZERO)
    }

    /// Like [`TcpRelay::to`], but listens at `address`.
    pub fn at(address: SocketAddr, port: u16) -> Self {
        Self::start(address, port, Duration::ZERO, Duration::ZERO)
    }

    pub fn delayed(port: u16, round_trip: Duration) -> Self {
        // TCP's own handshake takes a round trip, too.
        Self::with_handshake(port, round_trip, round_trip)
    }

    /// Like [`TcpRelay::delayed`], but a new connection carries nothing until `handshake` has passed.
    pub fn with_handshake(port: u16, round_trip: Duration, handshake: Duration) -> Self {
        Self::start((Ipv4Addr::LOCALHOST, 0).into(), port, round_trip, handshake)
    }

    fn start(address: SocketAddr, server_port: u16, round_trip: Duration, handshake: Duration) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        let path = Arc::new(Mutex::new(Path { server_port, is_open: true, streams: Vec::new() }));
        let trap = Trap::default();
        let frozen = Frozen::default();
        let port = listener.local_addr().unwrap().port();
        let relay = Self { port, path: path.clone(), trap: trap.clone(), frozen: frozen.clone() };
        thread::spawn(move || {
            for client in listener.incoming().flatten().map(Arc::new) {
                let mut path = path.lock().unwrap();
                if path.is_open
                    && let Ok(server) = TcpStream::connect((Ipv4Addr::LOCALHOST, path.server_port)).map(Arc::new)
                {
                    path.streams.extend([&client, &server].map(Arc::downgrade));
                    let open_at = Instant::now() + handshake;
                    carry(client.clone(), server.clone(), open_at, round_trip / 2, trap.clone(), frozen.clone());
                    carry(server, client, open_at, round_trip / 2, Trap::default(), frozen.clone());
                }
            }
        });
        relay
    }

    /// Closes all connections, and closes new ones immediately.
    pub fn close(&self) {
        let mut path = self.path.lock().unwrap();
        path.is_open = false;
        for stream in path.streams.drain(..).filter_map(|stream| stream.upgrade()) {
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    pub fn open(&self) {
        self.path.lock().unwrap().is_open = true;
    }

    /// Holds back all data until `thaw`, and still accepts connections, like a server that got SIGSTOP.
    pub fn freeze(&self) {
        *self.frozen.0.lock().unwrap() = true;
    }

    pub fn thaw(&self) {
        *self.frozen.0.lock().unwrap() = false;
        self.frozen.1.notify_all();
    }

    /// Leads new connections to another port.
    pub fn move_to(&self, port: u16) {
        self.path.lock().unwrap().server_port = port;
    }

    /// Breaks the next connection on which the client sends all `texts` in this order, at the last one.
    pub fn break_at(&self, texts: &'static [&'static str], how: Break) {
        *self.trap.lock().unwrap() = Some((texts, how));
    }

    /// Whether the break has happened.
    pub fn has_broken(&self) -> bool {
        self.trap.lock().unwrap().is_none()
    }
}

/// Copies one direction of a connection, each part after `delay`.
fn carry(from: Arc<TcpStream>, to: Arc<TcpStream>, open_at: Instant, delay: Duration, trap: Trap, frozen: Frozen) {
    to.set_nodelay(true).unwrap();
    let (sender, parts) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let (mut buffer, mut seen, mut is_silent) = (vec![0; 65_536], 0, false);
        while let Ok(len @ 1..) = from.as_ref().read(&mut buffer) {
            let part = &buffer[..len];
            let sprung = trap.lock().unwrap().take_if(|(texts, _)| {
                let is_in_part = |text: &&str| part.windows(text.len()).any(|at| at == text.as_bytes());
                seen += usize::from(texts.get(seen).is_some_and(is_in_part));
                seen == texts.len()
            });
            let how = sprung.map(|(_, how)| how);
            is_silent |= how == Some(Break::Silence);
            if matches!(how, Some(Break::CloseBefore | Break::CloseAfter)) {
                let _ = from.shutdown(Shutdown::Both);
            }
            if !is_silent && how != Some(Break::CloseBefore) {
                let _ = sender.send((Instant::now().max(open_at) + delay, part.to_vec()));
            }
        }
        if is_silent {
            thread::sleep(Duration::from_secs(600));
        }
    });
    thread::spawn(move || {
        for (due, part) in parts {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            drop(frozen.1.wait_while(frozen.0.lock().unwrap(), |is_frozen| *is_frozen));
            if to.as_ref().write_all(&part).is_err() {
                return;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
