//! Compresses the body of one response with gzip, piece by piece.

use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use flate2::{Compress, Compression, FlushCompress, Status};

use crate::exchange::connection::ClientConnection;
use crate::exchange::held_memory::HeldMemory;
use crate::shedding::cpu::turns::RequestTurns;
use crate::upstream::failure::ResponseFault;

/// Maximum number of bytes of a body that are compressed at once. It bounds the buffers for input and output.
pub const STEP_BYTES_MAX: usize = 32 * 1024;
/// Number of bytes after which the task yields to the worker's other connections; about 1 ms of work at a low level.
const TURN_BYTES: u64 = 128 * 1024;
/// Memory in bytes of a compressor: 384 KiB for zlib's window and tables, and the buffers of a step.
const COMPRESSOR_BYTES: usize = 384 * 1024 + 2 * STEP_BYTES_MAX;
/// Base-2 logarithm of the window size; the maximum, as in nginx.
const WINDOW_BITS: u8 = 15;
/// The lowest level that is passed to zlib-rs. Its level 1 uses fixed codes, and its level 2 is zlib's level 1.
const LEVEL_MIN: u32 = 2;

/// The state of one body's compression.
pub struct Compressor {
    deflate: Compress,
    /// Whether data was passed in since the last flush.
    holds_data: bool,
    /// Number of input bytes at which the task yields next.
    turn_end: u64,
    turns: Rc<RequestTurns>,
    _memory: HeldMemory,
}

impl Compressor {
    /// Returns `None` if the memory for clients is short. The response is then sent as it is, so that compression never
    /// causes connections to be closed.
    pub fn new(level: u32, connection: &Rc<ClientConnection>) -> Option<Self> {
        connection.open.can_spare(COMPRESSOR_BYTES).then(|| Self {
            deflate: Compress::new_gzip(Compression::new(level.max(LEVEL_MIN)), WINDOW_BITS),
            holds_data: false,
            turn_end: TURN_BYTES,
            turns: Rc::clone(&connection.worker.turns),
            _memory: HeldMemory::new(connection, COMPRESSOR_BYTES),
        })
    }

    /// Ready when the next step may run. Yields once per `TURN_BYTES`.
    pub fn poll_turn(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.deflate.total_in() < self.turn_end {
            return Poll::Ready(());
        }
        self.turn_end = self.deflate.total_in() + TURN_BYTES;
        self.turns.watch(Instant::now());
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Compresses the next data and returns the output so far, which may be empty. `is_last`: the body ends here.
    pub fn compress(&mut self, data: &[u8], is_last: bool) -> Result<Vec<u8>, ResponseFault> {
        self.holds_data |= !data.is_empty();
        self.run(data, if is_last { FlushCompress::Finish } else { FlushCompress::None })
    }

    /// Whether the client may lack output to decode all data so far.
    pub fn holds_data(&self) -> bool {
        self.holds_data
    }

    /// Returns the output with which the client can decode all data so far.
    pub fn flush(&mut self) -> Result<Vec<u8>, ResponseFault> {
        self.holds_data = false;
        self.run(&[], FlushCompress::Sync)
    }

    fn run(&mut self, mut data: &[u8], flush: FlushCompress) -> Result<Vec<u8>, ResponseFault> {
        let mut output = Vec::new();
        loop {
            output.reserve(data.len() / 2 + 1024);
            let before = self.deflate.total_in();
            let status = self.deflate.compress_vec(data, &mut output, flush);
            let status = status.map_err(|error| ResponseFault::Broken(format!("cannot compress: {error}").into()))?;
            data = &data[(self.deflate.total_in() - before) as usize..];
            // zlib has more output only if it has filled the buffer.
            if status == Status::StreamEnd || (data.is_empty() && output.len() < output.capacity()) {
                return Ok(output);
            }
        }
    }
}
