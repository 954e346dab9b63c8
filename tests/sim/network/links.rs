//! The transport of counts between two nodes: a stream, datagrams, and a limited rate for slow nodes.
//!
//! A datagram arrives once, twice, late or never. Frames on streams arrive in order, and each lost packet delays them
//! by one round trip. A cut drops datagrams and holds back streams. A slow peer receives bytes at a limited rate, and
//! frames that would wait longer than 0.5 s are rejected at the sender.

use crate::network::Network;

/// Maximum time that frames wait for a slow peer.
const QUEUE_US: u64 = 500_000;
/// Maximum number of frames held back by a cut, per direction.
const HELD_MAX: usize = 2;
/// Maximum delays of a duplicate, of which one is drawn. With the second, it may arrive in another window.
const LATE_MAX_US: [u64; 2] = [200_000, 30_000_000];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    Stream,
    Datagram,
}

/// One direction between two nodes.
#[derive(Clone, Default)]
pub struct Link {
    /// Arrival time of the last frame sent on a stream.
    last_stream_arrival_us: u64,
    /// Time at which a slow peer will have received all waiting frames.
    busy_us: u64,
}

impl<M: Clone, T> Network<M, T> {
    /// Retransmits the frames of a node that a cut has held back, where that cut has ended.
    pub fn resume(&mut self, from: usize) {
        let resumed = self.held.extract_if((from, 0)..(from + 1, 0), |pair, _| !self.faults.cuts.contains(pair));
        for ((_, to), messages) in Vec::from_iter(resumed) {
            messages.into_iter().for_each(|message| self.deliver_after(self.rtt_us(from, to), from, to, message));
        }
    }

    /// Sends a frame of `len` bytes. Returns false if the queue of the stream is full.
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
        if !cut && self.random.chance(self.faults.duplication) {
            let late_max_us = LATE_MAX_US[self.random.below(LATE_MAX_US.len())];
            let again_us = delay_us + self.random.between(0, late_max_us);
            self.deliver_after(again_us, from, to, message);
        }
    }
}
