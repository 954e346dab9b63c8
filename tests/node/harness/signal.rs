//! Sends signals to child processes. Not every system has the program `kill`.

use rustix::process::{Pid, kill_process};

pub use rustix::process::Signal;

pub fn send(pid: u32, signal: Signal) {
    let known = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let sent = kill_process(known.expect("a process id"), signal);
    sent.unwrap_or_else(|error| panic!("signal {signal:?} to process {pid}: {error}"));
}
