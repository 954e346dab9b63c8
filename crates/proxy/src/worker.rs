//! The accept loop of one worker thread.

use std::future::{Future, poll_fn};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::{Duration, Instant};

use backon::{BackoffBuilder, ExponentialBuilder};
use tidegate_base::supervisor::retry_pauses;
use tidegate_core::listen::socket_budget::SOCKETS;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::client::accept::{self, HandshakePermits};
use crate::exchange::connection::context::{Listener, WorkerContext};
use crate::shedding::waiting::SURVEY_INTERVAL;
use crate::stream::context::StreamContext;
use crate::stream::listener::{StreamListener, StreamSocket};
use crate::stream::options::StreamOptions;
use crate::stream::tcp;
use crate::stream::udp::UdpListener;

/// The pauses after failed accepts, for example when no file descriptor is free. They double with each failure.
const ACCEPT_PAUSES: ExponentialBuilder = retry_pauses(Duration::from_millis(10), Duration::from_secs(1));
/// Maximum number of connections accepted per round of the event loop. A thousand connections accepted at once would
/// delay all exchanges.
const ACCEPTS_PER_ROUND: usize = 16;
/// The same number while the worker lags. The accept queue has to drain then, because it would keep a new client behind all
/// connections of the heaviest one.
const ACCEPTS_PER_LAGGING_ROUND: usize = 128;
/// Pause after which a worker that is ahead of the others looks into the accept queue again.
const AHEAD_PAUSE: Duration = Duration::from_millis(5);
/// Time after the limit of the shutdown in which the requests that still wait for a plugin get their refusal.
const REFUSAL_TIME: Duration = Duration::from_millis(100);
/// Maximum time for which a hand-over waits until the accepted connections have passed their plugins: about a distant TLS
/// handshake. New connections wait meanwhile.
const ADMISSION_MAX: Duration = Duration::from_millis(500);
/// The same time for connections without a request. A busy node always has such a connection.
const FIRST_REQUEST_MAX: Duration = Duration::from_millis(100);
/// Time in which a request can arrive that an HTTP/2 client has sent before it got the GOAWAY of a hand-over.
const LAST_REQUEST_MAX: Duration = Duration::from_secs(2);
const ADMISSION_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The kind of traffic on a listening socket: HTTP requests, or the streams of `stream_listen`.
enum Carried {
    Requests(Rc<Listener>),
    Streams(Rc<StreamContext>, StreamListener),
}

/// Accepts client connections and runs a task for each.
pub struct Worker {
    context: Rc<WorkerContext>,
    handshakes: HandshakePermits,
}

impl Worker {
    pub fn new(context: WorkerContext) -> Self {
        Self { context: Rc::new(context), handshakes: HandshakePermits::default() }
    }

    /// Starts to serve the sockets of `stream_listen`, until `run` ends. Must be called on the worker's runtime.
    pub(super) fn serve_streams(
        self: &Rc<Self>,
        options: Arc<StreamOptions>,
        sockets: Vec<(StreamSocket, StreamListener)>,
    ) -> io::Result<()> {
        let streams = Rc::new(StreamContext::new(Rc::clone(&self.context), options, self.handshakes.clone())?);
        for (socket, listener) in sockets {
            let streams = Rc::clone(&streams);
            let tasks = &self.context.tasks;
            match socket {
                StreamSocket::Tcp(socket) => {
                    tasks.spawn_local(Rc::clone(self).listen(socket, Carried::Streams(streams, listener)))
                }
                StreamSocket::Udp(socket) => {
                    tasks.spawn_local(Rc::new(UdpListener::new(streams, &listener, socket)?).serve())
                }
            };
        }
        Ok(())
    }

    /// Accepts connections until `drain_limit` resolves. Then waits until all connections are closed, at most for the
    /// duration to which it resolved.
    pub async fn run(
        self: Rc<Self>,
        sockets: Vec<(TcpListener, Rc<Listener>)>,
        drain_limit: impl Future<Output = Duration>,
    ) {
        for (socket, listener) in sockets {
            self.context.tasks.spawn_local(Rc::clone(&self).listen(socket, Carried::Requests(listener)));
        }
        let _shedding = AbortOnDropHandle::new(tokio::task::spawn_local(Rc::clone(&self).return_sockets()));
        let limit = drain_limit.await;
        self.context.shutdown.request();
        self.context.detached_fills.close();
        self.context.tasks.close();
        let closed = self.context.drain_end.run_until_cancelled(self.context.tasks.wait());
        let _ = tokio::time::timeout(limit, closed).await;
        if !self.context.tasks.is_empty() {
            tracing::warn!(tasks = self.context.tasks.len(), "shutdown time limit reached: aborting open connections");
            self.context.drain_end.cancel();
            let _ = tokio::time::timeout(REFUSAL_TIME, self.context.tasks.wait()).await;
        }
    }

