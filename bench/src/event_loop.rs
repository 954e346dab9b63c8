//! Load generator and backend in one thread with one epoll instance.
//!
//! Both run on the core that no gateway uses. In one event loop, a request costs them four system calls and no switch
//! between threads, so the gateway limits the rate, and not the load.
//!
//! The load is closed or open. In a closed load, each of N connections sends its next request when it has received the
//! response. In an open load, requests are due at a fixed rate. A request that finds no idle connection waits, and its
//! latency includes the wait. An open load polls for events without sleeping, because it has the core for itself.
//!
//! A load that another thread ends shares its core with that thread, and yields whenever there is nothing to do.
//! Otherwise the other thread would get whole time slices, and responses that arrive in the meantime would look late.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};

use crate::BenchResult;
use crate::message::{self, MessageReader};

pub struct Load<'l> {
    pub address: SocketAddr,
    /// The requests, sent in turn.
    pub requests: &'l [Vec<u8>],
    /// Expected length of each response body in bytes.
    pub response_len: usize,
    pub connections: usize,
    /// Whether each request has its own connection. The request is complete when the gateway has closed the connection.
    pub connection_per_request: bool,
    /// Whether a connection is reused only after a response with `Connection: keep-alive`, as HTTP/1.0 clients do.
    pub requires_keep_alive_header: bool,
    /// Requests per second. `None`: as many as are answered.
    pub rate: Option<f64>,
    pub duration: Duration,
    /// Ends the load before its duration is over, when it becomes true.
    pub stop: Option<&'l AtomicBool>,
}

#[derive(Default)]
pub struct LoadResult {
    /// Number of requests with the expected response.
    pub succeeded: usize,
    /// Number of requests without a valid response of status 200 and the expected body length.
    pub failed: usize,
    pub seconds: f64,
    /// Latencies in microseconds, sorted. Each is measured from the time at which the request was due.
    pub latencies_us: Vec<u32>,
}

impl LoadResult {
    /// Returns the latency that the given fraction of the requests does not exceed, or NaN if there were no requests.
    pub fn percentile_us(&self, share: f64) -> f64 {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a position in a list")]
        let at = (self.latencies_us.len() as f64 * share) as usize;
        self.latencies_us.get(at).or(self.latencies_us.last()).copied().map_or(f64::NAN, f64::from)
    }
}

/// The event loop with all connections of load and backend.
pub struct EventLoop {
    poll: Poll,
    events: Events,
    listener: TcpListener,
    pub backend: SocketAddr,
    pub(crate) response: Vec<u8>,
    slots: Vec<ConnectionSlot>,
    free_slots: Vec<usize>,
    buffer: Box<[u8]>,
}

enum ConnectionSlot {
    Free,
    Backend(BackendConnection),
    Load(LoadConnection),
}

/// A connection from the gateway to the backend.
struct BackendConnection {
    stream: TcpStream,
    request: MessageReader,
    /// Number of response bytes that are not written yet.
    unwritten: usize,
}

/// A connection from the load to the gateway.
struct LoadConnection {
    stream: TcpStream,
    state: RequestState,
    response: MessageReader,
}

enum RequestState {
    Idle,
    /// A request is running: its index, the number of bytes written, and the time at which it was due.
    Busy {
        request: usize,
        written: usize,
        due: Instant,
    },
    /// The response is complete, but the gateway has not closed the connection yet.
    Closing {
        due: Instant,
    },
}

/// Result of handling an event on a connection of the load.
enum EventResult {
    Unchanged,
    Answered {
        due: Instant,
        reusable: bool,
    },
    Failed,
    /// The gateway has closed an idle connection.
    Closed,
}

const LISTENER: Token = Token(usize::MAX);
/// Maximum time to wait for responses after the end of the load.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of failed requests after which a load is aborted.
const FAILED_MAX: usize = 10_000;

