//! The filters through which plugins read and change the body of a response.

use http::HeaderMap;

/// Transforms the body of one response, chunk by chunk.
pub trait BodyFilter {
    /// Transforms the next chunk and appends the result to `out`. `is_last` marks the final chunk, which may be empty.
    /// A filter that buffers chunks has to limit its buffer itself.
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>);

    /// Receives the trailers before the final chunk; `None` if the response has none. Later filters and the client get
    /// what the filter leaves in `trailers`.
    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        let _ = trailers;
    }

    /// Is called if the service's body breaks off. A filter whose format has a message for errors appends one to `out`
    /// and returns true; the response then ends in order after it. No filter gets a final chunk.
    fn report_break(&mut self, out: &mut Vec<u8>) -> bool {
        let _ = out;
        false
    }

    /// Returns the place of the filter among those of the response.
    fn stage(&self) -> FilterStage {
        FilterStage::Edit
    }

    /// Whether the output is always as long as the input, so that the response keeps its `Content-Length`.
    fn keeps_length(&self) -> bool {
        false
    }

    /// Returns the reason if the filter withholds the rest of the body. The response must then be aborted, so that the
    /// client and later filters do not take it for complete.
    fn failure(&self) -> Option<&'static str> {
        None
    }

    /// Returns the size in bytes of the filter's buffer, which counts as memory of the client connection.
    fn buffered_bytes(&self) -> usize {
        0
    }

    /// Returns the length in bytes to which the filter will decompress its buffer for its output, or 0. Asked between the
    /// last data and the final chunk, so that the response can wait for that memory.
    fn inflated_bytes(&self) -> usize {
        0
    }
}

/// The groups of body filters, in the order in which they run. Within a group, the priority of the plugins decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum FilterStage {
    /// Reads the body as the service sent it.
    Copy,
    /// Converts the body to the format that other plugins can edit.
    Translation,
    Edit,
}
