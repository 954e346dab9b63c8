//! Serves a UDP socket. The datagrams between one client address and one address of this node are a session, with a
//! task and a socket to the service of its own.
//!
//! UDP has no end, so a session ends when it has been idle for too long, or for a new one if too many are open. If a
//! target rejects a datagram, the session continues with the next target.

use std::cell::RefCell;
use std::io::{self, IoSliceMut, Read};
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use rustix::io::Errno;
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery};
use socket2::SockRef;
use tidegate_core::router::stream::StreamProtocol;
use tidegate_core::traffic::streams::StreamTraffic;
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::stream::context::StreamContext;
use crate::stream::listener::StreamListener;
use crate::stream::session::{Dispatch, Refused, StreamRecord};
use crate::stream::udp_flows::{Flow, FlowKey, FlowTable};
use crate::upstream::dial::StreamTries;

/// Size in bytes of a buffer for the longest datagram.
const DATAGRAM_BYTES_MAX: usize = 64 * 1024;
/// Number of reads after which the sessions and the worker's other connections get their turn.
const READS_PER_TURN: u32 = 16;
/// Maximum idle time of a session while the node stops: enough for the answer to a query.
const DRAIN_IDLE_MAX: Duration = Duration::from_secs(1);

/// A UDP socket of one worker, with its sessions.
pub(crate) struct UdpListener {
    context: Rc<StreamContext>,
    socket: UdpSocket,
    /// For a socket on all addresses of this node: reports to which one a datagram was sent, and sends from it. A client
    /// accepts replies only from that one.
    wildcard: Option<UdpSocketState>,
    /// The socket's address, with the port after `port_maps` was applied.
    local: SocketAddr,
    /// The memory for reads of all sessions, which forward each datagram before they wait again.
    buffer: RefCell<Box<[u8]>>,
    flows: RefCell<FlowTable>,
    /// Notified when a session has ended.
    ended: Notify,
}

/// The session of one flow. Dropping it removes the flow, so that the client's next datagram begins a new session.
struct UdpSession {
    listener: Rc<UdpListener>,
    flow: Rc<Flow>,
    session: StreamRecord,
}

impl UdpListener {
    /// Must be called on the worker's runtime.
    pub(crate) fn new(
        context: Rc<StreamContext>,
        listener: &StreamListener,
        socket: std::net::UdpSocket,
    ) -> io::Result<Self> {
        let bound = socket.local_addr()?;
        let wildcard = bound.ip().is_unspecified().then(|| UdpSocketState::new((&socket).into())).transpose()?;
        // `UdpSocketState` forbids fragments, as QUIC requires. Other protocols rely on them. For IPv6 there is no safe
        // function that allows them again.
        sockopt::set_ip_mtu_discover(&socket, Ipv4PathMtuDiscovery::WANT)?;
        Ok(Self {
            context,
            socket: UdpSocket::from_std(socket)?,
            wildcard,
            local: SocketAddr::new(bound.ip(), listener.port),
            buffer: RefCell::new(vec![0; DATAGRAM_BYTES_MAX].into()),
            flows: RefCell::default(),
            ended: Notify::new(),
        })
    }

    /// Receives datagrams until the worker shuts down and all sessions have ended. A successor gets all further
    /// datagrams at once, because the kernel cannot tell the two processes apart.
    pub(crate) async fn serve(self: Rc<Self>) {
        let receiving = async {
            loop {
                for _ in 0..READS_PER_TURN {
                    if let Err(error) = self.socket.async_io(Interest::READABLE, || self.receive()).await {
                        tracing::debug!(%error, "cannot receive a datagram");
                    }
                }
                tokio::task::yield_now().await;
            }
        };
        let drained = async {
            self.context.worker.shutdown.requested().await;
            while self.flows.borrow().len() > 0 && !self.context.worker.shutdown.has_successor() {
                self.ended.notified().await;
            }
        };
        tokio::select! {
            () = receiving => {}
            () = drained => {}
        }
    }

