//! A connection from a gateway to the backend.

use std::io::{self, ErrorKind, Read, Write};

use mio::event::Event;
use mio::net::TcpStream;

use crate::event_loop::socket::{received, sent};
use crate::message::MessageReader;

pub struct BackendConnection {
    stream: TcpStream,
    request: MessageReader,
    /// Number of response bytes that are not written yet.
    unwritten: usize,
}

impl BackendConnection {
    pub fn new(stream: TcpStream) -> Self {
        Self { stream, request: MessageReader::default(), unwritten: 0 }
    }

    /// Handles an event. After an error the connection is closed.
    pub fn handle(&mut self, event: &Event, response: &[u8], buffer: &mut [u8]) -> io::Result<()> {
        if event.is_writable() && self.unwritten > 0 {
            self.write(response)?;
        }
        if !event.is_readable() {
            return Ok(());
        }
        loop {
            let Some(len) = received(self.stream.read(buffer))? else { return Ok(()) };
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
            match sent(self.stream.write(&response[response.len().saturating_sub(self.unwritten)..]))? {
                Some(len) => self.unwritten -= len,
                None => return Ok(()),
            }
        }
        Ok(())
    }
}
