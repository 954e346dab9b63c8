//! The service behind the nodes.

use std::net::SocketAddr;
use std::sync::mpsc;

use tidegate_bench::BenchResult;
use tidegate_bench::event_loop::EventLoop;

/// Length of the response bodies in bytes.
const RESPONSE_LEN: usize = 1024;

/// Starts the backend in a thread that runs until the program ends. Returns its address.
pub fn start() -> BenchResult<SocketAddr> {
    let (sender, receiver) = mpsc::channel();
    let serve = move || -> BenchResult<()> {
        let mut event_loop = EventLoop::open(RESPONSE_LEN)?;
        sender.send(event_loop.backend)?;
        event_loop.serve_until(|| Ok(false))
    };
    std::thread::Builder::new().name("backend".to_owned()).spawn(move || {
        if let Err(error) = serve() {
            println!("the backend has failed: {error}");
        }
    })?;
    Ok(receiver.recv()?)
}
