//! A TCP relay that puts a server at a distance, and that can break a connection at a given point of the conversation.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

/// A relay to a port on this machine. Its threads run until the test process ends.
pub struct Distance {
    pub port: u16,
    trap: Trap,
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

impl Distance {
    pub fn to(port: u16, round_trip: Duration) -> Self {
        // TCP's own handshake takes a round trip, too.
        Self::with_handshake(port, round_trip, round_trip)
    }

    /// Like [`Distance::to`], but a new connection carries nothing until `handshake` has passed.
    pub fn with_handshake(port: u16, round_trip: Duration, handshake: Duration) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let distance = Self { port: listener.local_addr().unwrap().port(), trap: Trap::default() };
        let trap = distance.trap.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Ok(server) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else { continue };
                let open_at = Instant::now() + handshake;
                carry(&client, &server, open_at, round_trip / 2, trap.clone());
                carry(&server, &client, open_at, round_trip / 2, Trap::default());
            }
        });
        distance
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
fn carry(from: &TcpStream, to: &TcpStream, open_at: Instant, delay: Duration, trap: Trap) {
    let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
    to.set_nodelay(true).unwrap();
    let (sender, parts) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let (mut buffer, mut seen, mut is_silent) = (vec![0; 65_536], 0, false);
        while let Ok(len @ 1..) = from.read(&mut buffer) {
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
            if to.write_all(&part).is_err() {
                return;
            }
        }
        let _ = to.shutdown(Shutdown::Write);
    });
}