    pub(super) fn announce_successor(&self) {
        self.context.shutdown.announce_successor();
    }

    /// Loads each new snapshot at once, so that a worker without requests does not keep the previous one in memory.
    pub(super) fn follow_snapshots(&self, live: &LiveSnapshot) {
        let mut publications = live.publications();
        let context = Rc::downgrade(&self.context);
        tokio::task::spawn_local(async move {
            while publications.changed().await.is_ok()
                && let Some(context) = context.upgrade()
            {
                drop(context.snapshot());
            }
        });
    }

    /// Follows a hand-over. Drops `has_successor` when the worker no longer accepts anything, and its requests have had
    /// time to pass their plugins. Then gives up what running requests do not need.
    pub(super) async fn hand_over(self: Rc<Self>, mut has_successor: watch::Receiver<bool>, live: Arc<LiveSnapshot>) {
        if has_successor.wait_for(|has_successor| *has_successor).await.is_err() {
            return;
        }
        let WorkerContext { shutdown, traffic, open_connections, .. } = &*self.context;
        shutdown.announce_successor();
        shutdown.requested().await;
        tidegate_lua::begin_worker_exit();

        let expects_requests = || traffic.reading.load(Relaxed) > 0 || traffic.waiting.load(Relaxed) > 0;
        let began = Instant::now();
        loop {
            tokio::time::sleep(ADMISSION_CHECK_INTERVAL).await;
            let awaits_requests = expects_requests() && began.elapsed() < FIRST_REQUEST_MAX;
            if !(awaits_requests || shutdown.has_plugin_waits()) || began.elapsed() >= ADMISSION_MAX {
                break;
            }
        }
        drop(has_successor);

        loop {
            tokio::time::sleep(LAST_REQUEST_MAX).await;
            if !expects_requests() {
                break;
            }
        }
        live.drop_customers();
        // The worker keeps the snapshot that it has read last.
        drop(self.context.snapshot());
        open_connections.waiting.wake_quiet();
    }

    /// Ends the wait for open connections when the limit of the drain is lowered to zero.
    pub(super) async fn follow_drain_limit(self: Rc<Self>, mut limit: watch::Receiver<Option<Duration>>) {
        if limit.wait_for(|limit| *limit == Some(Duration::ZERO)).await.is_ok() {
            self.context.drain_end.cancel();
        }
    }

