//! An HTTP/1 client for tests. It sends raw bytes and parses responses strictly.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

pub struct TestClient {
    stream: TcpStream,
    buffer: Vec<u8>,
}

#[derive(Debug)]
pub struct TestResponse {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl TestClient {
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        Self { stream, buffer: Vec::new() }
    }

    pub fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).unwrap();
    }

    /// Sends bytes; returns false if the proxy closed the connection.
    pub fn try_send(&mut self, bytes: &[u8]) -> bool {
        self.stream.write_all(bytes).is_ok()
    }

    /// Closes the sending side.
    pub fn close_write(&mut self) {
        // An error is ignored: the proxy may have closed the connection already.
        let _ = self.stream.shutdown(Shutdown::Write);
    }

    /// Reads the response to a request with this method.
    pub fn read_response(&mut self, method: &str) -> TestResponse {
        let head = self.read_head();
        let status = head[9..12].parse().unwrap();
        let bodiless = method == "HEAD" || status == 204 || status == 304 || status / 100 == 1;
        let mut response = TestResponse { status, head, body: Vec::new() };
        if !bodiless {
            response.body = self.read_body(&response);
        }
        response
    }

    pub fn read_head(&mut self) -> String {
        let end = self.read_until(b"\r\n\r\n");
        String::from_utf8(self.take(end)).unwrap()
    }

    fn read_body(&mut self, response: &TestResponse) -> Vec<u8> {
        if response.header("transfer-encoding") == Some("chunked") {
            return self.read_chunks();
        }
        match response.header("content-length") {
            Some(length) => {
                let length = length.parse().unwrap();
                self.read_bytes(length)
            }
            None => self.read_to_end(),
        }
    }

    /// Reads a chunked body. Trailer lines are appended to the data, each after a `|`.
    fn read_chunks(&mut self) -> Vec<u8> {
        let mut body = Vec::new();
        loop {
            let end = self.read_until(b"\r\n");
            let line = String::from_utf8(self.take(end)).unwrap();
            let size = usize::from_str_radix(line.trim(), 16).unwrap();
            if size == 0 {
                break;
            }
            body.extend(self.read_bytes(size));
            assert_eq!(self.read_bytes(2), b"\r\n");
        }
        loop {
            let end = self.read_until(b"\r\n");
            let line = self.take(end);
            if line == b"\r\n" {
                return body;
            }
            body.extend_from_slice(b"|");
            body.extend_from_slice(&line[..line.len() - 2]);
        }
    }

    pub fn read_bytes(&mut self, length: usize) -> Vec<u8> {
        while self.buffer.len() < length {
            assert!(self.fill(), "closed after {} of {length} bytes", self.buffer.len());
        }
        self.take(length)
    }

    /// Reads until the proxy closes the connection.
    pub fn read_to_end(&mut self) -> Vec<u8> {
        while self.fill() {}
        std::mem::take(&mut self.buffer)
    }

    /// Whether the proxy closes or resets the connection without sending more bytes.
    pub fn is_closed(&mut self) -> bool {
        let mut read = || self.stream.read(&mut [0]).map_err(|error| error.kind());
        self.buffer.is_empty() && !matches!(read(), Ok(1..) | Err(std::io::ErrorKind::WouldBlock))
    }

    /// Reads until `buffer` contains `mark`. Returns the position after the mark.
    fn read_until(&mut self, mark: &[u8]) -> usize {
        loop {
            if let Some(at) = self.buffer.windows(mark.len()).position(|window| window == mark) {
                return at + mark.len();
            }
            assert!(self.fill(), "closed after {:?}", String::from_utf8_lossy(&self.buffer));
        }
    }

    /// Reads more bytes into `buffer`. Returns false if the proxy has closed the connection.
    fn fill(&mut self) -> bool {
        let mut piece = [0; 65536];
        match self.stream.read(&mut piece) {
            Ok(length) => {
                self.buffer.extend_from_slice(&piece[..length]);
                length > 0
            }
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => false,
            Err(error) => panic!("{error} after {:?}", String::from_utf8_lossy(&self.buffer)),
        }
    }

    /// Removes the first `length` bytes from `buffer` and returns them.
    fn take(&mut self, length: usize) -> Vec<u8> {
        self.buffer.drain(..length).collect()
    }
}

impl TestResponse {
    pub fn header(&self, name: &str) -> Option<&str> {
        header(&self.head, name)
    }

    pub fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }
}

/// Returns the value of the first header with this name.
pub fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().skip(1).find_map(|line| {
        let (found, value) = line.split_once(':')?;
        found.eq_ignore_ascii_case(name).then(|| value.trim())
    })
}
