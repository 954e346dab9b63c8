//! Load generator and backend in one thread with one epoll instance.
//!
//! Both run on the core that no gateway uses. In one event loop, a request costs them four system calls and no switch
//! between threads, so the gateways limit the rate, and not the load. A load with a fixed rate polls for events without
//! sleeping, because it has the core for itself.

mod backend;
mod client;
mod http1;
mod http2;
mod socket;

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use socket2::SockRef;

use crate::event_loop::backend::BackendConnection;
use crate::event_loop::client::{EventResult, LoadClient};
use crate::event_loop::http1::Http1LoadClient;
use crate::event_loop::http2::Http2LoadClient;
use crate::load::{Arrival, Load, LoadDestination, LoadPace, LoadResult, volley_order};
use crate::summary::percentile;
use crate::{BenchResult, interrupt};

/// One thread that plays both the clients of the gateways and the backend behind them.
pub struct EventLoop {
    poll: Poll,
    events: Events,
    listener: TcpListener,
    pub backend: SocketAddr,
    response: Vec<u8>,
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
/// Maximum time to wait for responses.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for events without a look at the clock.
const POLL_TIMEOUT: Duration = Duration::from_millis(10);
/// Number of failed requests of one gateway after which a load ends.
const FAILED_MAX: usize = 10_000;

/// Starts a backend in a thread that runs until the program ends, for clients that block or sleep. Returns its address.
pub fn spawn_backend(response_len: usize) -> io::Result<SocketAddr> {
    let mut event_loop = EventLoop::open(response_len)?;
    let address = event_loop.backend;
    // After an error, the requests fail.
    std::thread::spawn(move || while event_loop.handle_events(Duration::from_secs(60), None).is_ok() {});
    Ok(address)
}

impl EventLoop {
    /// Starts the backend. Its responses have bodies of `response_len` bytes.
    pub fn open(response_len: usize) -> io::Result<EventLoop> {
        let poll = Poll::new()?;
        let listener = std::net::TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
        SockRef::from(&listener).listen(BACKLOG)?;
        listener.set_nonblocking(true)?;
        let mut listener = TcpListener::from_std(listener);
        let backend = listener.local_addr()?;
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: {response_len}\r\n\r\n");
        Ok(EventLoop {
            poll,
            events: Events::with_capacity(256),
            listener,
            backend,
            response: (head + &"x".repeat(response_len)).into_bytes(),
            slots: Vec::new(),
            free_slots: Vec::new(),
            lanes: Vec::new(),
            buffer: vec![0; 256 * 1024].into(),
        })
    }

    /// Serves the backend until `is_ended` returns true. Calls `is_ended` after each batch of events, at least every 10
    /// ms.
    pub fn serve_until(&mut self, mut is_ended: impl FnMut() -> io::Result<bool>) -> BenchResult<()> {
        while !is_ended()? {
            self.handle_events(POLL_TIMEOUT, None)?;
        }
        Ok(())
    }

    /// Runs a load on several gateways at once, and serves the backend at the same time. Returns the result of each.
    /// The connections stay open for the next load, until [`EventLoop::close_clients`].
    pub fn send(
        &mut self,
        destinations: &[LoadDestination],
        load: &Load,
        pace: LoadPace,
        duration: Duration,
    ) -> BenchResult<Vec<LoadResult>> {
        let lanes: Vec<usize> = destinations.iter().map(|destination| self.begin_lane(destination)).collect();
        let wait = if matches!(pace, LoadPace::Rate(_)) { Duration::ZERO } else { POLL_TIMEOUT };
        let start = Instant::now();
        let mut turn = 0;
        while start.elapsed() < duration && self.lanes.iter().all(|lane| lane.result.failed <= FAILED_MAX) {
            if pace != LoadPace::Volleys || self.busy() == 0 {
                for at in volley_order(turn, lanes.len()) {
                    self.start_due(lanes[at], load, pace, start)?;
                }
                turn += 1;
            }
            self.handle_events(wait, Some(load))?;
        }
        self.wait_until_at_most(0, load)?;

        let seconds = start.elapsed().as_secs_f64();
        Ok(lanes.iter().map(|lane| self.lanes[*lane].take_result(seconds)).collect())
    }

