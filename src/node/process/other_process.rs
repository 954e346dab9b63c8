//! A handle to another process, which stays valid when its id is used again.

use std::os::fd::OwnedFd;
use std::{fs, io};

use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

pub(crate) struct OtherProcess {
    pub id: u32,
    handle: AsyncFd<OwnedFd>,
}

impl OtherProcess {
    pub(crate) fn open(id: u32) -> io::Result<Self> {
        let pid = i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::NotFound)?;
        #[allow(deprecated, reason = "it is sound with an owned descriptor, and its replacement is unsafe")]
        let handle = AsyncFd::with_interest(pidfd_open(pid, PidfdFlags::empty())?, Interest::READABLE)?;
        Ok(Self { id, handle })
    }

    /// Waits until the process has ended, and so has closed all its files.
    pub(crate) async fn ended(&self) {
        let _ = self.handle.readable().await;
    }

    /// Does nothing if the process has ended.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = pidfd_send_signal(self.handle.get_ref(), signal);
    }
}

/// Returns the ids of the children of this process, of their children, and so on.
pub(crate) fn descendants() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let mut others: Vec<(u32, u32)> = ids.filter_map(|id| Some((id, parent_of(id)?))).collect();

    let mut found = Vec::new();
    let mut parents = vec![std::process::id()];
    while let Some(parent) = parents.pop() {
        for (child, _) in others.extract_if(.., |(_, other_parent)| *other_parent == parent) {
            found.push(child);
            parents.push(child);
        }
    }
    found
}

fn parent_of(id: u32) -> Option<u32> {
    let status = fs::read(format!("/proc/{id}/status")).ok()?;
    String::from_utf8_lossy(&status).lines().find_map(|line| line.strip_prefix("PPid:")?.trim().parse().ok())
}
