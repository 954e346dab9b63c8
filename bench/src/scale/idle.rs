//! Measures the memory of idle client connections. Each has sent one request before.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use tidegate_bench::BenchResult;
use tidegate_bench::client::{self, ReadWrite};
use tidegate_bench::event_loop::EventLoop;

use crate::memory_growth::MemoryGrowth;
use crate::node::{self, ConfigurationSize, MeasuredNode, NodeStore};

/// Number of open files of a process besides its connections to clients.
const SPARE_FILES: usize = 256;

/// Returns the memory of a node before and after `count` clients have connected.
pub fn measure(program: &Path, count: usize, tls: bool) -> BenchResult<MemoryGrowth> {
    check_file_limit(count + SPARE_FILES)?;
    let mut event_loop = EventLoop::open(node::RESPONSE_LEN)?;
    let configuration = node::configuration(ConfigurationSize::default(), event_loop.backend, "a");
    let (running, pem) = MeasuredNode::start(program, NodeStore::Off, tls, &configuration)?;
    running.warm_up(&mut event_loop)?;
    let before_kb = running.gateway.resident_kb();
    let is_over = AtomicBool::new(false);
    let open = std::thread::scope(|scope| {
        let backend = scope.spawn(|| {
            let served = event_loop.serve_until(|| Ok(is_over.load(Ordering::Relaxed)));
            served.map_err(|error| error.to_string())
        });
        let open = connect(&running, pem.as_deref(), count);
        // The memory is read while the connections are open.
        let open = open.map(|open| (open, running.gateway.resident_kb()));
        is_over.store(true, Ordering::Relaxed);
        backend.join().map_err(|_| "the backend ended early")??;
        open
    });
    let (open, after_kb) = open?;
    Ok(MemoryGrowth { count: open.len(), before_kb, after_kb })
}

fn connect(node: &MeasuredNode, pem: Option<&[u8]>, count: usize) -> BenchResult<Vec<Box<dyn ReadWrite>>> {
    let tls_config = pem.map(client::tls_config).transpose()?;
    let mut open: Vec<Box<dyn ReadWrite>> = Vec::with_capacity(count);
    for _ in 0..count {
        let mut stream: Box<dyn ReadWrite> = match (node.gateway.tls, &tls_config) {
            (Some(address), Some(config)) => Box::new(client::connect_tls(address, config)?),
            _ => Box::new(client::connect(node.gateway.address)?),
        };
        match client::send_request(&mut stream, "GET", "/plain/x", &[])?.status {
            200 => open.push(stream),
            status => return Err(format!("unexpected status {status} for a client").into()),
        }
    }
    Ok(open)
}

/// Checks the limit of open files. Node and clients need one file per connection, and the node inherits the limit of
/// this process.
fn check_file_limit(needed: usize) -> BenchResult<()> {
    let limits = std::fs::read_to_string("/proc/self/limits")?;
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap_or_default();
    match line.split_whitespace().next().and_then(|word| word.parse::<usize>().ok()) {
        Some(files) if files < needed => {
            Err(format!("the limit of {files} open files is too low: run `ulimit -n {needed}` first").into())
        }
        _ => Ok(()),
    }
}