    /// Accepts the connections of one listening socket until the worker shuts down.
    async fn listen(self: Rc<Self>, socket: TcpListener, listener: Carried) {
        let socket = match tokio::net::TcpListener::from_std(socket) {
            Ok(socket) => socket,
            Err(error) => return tracing::error!(%error, "cannot use listening socket"),
        };
        let mut pauses = None;
        let mut accepts = 0;
        let mut backlog_since = None;
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.context.shutdown.requested() => break,
                accepted = self.accept(&socket, &mut backlog_since) => accepted,
            };
            match accepted {
                Ok((stream, peer)) => {
                    pauses = None;
                    self.make_room().await;
                    self.spawn_connection(stream, peer, &listener);
                    accepts += 1;
                    let turns = &self.context.turns;
                    if accepts >= if turns.lags() { ACCEPTS_PER_LAGGING_ROUND } else { ACCEPTS_PER_ROUND } {
                        accepts = 0;
                        let now = Instant::now();
                        turns.report_accept_backlog(*backlog_since.get_or_insert(now), now);
                        tokio::task::yield_now().await;
                    }
                }
                Err(error) if is_connection_error(&error) => {}
                Err(error) => {
                    let pause = pauses.get_or_insert_with(|| ACCEPT_PAUSES.build()).next().unwrap_or(Duration::MAX);
                    tracing::warn!(%error, pause_ms = pause.as_millis(), "cannot accept client connections: retrying");
                    tokio::time::sleep(pause).await;
                }
            }
        }
        self.accept_queued(&socket, &listener).await;
    }

    /// Accepts a connection. While no room can be made for it, it waits in the kernel's accept queue. Clears
    /// `backlog_since` if that queue is empty.
    async fn accept(
        &self,
        socket: &tokio::net::TcpListener,
        backlog_since: &mut Option<Instant>,
    ) -> io::Result<(TcpStream, SocketAddr)> {
        let connections = &self.context.open_connections;
        // A request that begins to wait sends no signal.
        while connections.is_full() && tokio::time::timeout(SURVEY_INTERVAL, connections.wait_for_room()).await.is_err()
        {
            connections.sockets.reclaim();
            self.count_accept_pause();
        }
        loop {
            // Workers that share a socket get very unequal parts of its connections, and each has only its part of the
            // node's CPU. So one that is ahead does not wait for the socket, and takes only what the others leave.
            let accepting = poll_fn(|cx| {
                let Poll::Ready(accepted) = socket.poll_accept(cx) else {
                    *backlog_since = None;
                    return if connections.is_ahead_of_others() { Poll::Ready(None) } else { Poll::Pending };
                };
                Poll::Ready(Some(accepted))
            });
            // A used-up budget of the task would look like an empty queue. `listen` yields by itself.
            if let Some(accepted) = tokio::task::unconstrained(accepting).await {
                return accepted;
            }
            tokio::time::sleep(AHEAD_PAUSE).await;
        }
    }

    /// Waits until fewer than the maximum number of connections are open. Sheds requests of a stalled service for that,
    /// or closes the connection that has been idle longest.
    async fn make_room(&self) {
        let connections = &self.context.open_connections;
        while connections.is_full() && !self.context.shutdown.is_requested() {
            connections.sockets.reclaim();
            if !connections.shed_for_connection(Instant::now()) && connections.close_longest_idle() {
                // The runtime closes the socket of the aborted task before it polls this one again.
                return tokio::task::yield_now().await;
            }
            self.count_accept_pause();
            let _ = tokio::time::timeout(SURVEY_INTERVAL, connections.changed()).await;
        }
    }

    fn count_accept_pause(&self) {
        self.context.traffic.shed().accept_pauses.fetch_add(1, Relaxed);
    }

    /// Frees sockets whenever plugins or other workers lack them. Never returns.
    async fn return_sockets(self: Rc<Self>) {
        let WorkerContext { open_connections: clients, connector, .. } = &*self.context;
        let outgoing = connector.sockets();
        loop {
            tokio::select! {
                () = SOCKETS.plugin_crowded_out() => clients.shed_for_others(outgoing.open(), Instant::now()),
                () = outgoing.common.scarce.notified() => connector.close_scarce_idle(),
                () = outgoing.common.owed.notified() => {
                    connector.close_scarce_idle();
                    if outgoing.exceeds_share() {
                        clients.shed_for_others(outgoing.open(), Instant::now());
                    }
                }
                () = clients.sockets.common.owed.notified() => clients.return_borrowed(Instant::now()),
            }
            tokio::time::sleep(SURVEY_INTERVAL).await;
        }
    }

    /// Accepts the connections that are already in the kernel's accept queue; closing the socket would reset them.
    async fn accept_queued(self: &Rc<Self>, socket: &tokio::net::TcpListener, listener: &Carried) {
        let mut accepting = pin!(async {
            while let Ok((stream, peer)) = socket.accept().await {
                self.spawn_connection(stream, peer, listener);
            }
        });
        poll_fn(|cx| {
            let _ = accepting.as_mut().poll(cx);
            Poll::Ready(())
        })
        .await;
    }

    fn spawn_connection(self: &Rc<Self>, stream: TcpStream, peer: SocketAddr, listener: &Carried) {
        self.context.traffic.accepted.fetch_add(1, Relaxed);
        self.context.traffic.handled.fetch_add(1, Relaxed);
        let connections = &self.context.open_connections;
        let tasks = &self.context.tasks;
        let open = connections.open();
        let slot = open.slot();
        let memory = &self.context.task_memory;
        let task = match listener {
            Carried::Requests(listener) => {
                let context = Rc::clone(&self.context);
                let listener = Rc::clone(listener);
                let handshakes = self.handshakes.clone();
                tasks.spawn_local(memory.task(|| accept::serve(context, listener, handshakes, stream, (peer, open))))
            }
            Carried::Streams(context, listener) => tasks
                .spawn_local(memory.task(|| tcp::serve(Rc::clone(context), listener.clone(), stream, (peer, open)))),
        };
        connections.set_task(slot, task.abort_handle());
    }
}

/// Whether an accept failed because of the one connection, so that the next accept can succeed at once.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(error.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted)
}
