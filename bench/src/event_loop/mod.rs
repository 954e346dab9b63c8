//! Load generator and backend in one thread with one epoll instance.
//!
//! Both run on the core that no gateway uses. In one event loop, a request costs them four system calls and no switch
//! between threads, so the gateways limit the rate, and not the load. A load with a fixed rate polls for events without
//! sleeping, because it has the core for itself.
//!
//! A load that another thread ends shares its core with that thread, and yields whenever there is nothing to do.
//! Otherwise the other thread would get whole time slices, and responses that arrive in the meantime would look late.

mod backend;
mod client;
mod http1;
mod http2;
mod socket;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use socket2::SockRef;

use crate::BenchResult;
use crate::event_loop::backend::BackendConnection;
use crate::event_loop::client::{EventResult, LoadClient};
use crate::event_loop::http1::Http1LoadClient;
use crate::event_loop::http2::Http2LoadClient;
use crate::load::{Load, LoadDestination, LoadPace, LoadResult, volley_order};
use crate::message;

/// One thread that plays both the clients of the gateways and the backend behind them.
pub struct EventLoop {
    poll: Poll,
    events: Events,
    listener: TcpListener,
    pub backend: SocketAddr,
    pub(crate) response: Vec<u8>,
    slots: Vec<ConnectionSlot>,
    free_slots: Vec<usize>,
    lanes: Vec<Lane>,
    buffer: Box<[u8]>,
}

enum ConnectionSlot {
    Free,
    Backend(BackendConnection),
    Load { lane: usize, client: Box<dyn LoadClient> },
}

/// The connections of the load to one gateway, and their results in the running load.
struct Lane {
    destination: LoadDestination,
    /// Slots of the connections without a running request.
    idle: VecDeque<usize>,
    /// Number of connections with a running request.
    busy: usize,
    /// Number of requests sent.
    started: usize,
    result: LoadResult,
}

const LISTENER: Token = Token(usize::MAX);
/// Backlog of the backend. All gateways open their connections during the first volley, while none is accepted.
const BACKLOG: i32 = 4096;
/// Maximum time to wait for responses after the end of the load.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of failed requests of one gateway after which a load ends.
const FAILED_MAX: usize = 10_000;

impl EventLoop {
    /// Starts the backend. At first its responses have bodies of `response_len` bytes.
    pub fn open(response_len: usize) -> io::Result<EventLoop> {
        let poll = Poll::new()?;
        let listener = std::net::TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        SockRef::from(&listener).listen(BACKLOG)?;
        listener.set_nonblocking(true)?;
        let mut listener = TcpListener::from_std(listener);
        let backend = listener.local_addr()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let mut event_loop = EventLoop {
            poll,
            events: Events::with_capacity(256),
            listener,
            backend,
            response: Vec::new(),
            slots: Vec::new(),
            free_slots: Vec::new(),
            lanes: Vec::new(),
            buffer: vec![0; 256 * 1024].into(),
        };
        event_loop.respond_with(response_len);
        Ok(event_loop)
    }

    /// Sets the response of the backend to all requests.
    pub fn respond_with(&mut self, body_len: usize) {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {body_len}\r\n\r\n");
        self.response = head.into_bytes();
        self.response.resize(self.response.len() + body_len, b'x');
    }

    /// Sets the response of the backend to a chunked body of `body_len` bytes in chunks of `chunk_len` bytes.
    pub fn respond_in_chunks(&mut self, body_len: usize, chunk_len: usize) {
        let head = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nTransfer-Encoding: chunked\r\n\r\n";
        self.response = head.as_bytes().to_vec();
        message::push_chunked(&mut self.response, body_len, chunk_len);
    }

    /// Serves the backend until `is_ended` returns true. Calls `is_ended` after each batch of events, at least every 10
    /// ms.
    pub fn serve_until(&mut self, mut is_ended: impl FnMut() -> io::Result<bool>) -> BenchResult<()> {
        while !is_ended()? {
            self.handle_events(Duration::from_millis(10), None)?;
        }
        Ok(())
    }