    /// Reads once, and passes the datagrams to their session.
    fn receive(self: &Rc<Self>) -> io::Result<()> {
        let mut buffer = self.buffer.borrow_mut();
        let RecvMeta { addr: client, len, stride, dst_ip, .. } = self.read(&mut buffer)?;
        let key = FlowKey { client, local: dst_ip.unwrap_or(self.local.ip()) };
        let known = self.flows.borrow_mut().touch(key);
        let flow = known.or_else(|| self.open_session(key));
        // The kernel can join datagrams of equal length. A datagram can also be empty.
        for datagram in buffer[..len].chunks(stride.max(1)).chain((len == 0).then_some(&[][..])) {
            if !flow.as_ref().is_some_and(|flow| flow.push(datagram)) {
                self.traffic().dropped_datagrams.fetch_add(1, Relaxed);
            }
        }
        Ok(())
    }

    fn read(&self, buffer: &mut [u8]) -> io::Result<RecvMeta> {
        let Some(wildcard) = &self.wildcard else {
            let (len, addr) = self.socket.try_recv_from(buffer)?;
            let mut meta = RecvMeta::default();
            (meta.addr, meta.len, meta.stride) = (addr, len, len);
            return Ok(meta);
        };
        let mut meta = [RecvMeta::default()];
        wildcard.recv((&self.socket).into(), &mut [IoSliceMut::new(buffer)], &mut meta)?;
        Ok(meta[0])
    }

    /// Sends a datagram to a client without waiting.
    fn send(&self, contents: &[u8], FlowKey { client: destination, local }: FlowKey) -> io::Result<()> {
        let Some(wildcard) = &self.wildcard else {
            return SockRef::from(&self.socket).send_to(contents, &destination.into()).map(drop);
        };
        let datagram = Transmit { destination, src_ip: Some(local), contents, ecn: None, segment_size: None };
        wildcard.try_send((&self.socket).into(), &datagram)
    }

    /// Starts the session of a new flow. Returns `None` if the node stops, or has no room for it.
    fn open_session(self: &Rc<Self>, key: FlowKey) -> Option<Rc<Flow>> {
        let worker = &self.context.worker;
        let connections = &worker.open_connections;
        if worker.shutdown.is_requested() {
            return None;
        }
        if self.flows.borrow().len() >= self.context.udp_sessions_max {
            self.flows.borrow_mut().evict()?.task.get()?.abort();
            self.traffic().evicted_sessions.fetch_add(1, Relaxed);
        } else if connections.is_full() && !connections.close_longest_idle() {
            return None;
        }
        let open = Rc::new(connections.open());
        let slot = open.slot();
        let flow = Rc::new(Flow::new(key, Rc::clone(&open)));
        let addresses = (key.client, SocketAddr::new(key.local, self.local.port()));
        let session = StreamRecord::start(Rc::clone(&self.context), StreamProtocol::Udp, addresses, open)?;
        worker.traffic.accepted.fetch_add(1, Relaxed);
        worker.traffic.handled.fetch_add(1, Relaxed);
        self.flows.borrow_mut().insert(&flow);
        let session = UdpSession { listener: Rc::clone(self), flow: Rc::clone(&flow), session };
        let task = worker.tasks.spawn_local(Box::pin(session.run())).abort_handle();
        connections.set_task(slot, flow.task.get_or_init(|| task).clone());
        Some(flow)
    }

    fn traffic(&self) -> &StreamTraffic {
        self.context.worker.traffic.streams()
    }
}

impl UdpSession {
    async fn run(mut self) {
        let outcome = match Box::pin(self.session.admit()).await {
            Ok(dispatch) => self.forward(&dispatch).await,
            Err(refused) => Err(refused),
        };
        if let Err(Refused(status)) = outcome {
            self.session.status.set(status);
        }
    }

