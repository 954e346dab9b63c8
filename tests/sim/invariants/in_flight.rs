//! Carries the amounts in flight between processes: one ordered stream from each linked peer, which stalls while the two
//! are separated.

use std::collections::VecDeque;

use tidegate_limits::in_flight::InFlightReceiver;
use tidegate_proto::call::messages::InFlightRow;

use crate::invariants::cluster::{Job, LimitCluster};

/// The stream from one peer.
pub struct InFlightStream {
    receiver: InFlightReceiver,
    connection: u64,
    /// The number of the sending process.
    sender: usize,
    /// The parts that are under way, each with the earliest virtual time of its arrival.
    parts: VecDeque<(u64, Vec<InFlightRow>)>,
    received_ms: u64,
}

impl LimitCluster {
    /// Returns the virtual time at which the sender of a process has to be polled.
    pub fn in_flight_due_ms(&self, node: usize) -> u64 {
        let process = self.process(node);
        process.in_flight.wake_ms().map_or(u64::MAX, |wake_ms| self.now_ms().max(process.started_ms + wake_ms))
    }

    pub fn poll_in_flight(&mut self, node: usize) {
        if self.in_flight_due_ms(node) > self.now_ms() {
            return;
        }
        let id = self.process(node).id;
        let is_follower = |peer: &usize| {
            let stream = self.processes[*peer].as_ref().and_then(|process| process.in_flight_streams.get(&node));
            stream.is_some_and(|stream| stream.sender == id)
        };
        let followers = Vec::from_iter((0..self.processes.len()).filter(is_follower));

        let mono_ms = self.now(node).mono_ms;
        let unix_ms = self.unix_ms(node);
        let parts = self.processes[node].as_mut().unwrap().in_flight.poll(mono_ms, unix_ms, followers.len());
        self.in_flight_parts_sent += parts.len() as u64;
        for peer in followers.into_iter().filter(|_| !parts.is_empty()) {
            self.send_in_flight(node, peer, parts.clone(), self.world.network.rtt_us(node, peer) / 2_000);
        }
    }

    /// Ends the streams that are closed or silent, and calls each linked peer from which the node has none.
    pub fn follow_in_flight(&mut self, node: usize) {
        let links = self.world.links(node);
        for (_, peer) in &links {
            self.receive_in_flight(node, *peer);
        }

        let now_ms = self.now_ms();
        self.processes[node].as_mut().unwrap().in_flight_streams.retain(|peer, stream| {
            let has_lapsed =
                stream.receiver.silence_max_ms().is_some_and(|max_ms| now_ms > stream.received_ms + max_ms);
            links.contains(&(stream.connection, *peer)) && !has_lapsed
        });

        for (connection, peer) in links {
            if self.process(node).in_flight_streams.contains_key(&peer) || !self.can_call(node, peer) {
                continue;
            }
            let receiver = InFlightReceiver::new(&self.world.nodes[peer].name, &self.process(node).counters);
            let sender = self.process(peer).id;
            let stream = InFlightStream { receiver, connection, sender, parts: VecDeque::new(), received_ms: now_ms };
            self.processes[node].as_mut().unwrap().in_flight_streams.insert(peer, stream);

            let parts = self.process(peer).in_flight.first_parts();
            self.send_in_flight(peer, node, parts, self.world.network.rtt_us(node, peer) / 1_000);
        }
    }

    /// Passes the parts that have arrived from a peer to its receiver.
    pub fn receive_in_flight(&mut self, node: usize, from: usize) {
        let now_ms = self.now_ms();
        let Some(stream) = self.processes[node].as_mut().unwrap().in_flight_streams.get_mut(&from) else { return };
        if stream.parts.is_empty() || self.world.network.is_separated(node, from) {
            return;
        }

        let arrived = stream.parts.iter().take_while(|(at_ms, _)| *at_ms <= now_ms).count();
        for (_, part) in stream.parts.drain(..arrived) {
            stream.receiver.receive(&part);
            stream.received_ms = now_ms;
        }
        self.poll_by(node, self.in_flight_due_ms(node));
    }

    fn send_in_flight(&mut self, from: usize, to: usize, parts: Vec<Vec<InFlightRow>>, delay_ms: u64) {
        let at_ms = self.now_ms() + delay_ms;
        let stream = self.processes[to].as_mut().unwrap().in_flight_streams.get_mut(&from).unwrap();
        stream.parts.extend(parts.into_iter().map(|part| (at_ms, part)));
        self.after_at(to, delay_ms, Job::InFlight { from });
    }
}