impl EventLoop {
    /// Starts the backend. At first its responses have bodies of `response_len` bytes.
    pub fn open(response_len: usize) -> io::Result<EventLoop> {
        let poll = Poll::new()?;
        let mut listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?;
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
            self.handle_events(Some(Duration::from_millis(10)), None)?;
        }
        Ok(())
    }

    /// Runs a load, and serves the backend at the same time.
    pub fn send(&mut self, load: &Load<'_>) -> BenchResult<LoadResult> {
        let mut run = RunningLoad {
            load,
            next_request: 0,
            started: 0,
            idle: VecDeque::new(),
            open_connections: 0,
            result: LoadResult::default(),
        };
        run.result.latencies_us.reserve(1 << 18);
        let start = Instant::now();
        let mut end = start + load.duration;
        let mut running = 0;
        loop {
            let now = Instant::now();
            if load.stop.is_some_and(|stop| stop.load(Ordering::Relaxed)) {
                end = end.min(now);
            }
            if now < end {
                self.keep_open(&mut run)?;
                self.start_due(&mut run, &mut running, start, now)?;
            } else if running == 0 || now > end + RESPONSE_TIMEOUT {
                break;
            }
            let wait = if load.rate.is_some() { Duration::ZERO } else { Duration::from_millis(10) };
            let before = (run.result.succeeded, run.result.failed);
            self.handle_events(Some(wait), Some(&mut run))?;
            let settled = (run.result.succeeded - before.0) + (run.result.failed - before.1);
            running -= settled;
            if settled == 0 && load.stop.is_some() {
                std::thread::yield_now();
            }
            if run.result.failed > FAILED_MAX {
                return Err(format!("{} requests failed, {} succeeded", run.result.failed, run.result.succeeded).into());
            }
        }
        run.result.failed += running;
        run.result.seconds = start.elapsed().as_secs_f64();
        self.drop_clients();
        run.result.latencies_us.sort_unstable();
        Ok(run.result)
    }

    /// Opens connections up to the number required by the load. With a connection per request, requests open them
    /// instead.
    fn keep_open(&mut self, run: &mut RunningLoad<'_>) -> io::Result<()> {
        while !run.load.connection_per_request && run.open_connections < run.load.connections {
            let slot = self.connect(run.load.address)?;
            run.open_connections += 1;
            run.idle.push_back(slot);
        }
        Ok(())
    }

    /// Sends all requests that are due and have a free connection.
    fn start_due(
        &mut self,
        run: &mut RunningLoad<'_>,
        running: &mut usize,
        start: Instant,
        now: Instant,
    ) -> io::Result<()> {
        let due = |number: usize| match run.load.rate {
            Some(rate) => start + Duration::from_secs_f64(number as f64 / rate),
            None => now,
        };
        while due(run.started) <= now {
            let slot = if run.load.connection_per_request {
                if run.open_connections >= run.load.connections {
                    return Ok(());
                }
                run.open_connections += 1;
                self.connect(run.load.address)?
            } else {
                let Some(slot) = run.idle.pop_front() else { return Ok(()) };
                slot
            };
            let due = due(run.started);
            run.started += 1;
            *running += 1;
            self.start_request(slot, run, due);
        }
        Ok(())
    }

    fn start_request(&mut self, at: usize, run: &mut RunningLoad<'_>, due: Instant) {
        let ConnectionSlot::Load(client) = &mut self.slots[at] else { return };
        client.state = RequestState::Busy { request: run.next_request, written: 0, due };
        client.response = MessageReader::default();
        run.next_request = (run.next_request + 1) % run.load.requests.len();
        // An error is reported by a later event.
        let _ = client.write(run.load);
    }

    fn connect(&mut self, address: SocketAddr) -> io::Result<usize> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        self.add(stream, |stream| {
            ConnectionSlot::Load(LoadConnection {
                stream,
                state: RequestState::Idle,
                response: MessageReader::default(),
            })
        })
    }

    fn add(&mut self, mut stream: TcpStream, into_slot: impl FnOnce(TcpStream) -> ConnectionSlot) -> io::Result<usize> {
        let at = self.free_slots.pop().unwrap_or(self.slots.len());
        self.poll.registry().register(&mut stream, Token(at), Interest::READABLE | Interest::WRITABLE)?;
        match self.slots.get_mut(at) {
            Some(free) => *free = into_slot(stream),
            None => self.slots.push(into_slot(stream)),
        }
        Ok(at)
    }

    /// Waits for events once, and handles them.
    fn handle_events(&mut self, wait: Option<Duration>, mut run: Option<&mut RunningLoad<'_>>) -> BenchResult<()> {
        let mut events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        match self.poll.poll(&mut events, wait) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
            _ => {}
        }
        for event in &events {
            if event.token() == LISTENER {
                self.accept()?;
                continue;
            }
            let at = event.token().0;
            match &mut self.slots[at] {
                ConnectionSlot::Free => {}
                ConnectionSlot::Backend(server) => {
                    if server.handle(event, &self.response, &mut self.buffer).is_err() {
                        self.free_slot(at);
                    }
                }
                ConnectionSlot::Load(client) => {
                    if let Some(run) = run.as_deref_mut() {
                        let result = client.handle(event, run.load, &mut self.buffer);
                        self.finish_event(at, result, run);
                    }
                }
            }
        }
        self.events = events;
        Ok(())
    }

    fn finish_event(&mut self, at: usize, result: EventResult, run: &mut RunningLoad<'_>) {
        match result {
            EventResult::Unchanged => return,
            EventResult::Answered { due, reusable } => {
                run.result.succeeded += 1;
                run.result.latencies_us.push(u32::try_from(due.elapsed().as_micros()).unwrap_or(u32::MAX));
                if reusable {
                    run.idle.push_back(at);
                    return;
                }
            }
            EventResult::Failed => run.result.failed += 1,
            EventResult::Closed => run.idle.retain(|idle| *idle != at),
        }
        run.open_connections -= 1;
        self.free_slot(at);
    }

    fn accept(&mut self) -> io::Result<()> {
        loop {
            match self.listener.accept() {
                Ok((stream, _)) => {
                    stream.set_nodelay(true)?;
                    self.add(stream, |stream| {
                        ConnectionSlot::Backend(BackendConnection {
                            stream,
                            request: MessageReader::default(),
                            unwritten: 0,
                        })
                    })?;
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

    fn drop_clients(&mut self) {
        for at in 0..self.slots.len() {
            if matches!(self.slots[at], ConnectionSlot::Load(_)) {
                self.free_slot(at);
            }
        }
    }
}

/// State of a load while it runs: its connections, and the results so far.
struct RunningLoad<'l> {
    load: &'l Load<'l>,
    /// Index of the next request.
    next_request: usize,
    /// Number of requests sent so far.
    started: usize,
    /// Indices of the connections without a running request.
    idle: VecDeque<usize>,
    open_connections: usize,
    result: LoadResult,
}

impl BackendConnection {
    /// Handles an event. After an error the connection is closed.
    fn handle(&mut self, event: &Event, response: &[u8], buffer: &mut [u8]) -> io::Result<()> {
        if event.is_writable() && self.unwritten > 0 {
            self.write(response)?;
        }
        if !event.is_readable() {
            return Ok(());
        }
        loop {
            let Some(len) = read(&mut self.stream, buffer)? else { return Ok(()) };
            if self.request.push(&buffer[..len]).ok_or(ErrorKind::InvalidData)? {
                self.request = MessageReader::default();
                self.unwritten = response.len();
                self.write(response)?;
            }
            if len < buffer.len() && !event.is_read_closed() {
                return Ok(());
            }
        }
    }

    fn write(&mut self, response: &[u8]) -> io::Result<()> {
        while self.unwritten > 0 {
            match write(&mut self.stream, &response[response.len().saturating_sub(self.unwritten)..])? {
                Some(len) => self.unwritten -= len,
                None => return Ok(()),
            }
        }
        Ok(())
    }
}

impl LoadConnection {
    fn handle(&mut self, event: &Event, load: &Load<'_>, buffer: &mut [u8]) -> EventResult {
        if event.is_writable() && self.write(load).is_err() {
            return EventResult::Failed;
        }
        if !event.is_readable() && !event.is_read_closed() {
            return EventResult::Unchanged;
        }
        loop {
            let len = match read(&mut self.stream, buffer) {
                Ok(Some(len)) => len,
                Ok(None) => return EventResult::Unchanged,
                Err(_) => return self.on_closed(load),
            };
            let RequestState::Busy { due, .. } = self.state else { return EventResult::Failed };
            let Some(complete) = self.response.push(&buffer[..len]) else { return EventResult::Failed };
            if complete {
                if load.connection_per_request {
                    self.state = RequestState::Closing { due };
                    continue;
                }
                self.state = RequestState::Idle;
                let head = self.response.head;
                let reusable = !head.closes && (head.keeps_alive || !load.requires_keep_alive_header);
                return if self.is_expected_response(load) {
                    EventResult::Answered { due, reusable }
                } else {
                    EventResult::Failed
                };
            }
            if len < buffer.len() && !event.is_read_closed() {
                return EventResult::Unchanged;
            }
        }
    }

    /// Handles the end of a connection that the gateway has closed.
    fn on_closed(&self, load: &Load<'_>) -> EventResult {
        match self.state {
            RequestState::Closing { due } if self.is_expected_response(load) => {
                EventResult::Answered { due, reusable: false }
            }
            RequestState::Closing { .. } | RequestState::Busy { .. } => EventResult::Failed,
            RequestState::Idle => EventResult::Closed,
        }
    }

    fn is_expected_response(&self, load: &Load<'_>) -> bool {
        self.response.head.status == 200 && self.response.body_len == load.response_len
    }

    fn write(&mut self, load: &Load<'_>) -> io::Result<()> {
        let RequestState::Busy { request, written, .. } = &mut self.state else { return Ok(()) };
        let bytes = &load.requests[*request];
        while *written < bytes.len() {
            match write(&mut self.stream, &bytes[*written..])? {
                Some(len) => *written += len,
                None => return Ok(()),
            }
        }
        Ok(())
    }
}

/// Reads available bytes. Returns `None` if there are none, and an error at the end of the stream.
fn read(stream: &mut TcpStream, buffer: &mut [u8]) -> io::Result<Option<usize>> {
    match stream.read(buffer) {
        Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
        Ok(len) => Ok(Some(len)),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes as many bytes as possible. Returns `None` if none can be written now.
fn write(stream: &mut TcpStream, bytes: &[u8]) -> io::Result<Option<usize>> {
    match stream.write(bytes) {
        Ok(len) => Ok(Some(len)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected) => Ok(None),
        Err(error) => Err(error),
    }
}