    /// Runs a load on new connections to one gateway, and serves the backend at the same time.
    pub fn send(&mut self, destination: impl Into<LoadDestination>, load: &Load<'_>) -> BenchResult<LoadResult> {
        let results = self.send_to_all(&[destination.into()], load);
        self.close_clients();
        Ok(results?.pop().unwrap_or_default())
    }

    /// Runs a load on several gateways at once, and serves the backend at the same time. Returns the result of each.
    /// The connections stay open for the next load, until [`EventLoop::close_clients`].
    pub fn send_to_all(&mut self, destinations: &[LoadDestination], load: &Load<'_>) -> BenchResult<Vec<LoadResult>> {
        let lanes: Vec<usize> = destinations.iter().map(|destination| self.begin_lane(destination)).collect();
        let wait = if matches!(load.pace, LoadPace::Rate(_)) { Duration::ZERO } else { Duration::from_millis(10) };
        let start = Instant::now();
        let (mut end, mut turn) = (start + load.duration, 0);
        loop {
            let now = Instant::now();
            let is_stopped = load.stop.is_some_and(|stop| stop.load(Ordering::Relaxed));
            if is_stopped || self.lanes.iter().any(|lane| lane.result.failed > FAILED_MAX) {
                end = end.min(now);
            }
            let is_busy = self.lanes.iter().any(|lane| lane.busy > 0);
            if now >= end && (!is_busy || now > end + RESPONSE_TIMEOUT) {
                break;
            }
            if now < end && !(is_busy && load.pace == LoadPace::Volleys) {
                volley_order(turn, lanes.len()).try_for_each(|at| self.start_due(lanes[at], load, start, now))?;
                turn += 1;
            }
            if self.handle_events(wait, Some(load))? == 0 && load.stop.is_some() {
                std::thread::yield_now();
            }
        }
        let seconds = start.elapsed().as_secs_f64();
        let results = lanes.iter().map(|lane| self.lanes[*lane].take_result(seconds)).collect();
        if self.lanes.iter().any(|lane| lane.busy > 0) {
            self.close_clients();
        }
        Ok(results)
    }

    /// Closes all connections of the load.
    pub fn close_clients(&mut self) {
        for at in 0..self.slots.len() {
            if matches!(self.slots[at], ConnectionSlot::Load { .. }) {
                self.free_slot(at);
            }
        }
        self.lanes.clear();
    }

    /// Prepares the lane of a gateway for a load, and returns its index.
    fn begin_lane(&mut self, destination: &LoadDestination) -> usize {
        let known = self.lanes.iter().position(|lane| lane.destination.address == destination.address);
        let at = known.unwrap_or_else(|| {
            let (destination, result) = (destination.clone(), LoadResult::default());
            self.lanes.push(Lane { destination, idle: VecDeque::new(), busy: 0, started: 0, result });
            self.lanes.len() - 1
        });
        self.lanes[at].result.latencies_us.reserve(1 << 18);
        at
    }

    /// Opens the connections that a lane lacks, and sends all requests that are due and have a free connection.
    fn start_due(&mut self, at: usize, load: &Load<'_>, start: Instant, now: Instant) -> BenchResult<()> {
        while !load.connection_per_request && self.lanes[at].idle.len() + self.lanes[at].busy < load.connections {
            let slot = self.connect(at)?;
            self.lanes[at].idle.push_back(slot);
        }
        while self.lanes[at].busy < load.connections {
            let due = match load.pace {
                LoadPace::Rate(rate) => start + Duration::from_secs_f64(self.lanes[at].started as f64 / rate),
                LoadPace::Closed | LoadPace::Volleys => now,
            };
            if due > now {
                break;
            }
            let slot = self.lanes[at].idle.pop_front().map_or_else(|| self.connect(at), Ok)?;
            if let ConnectionSlot::Load { client, .. } = &mut self.slots[slot] {
                let lane = &mut self.lanes[at];
                client.start(load, lane.started % load.requests.len(), due);
                lane.started += client.batch_len();
                lane.busy += 1;
            }
        }
        Ok(())
    }

