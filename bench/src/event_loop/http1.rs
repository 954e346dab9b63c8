//! A client that sends one request at a time over HTTP/1.

use std::io::{self, Read, Write};
use std::time::Instant;

use mio::event::Event;
use mio::net::TcpStream;

use crate::event_loop::client::{EventResult, LoadClient};
use crate::event_loop::socket::{received, sent};
use crate::load::Load;
use crate::message::MessageReader;

pub struct Http1LoadClient {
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

impl LoadClient for Http1LoadClient {
    fn batch_len(&self) -> usize {
        1
    }

    fn start(&mut self, load: &Load, request: usize, due: Instant) {
        self.state = RequestState::Busy { request, written: 0, due };
        self.response = MessageReader::default();
        let _ = self.write(load);
    }

    fn handle(&mut self, event: &Event, load: &Load, buffer: &mut [u8]) -> EventResult {
        if event.is_writable() && self.write(load).is_err() {
            return EventResult::Failed;
        }
        if !event.is_readable() && !event.is_read_closed() {
            return EventResult::Unchanged;
        }
        loop {
            let len = match received(self.stream.read(buffer)) {
                Ok(Some(len)) => len,
                Ok(None) => return EventResult::Unchanged,
                Err(_) => return self.on_closed(load),
            };
            let due = match self.state {
                RequestState::Busy { due, .. } => due,
                RequestState::Closing { .. } => return EventResult::Failed,
                RequestState::Idle => return EventResult::Closed,
            };
            let Some(complete) = self.response.push(&buffer[..len]) else { return EventResult::Failed };
            if complete {
                if load.connection_per_request {
                    self.state = RequestState::Closing { due };
                    continue;
                }
                self.state = RequestState::Idle;
                return self.outcome(load, due, !self.response.head.closes);
            }
            if len < buffer.len() && !event.is_read_closed() {
                return EventResult::Unchanged;
            }
        }
    }
}

impl Http1LoadClient {
    pub fn new(stream: TcpStream) -> Self {
        Self { stream, state: RequestState::Idle, response: MessageReader::default() }
    }

    /// Handles the end of a connection that the gateway has closed.
    fn on_closed(&self, load: &Load) -> EventResult {
        match self.state {
            RequestState::Closing { due } => self.outcome(load, due, false),
            RequestState::Busy { .. } => EventResult::Failed,
            RequestState::Idle => EventResult::Closed,
        }
    }

    /// Judges a complete response.
    fn outcome(&self, load: &Load, due: Instant, reusable: bool) -> EventResult {
        match self.response.head.status {
            200 if self.response.head.body_len == load.response_len => EventResult::Answered { due, reusable },
            200 => EventResult::Failed,
            status => EventResult::Refused(status),
        }
    }

    fn write(&mut self, load: &Load) -> io::Result<()> {
        let RequestState::Busy { request, written, .. } = &mut self.state else { return Ok(()) };
        let bytes = &load.requests[*request];
        while *written < bytes.len() {
            match sent(self.stream.write(&bytes[*written..]))? {
                Some(len) => *written += len,
                None => return Ok(()),
            }
        }
        Ok(())
    }
}
