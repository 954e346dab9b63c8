//! A client that sends one request at a time over one connection. HTTP/2 requests are sent by `h2load` with one
//! connection and one stream.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tidegate_bench::BenchResult;
use tidegate_bench::gateway::{RunningGateway, on_path};
use tidegate_bench::message::MessageReader;

/// Maximum time between two parts of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const BUFFER_LEN: usize = 64 * 1024;

pub enum TestClient {
    Http1 { stream: TcpStream, request: Vec<u8>, buffer: Vec<u8> },
    Http2 { program: PathBuf, address: SocketAddr },
}

pub fn h2load() -> Option<PathBuf> {
    on_path("h2load")
}

impl TestClient {
    /// Connects to a gateway, with HTTP/2 if it has a TLS address.
    pub fn connect(gateway: &RunningGateway, request: Vec<u8>) -> BenchResult<TestClient> {
        if let Some(address) = gateway.tls {
            return Ok(TestClient::Http2 { program: h2load().ok_or("h2load is not installed")?, address });
        }
        let stream = TcpStream::connect(gateway.address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(READ_TIMEOUT))?;
        Ok(TestClient::Http1 { stream, request, buffer: vec![0; BUFFER_LEN] })
    }

    /// Sends `requests` requests, each after the previous response is complete.
    pub fn send(&mut self, requests: usize) -> BenchResult<()> {
        match self {
            TestClient::Http1 { stream, request, buffer } => {
                for _ in 0..requests {
                    stream.write_all(request)?;
                    read_response(stream, buffer)?;
                }
                Ok(())
            }
            TestClient::Http2 { program, address } => {
                let output = Command::new("taskset")
                    .args(["-c", "1"])
                    .arg(program)
                    .args(["--clients=1", "--max-concurrent-streams=1", &format!("--requests={requests}")])
                    .arg(format!("https://{address}/plain/x"))
                    .output()?;
                let text = String::from_utf8_lossy(&output.stdout);
                match succeeded(&text) {
                    Some(number) if number == requests => Ok(()),
                    _ => Err(format!("h2load did not complete {requests} requests:\n{text}").into()),
                }
            }
        }
    }
}

/// Reads one response. Returns an error unless it has status 200 and keeps the connection open.
fn read_response(stream: &mut TcpStream, buffer: &mut [u8]) -> BenchResult<()> {
    let mut message = MessageReader::default();
    loop {
        let len = stream.read(buffer)?;
        let complete = message.push(&buffer[..len]).ok_or("invalid HTTP/1.1 response")?;
        if complete && message.head.status == 200 && !message.head.closes {
            return Ok(());
        }
        if complete || len == 0 {
            return Err(format!("unexpected status {}, or the connection was closed", message.head.status).into());
        }
    }
}

/// Parses the number of successful requests from the summary of `h2load`.
fn succeeded(text: &str) -> Option<usize> {
    let line = text.lines().find(|line| line.starts_with("requests:"))?;
    line.split(',').find_map(|part| part.trim().strip_suffix(" succeeded"))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_h2load_is_parsed() {
        let line = "requests: 20 total, 20 started, 20 done, 19 succeeded, 1 failed, 0 errored, 0 timeout";
        assert_eq!(succeeded(&format!("starting\n{line}\nstatus codes: 20 2xx")), Some(19));
        assert_eq!(succeeded("Could not resolve host"), None);
    }
}