    /// Forwards to one target after the other, until the session is idle or no try is left.
    async fn forward(&self, dispatch: &Dispatch) -> Result<(), Refused> {
        let session = &self.session;
        let mut tries = session.begin_tries(dispatch);
        let mut unanswered = None;
        loop {
            let target = Box::pin(tries.open_udp()).await.map_err(|failure| session.failed(&failure))?;
            session.status.set(200);
            let Err(error) = self.relay(&target, &mut tries, &mut unanswered, dispatch.idle_timeout).await else {
                return Ok(());
            };
            tries.fail(error.to_string(), false).map_err(|failure| session.failed(&failure))?;
        }
    }

    /// Forwards datagrams until the session is idle. An error means that the target cannot be reached. `unanswered`:
    /// the last datagram of the client if no reply has followed it; it is sent first.
    async fn relay(
        &self,
        target: &UdpSocket,
        tries: &mut StreamTries<'_>,
        unanswered: &mut Option<Box<[u8]>>,
        idle_timeout: Duration,
    ) -> io::Result<()> {
        let session = &self.session;
        let shutdown = &self.listener.context.worker.shutdown;
        let mut idle = pin!(tokio::time::sleep(idle_timeout));
        let mut is_unsent = true;
        loop {
            if let Some(datagram) = unanswered.as_deref().filter(|_| is_unsent) {
                session.upload.add_written(self.unless_too_long(target.send(datagram).await)?.unwrap_or(0));
            }
            session.note_transfer();
            let is_draining = shutdown.is_requested();
            let limit = if is_draining { idle_timeout.min(DRAIN_IDLE_MAX) } else { idle_timeout };
            idle.as_mut().reset(Instant::now() + limit);
            is_unsent = false;
            tokio::select! {
                datagram = self.flow.next() => {
                    session.upload.add_read(datagram.len());
                    self.replace_unanswered(unanswered, Some(datagram));
                    is_unsent = true;
                }
                replied = target.async_io(Interest::READABLE | Interest::ERROR, || self.forward_reply(target)) => {
                    if self.unless_too_long(replied)?.is_some() {
                        self.replace_unanswered(unanswered, None);
                        tries.succeed();
                        session.record_history();
                    }
                }
                () = shutdown.requested(), if !is_draining => {}
                () = &mut idle => return Ok(()),
            }
        }
    }

    /// Reads a datagram of the target and sends it to the client.
    fn forward_reply(&self, target: &UdpSocket) -> io::Result<()> {
        let listener = &self.listener;
        let key = self.flow.key;
        let download = &self.session.download;
        let mut buffer = listener.buffer.borrow_mut();
        let length = (&*SockRef::from(target)).read(&mut buffer)?;
        download.add_read(length);
        listener.flows.borrow_mut().touch(key);
        match listener.send(&buffer[..length], key) {
            Ok(()) => download.add_written(length),
            Err(_) => _ = listener.traffic().dropped_datagrams.fetch_add(1, Relaxed),
        }
        Ok(())
    }

    /// Returns `None` for the error that a datagram was too long for the path to the target. That is no failure of the
    /// target, and clients must not be able to make it unhealthy.
    fn unless_too_long<T>(&self, result: io::Result<T>) -> io::Result<Option<T>> {
        match result {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::MSGSIZE) => {
                self.listener.traffic().dropped_datagrams.fetch_add(1, Relaxed);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    fn replace_unanswered(&self, unanswered: &mut Option<Box<[u8]>>, next: Option<Box<[u8]>>) {
        let bytes = |datagram: &Option<Box<[u8]>>| datagram.as_deref().map_or(0, <[u8]>::len);
        self.session.open.change_held(bytes(unanswered), bytes(&next));
        *unanswered = next;
    }
}

impl Drop for UdpSession {
    fn drop(&mut self) {
        self.listener.flows.borrow_mut().remove(&self.flow);
        self.listener.ended.notify_one();
    }
}
