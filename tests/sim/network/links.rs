//! One connection for each pair of nodes, with a stream, datagrams, and a limited rate for slow nodes.
//!
//! A datagram arrives once, twice, late or never. Frames on streams arrive in order, and each lost packet delays them
//! by one round trip. A cut drops datagrams and holds back streams. A slow peer receives bytes at a limited rate, and
//! frames that would wait longer than 0.5 s are rejected at the sender.

use crate::network::{JITTER_US, Network};

/// Maximum time that frames wait for a slow peer.
const QUEUE_US: u64 = 500_000;
/// Maximum number of frames held back by a cut, per direction.
const HELD_MAX: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Stream,
    Datagram,
}

/// One direction of a connection between two nodes.
#[derive(Clone, Default)]
pub struct Link {
    open: bool,
    /// Number of the connection, increased with each new connection between the two nodes.
    connection: u32,
    /// Arrival time of the last frame sent on a stream.
    last_stream_arrival_us: u64,
    /// Time at which a slow peer will have received all waiting frames.
    busy_us: u64,
}

impl<M: Clone, T> Network<M, T> {
    /// Returns how long the nodes `a` and `b` need to connect: the wait for the next attempt, and the handshake.
    /// `pause_us` is the interval of the attempts.
    pub fn handshake_us(&mut self, a: usize, b: usize, pause_us: u64) -> u64 {
        self.random.between(0, pause_us) + self.rtt_us(a, b) + JITTER_US + self.retransmissions_us(300_000)
    }

    /// Returns the number of the connection to `to` that is open at `from`.
    pub fn open_connection(&self, from: usize, to: usize) -> Option<u32> {
        let link = &self.links[from][to];
        link.open.then_some(link.connection)
    }

    /// Whether one connection is open at both ends.
    pub fn is_open(&self, a: usize, b: usize) -> bool {
        self.open_connection(a, b).is_some() && self.open_connection(a, b) == self.open_connection(b, a)
    }

    /// Opens a new connection at both ends.
    pub fn connect(&mut self, a: usize, b: usize) {
        let connection = self.links[a][b].connection + 1;
        for (from, to) in [(a, b), (b, a)] {
            self.held.remove(&(from, to));
            self.links[from][to] = Link { open: true, connection, ..Link::default() };
        }
    }

    /// Closes the connection at the end `from`. Returns whether it was open.
    pub fn close(&mut self, from: usize, to: usize) -> bool {
        self.held.remove(&(from, to));
        std::mem::take(&mut self.links[from][to].open)
    }

    /// Retransmits the frames that a cut has held back.
    pub fn resume(&mut self, from: usize, to: usize) {
        for message in self.held.remove(&(from, to)).unwrap_or_default() {
            self.deliver_after(self.rtt_us(from, to), from, to, message);
        }
    }

    /// Sends a frame of `len` bytes over the open connection. Returns false if the queue of the stream is full.
    pub fn send(&mut self, from: usize, to: usize, message: M, len: u64, transport: Transport) -> bool {
        let mut delay_us = 0;
        if let Some(rate) = self.receive_rates[to] {
            let link = &mut self.links[from][to];
            if link.busy_us > self.now_us + QUEUE_US {
                return transport == Transport::Datagram;
            }
            link.busy_us = link.busy_us.max(self.now_us) + len * 1_000_000 / rate;
            delay_us = link.busy_us - self.now_us;
        }
        self.count_frame(from, to, len);
        delay_us += self.packet_delay_us(from, to);
        match transport {
            Transport::Datagram => self.send_datagram(delay_us, from, to, message),
            Transport::Stream if self.is_cut(from, to) => {
                let held = self.held.entry((from, to)).or_default();
                if held.len() >= HELD_MAX {
                    return false;
                }
                held.push(message);
            }
            Transport::Stream => {
                delay_us += self.retransmissions_us(self.rtt_us(from, to));
                let last_us = &mut self.links[from][to].last_stream_arrival_us;
                *last_us = (*last_us).max(self.now_us + delay_us);
                let delay_us = *last_us - self.now_us;
                self.deliver_after(delay_us, from, to, message);
            }
        }
        true
    }

    fn send_datagram(&mut self, delay_us: u64, from: usize, to: usize, message: M) {
        let (delay_us, cut) = (delay_us + self.reordering_delay_us(), self.is_cut(from, to));
        if !cut && !self.random.chance(self.faults.loss) {
            self.deliver_after(delay_us, from, to, message.clone());
        }
        let is_duplicated = !cut && self.random.chance(self.faults.duplication);
        let again_us = delay_us + self.random.between(0, 200_000);
        if is_duplicated {
            self.deliver_after(again_us, from, to, message);
        }
    }
}
