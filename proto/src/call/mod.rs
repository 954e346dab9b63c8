//! Typed calls: a node asks a peer, and gets a response or the reason why there is none.
//!
//! A request travels in one `Query` frame, and the response in `Report` frames. `topics` declares all calls; section 4 of
//! `README.md` specifies their bytes.

pub mod format;
pub mod messages;
pub mod topics;

use std::fmt;
use std::time::Duration;

use crate::call::format::{FRAME_OVERHEAD, Format};
use crate::kind::FrameKind;

/// A kind of call.
pub struct Call<Request, Response> {
    pub topic: Topic,
    request: Format<Request>,
    response: Format<Response>,
}

/// What the transport knows of a kind of call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Topic {
    pub name: &'static str,
    pub extent: Extent,
    pub priority: Priority,
    /// Maximum number of calls that a node answers at the same time.
    pub concurrent_max: usize,
}

/// How long an answer may be. The transport adds two round trips to each time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// One response of at most `len_max` bytes.
    Finite { len_max: usize, timeout: Duration },
    /// One response in each report, until the caller cancels. `silence_max`: time limit for each.
    Endless { silence_max: Option<Duration> },
}

/// The order in which answers share a connection. All of them yield to the configuration and to counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// A client or a stopping node waits for the answer.
    Urgent,
    Normal,
    /// The answer is only shown to operators.
    Display,
}

/// Why a call has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    /// The peer lacks the topic, or cannot read the request. Nodes of the first build of 0.2.0 also give this answer instead of
    /// the others, so it does not prove that the request had no effect.
    Unknown,
    /// The peer is overloaded or not connected. The request had no effect.
    Busy,
    /// The request does not fit into a frame, and was not sent.
    TooLong,
    /// The answer is late, incomplete or invalid, or the peer has failed. The request may have had its effect.
    Lost,
}

impl<Request, Response> Call<Request, Response> {
    /// Returns the arguments of the `Query`.
    pub fn write_request(&self, request: &Request) -> Result<Vec<u8>, CallError> {
        let arguments = (self.request.write)(request).concat();
        let fits = arguments.len() + FRAME_OVERHEAD <= FrameKind::Query.len_max();
        if fits { Ok(arguments) } else { Err(CallError::TooLong) }
    }

    pub fn read_request(&self, arguments: Vec<u8>) -> Result<Request, CallError> {
        (self.request.read)(vec![arguments]).ok_or(CallError::Unknown)
    }

    /// Returns the bodies of the `Report` frames.
    pub fn write_response(&self, response: &Response) -> Vec<Vec<u8>> {
        (self.response.write)(response)
    }

    /// Reads the reports of a complete answer, or one report of an endless one.
    pub fn read_response(&self, reports: Vec<Vec<u8>>) -> Result<Response, CallError> {
        let error = if reports.is_empty() { CallError::Unknown } else { CallError::Lost };
        (self.response.read)(reports).ok_or(error)
    }
}

impl<Request, Response> Clone for Call<Request, Response> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Request, Response> Copy for Call<Request, Response> {}

impl CallError {
    /// Returns the code with which the answering node resets the stream.
    pub fn code(self) -> u32 {
        match self {
            Self::Lost | Self::TooLong => 0,
            Self::Unknown => 1,
            Self::Busy => 2,
        }
    }

    pub fn from_code(code: u64) -> Self {
        [Self::Unknown, Self::Busy].into_iter().find(|error| u64::from(error.code()) == code).unwrap_or(Self::Lost)
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Unknown => "the peer does not know the call",
            Self::Busy => "the peer is overloaded or not connected",
            Self::TooLong => "the request is too long for a peer",
            Self::Lost => "the answer of the peer was lost",
        })
    }
}

impl std::error::Error for CallError {}
