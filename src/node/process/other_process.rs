//! A handle to another process, which stays valid when its id is used again.

use std::io;
use std::os::fd::OwnedFd;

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
