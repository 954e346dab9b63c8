//! Pipes through which `splice` moves bytes from one socket to another without copying them into the process.

use std::cell::{Cell, RefCell};
use std::io;
use std::os::fd::{AsFd, OwnedFd};

use rustix::io::Errno;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};

/// Capacity of a pipe in bytes, if the system grants it.
const PIPE_BYTES: usize = 256 * 1024;
/// The errors with which a connection ends. After others, such as a forbidden system call, a read can still succeed.
const CONNECTION_FAILURES: [Errno; 5] =
    [Errno::CONNRESET, Errno::CONNABORTED, Errno::TIMEDOUT, Errno::HOSTUNREACH, Errno::NETUNREACH];

/// The pipes of one worker. They are opened when they are first needed.
pub struct PipePool {
    empty: RefCell<Vec<PipeEnds>>,
    /// Number of further pipes that may be opened.
    unopened: Cell<usize>,
}

/// The end for reading, and the end for writing.
type PipeEnds = (OwnedFd, OwnedFd);

/// A pipe with bytes from a socket. Dropping it returns it to its pool if it is empty, and closes it otherwise.
pub struct Pipe<'a> {
    pool: &'a PipePool,
    /// `None` only while the pipe is dropped.
    ends: Option<PipeEnds>,
    len: usize,
}

impl PipePool {
    pub fn new(pipes_max: usize) -> Self {
        Self { empty: RefCell::default(), unopened: Cell::new(pipes_max) }
    }

    /// Moves the received bytes of a socket into a pipe. Returns `None` if no pipe is free or nothing was moved.
    ///
    /// Only an ordinary read can then tell the reason, because `splice` also stops at urgent data. The failure of the
    /// connection is an error, because a socket reports it only once.
    pub fn fill_from(&self, socket: impl AsFd) -> io::Result<Option<Pipe<'_>>> {
        let Some(ends) = self.empty.borrow_mut().pop().or_else(|| self.open()) else { return Ok(None) };
        let moved = splice(socket, None, &ends.1, None, PIPE_BYTES, SpliceFlags::NONBLOCK);
        let pipe = Pipe { pool: self, ends: Some(ends), len: moved.unwrap_or(0) };
        match moved {
            Err(error) if CONNECTION_FAILURES.contains(&error) => Err(error.into()),
            _ => Ok((pipe.len > 0).then_some(pipe)),
        }
    }

    fn open(&self) -> Option<PipeEnds> {
        let unopened = self.unopened.get().checked_sub(1)?;
        let ends = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).ok()?;
        // A smaller pipe only needs more system calls.
        let _ = fcntl_setpipe_size(&ends.1, PIPE_BYTES);
        self.unopened.set(unopened);
        Some(ends)
    }
}

impl Pipe<'_> {
    /// Returns the number of bytes in the pipe.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Moves as many bytes to a socket as it accepts, and returns their number.
    pub fn drain_to(&mut self, socket: impl AsFd) -> io::Result<usize> {
        let (reading, _) = self.ends.as_ref().ok_or(io::ErrorKind::BrokenPipe)?;
        let moved = splice(reading, None, socket, None, self.len, SpliceFlags::NONBLOCK)?;
        self.len -= moved;
        Ok(moved)
    }
}

impl Drop for Pipe<'_> {
    fn drop(&mut self) {
        match self.ends.take().filter(|_| self.len == 0) {
            Some(ends) => self.pool.empty.borrow_mut().push(ends),
            None => self.pool.unopened.set(self.pool.unopened.get() + 1),
        }
    }
}
