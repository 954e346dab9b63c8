//! Steady traffic from several clients, alone or beside the steps of a test.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::process::OnDrop;
use crate::scenario::client::Client;

/// Clients that take turns at a steady rate, or fall behind if their responses are late.
///
/// Each method calls `request` with a client and the number of the request, and returns all results, client by client.
pub struct Load {
    listeners: Vec<SocketAddr>,
    per_second: u32,
}

impl Load {
    /// Each of `listeners` gets one client. The rate is that of all clients together.
    pub fn new(listeners: impl IntoIterator<Item = SocketAddr>, per_second: u32) -> Self {
        Self { listeners: listeners.into_iter().collect(), per_second }
    }

    pub fn send<T: Send>(&self, count: usize, request: impl Fn(&mut Client, usize) -> T + Sync) -> Vec<T> {
        self.send_while(|number, _| number < count, request)
    }

    /// A load that has fallen behind also stops at `end`, so that it reaches no further window of a limit.
    pub fn until<T: Send>(&self, end: Instant, request: impl Fn(&mut Client, usize) -> T + Sync) -> Vec<T> {
        self.send_while(|_, due| due.max(Instant::now()) < end, request)
    }

    /// Sends requests until `steps` returns or panics.
    pub fn during<T: Send>(&self, request: impl Fn(&mut Client, usize) -> T + Sync, steps: impl FnOnce()) -> Vec<T> {
        beside(|is_over| self.send_while(|_, _| !is_over.load(Ordering::SeqCst), &request), steps).0
    }

    fn send_while<T: Send>(
        &self,
        goes_on: impl Fn(usize, Instant) -> bool + Sync,
        request: impl Fn(&mut Client, usize) -> T + Sync,
    ) -> Vec<T> {
        let began = Instant::now();
        let run_client = |first: usize| {
            let mut client = Client::new(self.listeners[first], false);
            let mut results = Vec::new();
            for number in (first..).step_by(self.listeners.len()) {
                let due = began + Duration::from_secs(number as u64) / self.per_second;
                if !goes_on(number, due) {
                    break;
                }
                thread::sleep(due.saturating_duration_since(Instant::now()));
                results.push(request(&mut client, number));
            }
            results
        };
        thread::scope(|scope| {
            let clients = Vec::from_iter((0..self.listeners.len()).map(|first| scope.spawn(move || run_client(first))));
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        })
    }
}

/// Runs `traffic` on another thread while `steps` runs, and returns both results. `traffic` gets a flag that tells it to
/// stop, which is set when `steps` returns or panics.
pub fn beside<T: Send, S>(traffic: impl FnOnce(&AtomicBool) -> T + Send, steps: impl FnOnce() -> S) -> (T, S) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let traffic = scope.spawn(|| traffic(&is_over));
        let end = OnDrop(|| is_over.store(true, Ordering::SeqCst));
        let result = steps();
        drop(end);
        (traffic.join().unwrap(), result)
    })
}
