//! Drives the counter sync of a process: polls it, sends its frames, and checks the bounds of its work.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use tidegate_limits::sync::{SyncInput, SyncOutput};
use tidegate_proto::codec::Decoded;
use tidegate_proto::frame::{Counts, Frame, VERSION};
use tidegate_proto::kind::FrameKind;

use crate::invariants::cluster::LimitCluster;
use crate::network::links::Transport;

/// Maximum length of a frame in a datagram, in bytes.
const DATAGRAM_LEN_MAX: usize = 1_150;
/// Maximum number of polls of one counter sync per second of virtual time. More indicate an endless loop.
const POLLS_MAX: u64 = 5_000;
/// Maximum number of frames from one poll.
const OUTPUTS_MAX: usize = 4_096;
/// Maximum length of an encoded frame, in bytes.
const FRAME_LEN_MAX: usize = 64 << 10;

/// Frames that a test has yet to check.
#[derive(Default)]
pub struct FrameLog {
    /// With the sending node, and whether the frame goes to all its peers.
    pub sent: Vec<(usize, bool, Rc<Frame>)>,
    /// With the sending and the receiving node; `None` if arrivals are not recorded.
    pub received: Option<Vec<(usize, usize, Rc<Frame>)>>,
}

impl LimitCluster {
    /// Returns the virtual time at which a counter sync has to be polled. Also enables the wake-up callback.
    pub fn sync_due_ms(&self, node: usize) -> u64 {
        let wake_ms = self.process(node).sync.lock().unwrap().sync.wake_ms();
        self.now_ms().saturating_add(wake_ms.saturating_sub(self.now(node).cluster_ms))
    }

    pub fn poll_sync(&mut self, node: usize) {
        if self.sync_due_ms(node) > self.now_ms() {
            return;
        }
        let (now, process) = (self.now(node), self.processes[node].as_mut().unwrap());
        let (second, polls) = process.sync_polls;
        process.sync_polls = (now.mono_ms / 1_000, if second == now.mono_ms / 1_000 { polls + 1 } else { 1 });
        assert!(polls < POLLS_MAX, "node {node} polls in an endless loop");
        let outputs = process.sync.lock().unwrap().sync.poll(now.cluster_ms);
        assert!(outputs.len() <= OUTPUTS_MAX, "{} frames from one poll", outputs.len());
        for SyncOutput::Send { peers, frame, urgent } in outputs {
            let transport = if urgent { Transport::Datagram } else { Transport::Stream };
            split(frame, urgent).iter().for_each(|frame| self.send_to_peers(node, &peers, frame, transport));
        }
    }

    /// Passes counts to a counter sync. Unlike other events, they do not have the whole process polled.
    pub fn receive_counts(&mut self, node: usize, from: usize, frame: &Rc<Frame>, counts: &Counts) {
        if let Some(FrameLog { received: Some(received), .. }) = &mut self.frame_log {
            received.push((from, node, frame.clone()));
        }
        let (peer, cluster_ms) = (&self.world.nodes[from].name, self.now(node).cluster_ms);
        self.process(node).sync.lock().unwrap().sync.receive_counts(peer, counts, cluster_ms);
        self.poll_by(node, self.sync_due_ms(node));
    }

    /// To be called after a request that was decided without `enter`. Checks that the counters have woken the counter
    /// sync, if it has to read one at once. It finds cold ones with its next regular poll.
    pub fn after_hit(&mut self, node: usize) {
        let process = self.process(node);
        let (is_woken, due_ms) = (process.is_woken.swap(false, Ordering::Relaxed), self.sync_due_ms(node));
        let is_waiting = !process.counters.arm_wakeup();
        assert!(
            is_woken || !is_waiting || process.due_ms <= due_ms,
            "a request at node {node} does not wake the tally"
        );
        if is_woken {
            self.poll_by(node, due_ms);
        }
    }

    /// Encodes and decodes a frame, and sends it.
    pub fn send_to_peers(&mut self, node: usize, peers: &[String], frame: &Frame, transport: Transport) {
        let bytes = frame.encode(VERSION).expect("a frame can be encoded");
        assert!(bytes.len() <= FRAME_LEN_MAX, "a frame of {} bytes", bytes.len());
        let Ok(Decoded::Frame(frame)) = Frame::decode(&bytes) else { panic!("an encoded frame can be decoded") };
        let frame = Rc::new(frame);
        if let Some(log) = &mut self.frame_log {
            let links = &self.world.nodes[node].process.as_ref().unwrap().links;
            log.sent.push((node, peers.len() >= links.len(), frame.clone()));
        }
        self.frames_sent += peers.len() as u64;
        for peer in peers {
            if !self.world.send_for_limits(node, peer, &frame, bytes.len() as u64, transport) {
                self.process(node).notify_sync(SyncInput::Congested { peer: peer.clone() }, self.now(node));
            }
        }
    }
}

/// Splits counts as the mesh does.
fn split(frame: Frame, is_datagram: bool) -> Vec<Frame> {
    let Frame::Counts(counts) = frame else { return vec![frame] };
    let mut parts = counts.split(if is_datagram { DATAGRAM_LEN_MAX } else { FrameKind::Counts.len_max() });
    if is_datagram && parts.len() > 1 {
        parts.iter_mut().for_each(|part| part.complete_periods = 0);
    }
    parts.into_iter().map(Frame::Counts).collect()
}