    fn connect(&mut self, lane: usize) -> BenchResult<usize> {
        let LoadDestination { address, http2 } = self.lanes[lane].destination.clone();
        let mut stream = TcpStream::connect(address)?;
        let at = self.register(&mut stream)?;
        let client: Box<dyn LoadClient> = match http2 {
            Some(config) => Box::new(Http2LoadClient::new(stream, config)?),
            None => Box::new(Http1LoadClient::new(stream)),
        };
        self.slots[at] = ConnectionSlot::Load { lane, client };
        Ok(at)
    }

    /// Returns a free slot, which receives the events of the stream.
    fn register(&mut self, stream: &mut TcpStream) -> io::Result<usize> {
        stream.set_nodelay(true)?;
        let at = self.free_slots.pop().unwrap_or_else(|| {
            self.slots.push(ConnectionSlot::Free);
            self.slots.len() - 1
        });
        self.poll.registry().register(stream, Token(at), Interest::READABLE | Interest::WRITABLE)?;
        Ok(at)
    }

    /// Waits for events once, and handles them. Returns their number.
    fn handle_events(&mut self, wait: Duration, load: Option<&Load<'_>>) -> BenchResult<usize> {
        let mut events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        match self.poll.poll(&mut events, Some(wait)) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            _ => {}
        }
        for event in &events {
            if event.token() == LISTENER {
                self.accept()?;
                continue;
            }
            let at = event.token().0;
            let stays_open = match (&mut self.slots[at], load) {
                (ConnectionSlot::Backend(server), _) => server.handle(event, &self.response, &mut self.buffer).is_ok(),
                (ConnectionSlot::Load { lane, client }, Some(load)) => {
                    let result = client.handle(event, load, &mut self.buffer);
                    self.lanes[*lane].record(at, &result, client.batch_len())
                }
                (ConnectionSlot::Free | ConnectionSlot::Load { .. }, _) => true,
            };
            if !stays_open {
                self.free_slot(at);
            }
        }
        self.events = events;
        Ok(self.events.iter().count())
    }

    fn accept(&mut self) -> io::Result<()> {
        loop {
            match self.listener.accept() {
                Ok((mut stream, _)) => {
                    let at = self.register(&mut stream)?;
                    self.slots[at] = ConnectionSlot::Backend(BackendConnection::new(stream));
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
    }

    fn free_slot(&mut self, at: usize) {
        self.slots[at] = ConnectionSlot::Free;
        self.free_slots.push(at);
    }
}

impl Lane {
    /// Records the result of an event on the connection in `slot`, which sends `requests` requests at a time. Returns
    /// whether the connection stays open.
    fn record(&mut self, slot: usize, result: &EventResult, requests: usize) -> bool {
        match *result {
            EventResult::Unchanged => true,
            EventResult::Answered { due, reusable } => {
                self.busy -= 1;
                self.result.succeeded += requests;
                self.result.latencies_us.push(u32::try_from(due.elapsed().as_micros()).unwrap_or(u32::MAX));
                self.idle.extend(reusable.then_some(slot));
                reusable
            }
            EventResult::Failed => {
                self.busy -= 1;
                self.result.failed += requests;
                false
            }
            EventResult::Closed => {
                self.idle.retain(|idle| *idle != slot);
                false
            }
        }
    }

    /// Returns the result of a load that has ended. Requests that are still running count as failed.
    fn take_result(&mut self, seconds: f64) -> LoadResult {
        let mut result = std::mem::take(&mut self.result);
        result.failed = std::mem::take(&mut self.started) - result.succeeded;
        result.latencies_us.sort_unstable();
        LoadResult { seconds, ..result }
    }
}