    /// Sends each request when it is due, whether or not the earlier ones have responses, and sleeps in between. All
    /// must succeed. Returns the 99th percentile of the delays with which they were sent, in ms.
    pub fn send_scheduled(
        &mut self,
        destinations: &[LoadDestination],
        load: &Load,
        arrivals: &[Arrival],
    ) -> BenchResult<f64> {
        let lanes: Vec<usize> = destinations.iter().map(|destination| self.begin_lane(destination)).collect();
        let mut delays_ms = Vec::with_capacity(arrivals.len());
        let start = Instant::now();
        for arrival in arrivals {
            let due = start + arrival.due;
            // Not the timeout of epoll, whose whole milliseconds would send the requests in bursts.
            interrupt::sleep(due.saturating_duration_since(Instant::now()))?;
            self.handle_events(Duration::ZERO, Some(load))?;
            self.wait_until_at_most(load.connections - 1, load)?;

            let lane = lanes[arrival.destination];
            let last_used = self.lanes[lane].idle.pop_back();
            self.start_request(lane, last_used, load, arrival.request, due)?;
            delays_ms.push(due.elapsed().as_secs_f64() * 1e3);
        }
        self.wait_until_at_most(0, load)?;

        for Lane { result: LoadResult { failed, refusals, .. }, .. } in &self.lanes {
            if *failed > 0 {
                return Err(format!("{failed} requests to a node have failed, with the statuses {refusals:?}").into());
            }
        }
        Ok(percentile(delays_ms, 99))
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

    /// Returns the number of connections with a running request.
    fn busy(&self) -> usize {
        self.lanes.iter().map(|lane| lane.busy).sum()
    }

    fn wait_until_at_most(&mut self, busy: usize, load: &Load) -> BenchResult<()> {
        let start = Instant::now();
        while self.busy() > busy {
            if start.elapsed() > RESPONSE_TIMEOUT {
                return Err(format!("{} requests have no response after {RESPONSE_TIMEOUT:?}", self.busy()).into());
            }
            self.handle_events(POLL_TIMEOUT, Some(load))?;
        }
        Ok(())
    }

    /// Prepares the lane of a gateway for a load, and returns its index.
    fn begin_lane(&mut self, destination: &LoadDestination) -> usize {
        let known = self.lanes.iter().position(|lane| lane.destination.address == destination.address);
        let at = known.unwrap_or_else(|| {
            let (destination, result) = (destination.clone(), LoadResult::default());
            self.lanes.push(Lane { destination, idle: VecDeque::new(), busy: 0, started: 0, result });
            self.lanes.len() - 1
        });
        self.lanes[at].result.latencies_ms.reserve(1 << 18);
        at
    }

    /// Opens the connections that a lane lacks, and sends all requests that are due and have a free connection.
    fn start_due(&mut self, at: usize, load: &Load, pace: LoadPace, start: Instant) -> BenchResult<()> {
        let now = Instant::now();
        while !load.connection_per_request && self.lanes[at].idle.len() + self.lanes[at].busy < load.connections {
            let slot = self.connect(at)?;
            self.lanes[at].idle.push_back(slot);
        }
        while self.lanes[at].busy < load.connections {
            let due = match pace {
                LoadPace::Rate(rate) => start + Duration::from_secs_f64(self.lanes[at].started as f64 / rate),
                LoadPace::Closed | LoadPace::Volleys => now,
            };
            if due > now {
                break;
            }
            let idle = self.lanes[at].idle.pop_front();
            self.start_request(at, idle, load, self.lanes[at].started % load.requests.len(), due)?;
        }
        Ok(())
    }

    /// Sends a request on the connection in the slot `idle`, or on a new one.
    fn start_request(
        &mut self,
        lane: usize,
        idle: Option<usize>,
        load: &Load,
        request: usize,
        due: Instant,
    ) -> BenchResult<()> {
        let slot = idle.map_or_else(|| self.connect(lane), Ok)?;
        if let ConnectionSlot::Load { client, .. } = &mut self.slots[slot] {
            client.start(load, request, due);
            self.lanes[lane].started += client.batch_len();
            self.lanes[lane].busy += 1;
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

    /// Waits for events once, and handles them.
    fn handle_events(&mut self, wait: Duration, load: Option<&Load>) -> BenchResult<()> {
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
        Ok(())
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
                self.result.latencies_ms.push(due.elapsed().as_secs_f64() * 1e3);
                self.idle.extend(reusable.then_some(slot));
                reusable
            }
            EventResult::Refused(status) => {
                self.result.refusals.insert(status);
                self.record(slot, &EventResult::Failed, requests)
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

    /// Returns the result of a load that has ended.
    fn take_result(&mut self, seconds: f64) -> LoadResult {
        self.started = 0;
        LoadResult { seconds, ..std::mem::take(&mut self.result) }
    }
}
