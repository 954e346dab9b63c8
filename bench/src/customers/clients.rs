//! Sends requests to several nodes over keep-alive connections, and counts the statuses of the responses.
//!
//! Not the load of `EventLoop`, which keeps a core busy to hold its pace, and sends the same requests to every node.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use tidegate_bench::message::MessageReader;
use tidegate_bench::{BenchResult, client, interrupt};

/// Maximum time for which the clients wait for responses.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Longest wait for responses without a check for signals.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Number of responses by status.
#[derive(Default)]
pub struct StatusCounts(BTreeMap<u16, usize>);

pub struct Clients {
    poll: Poll,
    events: Events,
    /// The connections by their token. `None`: closed.
    connections: Vec<Option<Connection>>,
    /// The tokens of each node's connections without a running request.
    idle: BTreeMap<SocketAddr, Vec<usize>>,
    running: usize,
    running_max: usize,
    statuses: StatusCounts,
    buffer: Box<[u8]>,
}

struct Connection {
    stream: TcpStream,
    proxy: SocketAddr,
    /// The response to the running request. `None` while the connection is idle.
    response: Option<MessageReader>,
}

impl StatusCounts {
    pub fn of(&self, status: u16) -> usize {
        self.0.get(&status).copied().unwrap_or(0)
    }

    /// Returns an error if a response had a status other than `expected`.
    pub fn require(&self, expected: &[u16]) -> BenchResult<()> {
        if self.0.keys().all(|status| expected.contains(status)) {
            return Ok(());
        }
        Err(format!("expected only the statuses {expected:?}; responses by status: {:?}", self.0).into())
    }
}

impl Clients {
    /// `running_max`: maximum number of requests without a response, on all nodes together.
    pub fn new(running_max: usize) -> BenchResult<Self> {
        Ok(Self {
            poll: Poll::new()?,
            events: Events::with_capacity(running_max),
            connections: Vec::new(),
            idle: BTreeMap::new(),
            running: 0,
            running_max,
            statuses: StatusCounts::default(),
            buffer: vec![0; 16 * 1024].into(),
        })
    }

    /// Sends a request without waiting for its response. Blocks while the maximum number of requests is running.
    pub fn send(&mut self, proxy: SocketAddr, request: &str) -> BenchResult<()> {
        self.receive(Duration::ZERO)?;
        self.wait_until_at_most(self.running_max - 1)?;

        let idle = self.idle.get_mut(&proxy).and_then(Vec::pop);
        let token = idle.map_or_else(|| self.connect(proxy), Ok)?;
        let connection = self.connections[token].as_mut().ok_or("an idle connection is closed")?;
        // A short request always fits into the empty send buffer.
        connection.stream.write_all(request.as_bytes())?;
        connection.response = Some(MessageReader::default());
        self.running += 1;
        Ok(())
    }

    /// Waits for the remaining responses, and returns the statuses of all.
    pub fn finish(mut self) -> BenchResult<StatusCounts> {
        self.wait_until_at_most(0)?;
        Ok(self.statuses)
    }

    fn connect(&mut self, proxy: SocketAddr) -> BenchResult<usize> {
        let stream = client::connect(proxy)?;
        stream.set_nonblocking(true)?;
        let mut stream = TcpStream::from_std(stream);
        let token = self.connections.len();
        self.poll.registry().register(&mut stream, Token(token), Interest::READABLE)?;
        self.connections.push(Some(Connection { stream, proxy, response: None }));
        Ok(token)
    }

    fn wait_until_at_most(&mut self, running: usize) -> BenchResult<()> {
        let start = Instant::now();
        while self.running > running {
            if start.elapsed() > RESPONSE_TIMEOUT {
                return Err(format!("{} requests have no response after {RESPONSE_TIMEOUT:?}", self.running).into());
            }
            self.receive(POLL_TIMEOUT)?;
        }
        Ok(())
    }

    /// Reads from all connections that are readable within `timeout`.
    fn receive(&mut self, timeout: Duration) -> BenchResult<()> {
        interrupt::check()?;
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            polled => polled?,
        }
        let events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        for event in &events {
            self.read(event.token().0)?;
        }
        self.events = events;
        Ok(())
    }

    /// Reads once, because the buffer is larger than any response.
    fn read(&mut self, token: usize) -> BenchResult<()> {
        let Some(connection) = &mut self.connections[token] else { return Ok(()) };
        let proxy = connection.proxy;
        let len = match connection.stream.read(&mut self.buffer) {
            Ok(len) => len,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(format!("the connection to {proxy} has failed: {error}").into()),
        };
        let Some(response) = &mut connection.response else {
            // The node has closed an idle connection.
            self.connections[token] = None;
            self.idle.entry(proxy).or_default().retain(|idle| *idle != token);
            return Ok(());
        };
        if len == 0 {
            return Err(format!("{proxy} has closed a connection without a response").into());
        }
        let is_complete = response.push(&self.buffer[..len]).ok_or("a response is invalid")?;
        if !is_complete {
            return Ok(());
        }

        let head = response.head;
        connection.response = None;
        self.running -= 1;
        *self.statuses.0.entry(head.status).or_default() += 1;
        if head.closes {
            self.connections[token] = None;
        } else {
            self.idle.entry(proxy).or_default().push(token);
        }
        Ok(())
    }
}
