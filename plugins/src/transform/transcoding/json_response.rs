//! Converts the messages of a gRPC response to JSON, each as soon as it is complete.

use std::mem;

use http::HeaderMap;
use prost_reflect::{DynamicMessage, FieldDescriptor, MessageDescriptor};
use tidegate_core::plugin::exchange::body_members::{DocumentEditor, EditorsApplied, MemberEdits};
use tidegate_core::plugin::{BodyFilter, Exchange, FilterStage};

use crate::decode::content_coding::ContentCoding;
use crate::transform::transcoding::frames::{COMPRESSED, Frame, MESSAGE_BYTES_MAX, PLAIN};
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_writer::write_message;
use crate::transform::transcoding::status;

/// How the messages of a response are written.
pub(crate) struct JsonOutput {
    pub(crate) message: MessageDescriptor,
    /// The field that is written in place of the whole message.
    pub(crate) field: Option<FieldDescriptor>,
    pub(crate) dialect: JsonDialect,
    /// Whether each JSON document is the payload of a frame.
    pub(crate) is_framed: bool,
    /// The edits of other plugins, which apply to each message.
    pub(crate) editors: Vec<DocumentEditor>,
}

impl JsonOutput {
    /// Takes over the edits of other plugins. They name the members of Kong's dialect, so a client cannot choose the
    /// other one if there are any.
    pub(crate) fn adopt_edits(&mut self, exchange: &mut Exchange<'_>) {
        if let Some(edits) = exchange.extensions.find::<MemberEdits>().filter(|edits| edits.changes_response()) {
            (self.dialect, self.editors) = (JsonDialect::Kong, edits.editors.clone());
            exchange.extensions.insert(EditorsApplied);
        }
    }
}

/// The filter for the body of one response.
pub(crate) struct JsonResponse {
    output: JsonOutput,
    /// The compression of messages that have the flag; `None` if it is unknown.
    coding: Option<ContentCoding>,
    /// Whether the body begins as a frame does; `None` before its first byte. Other bodies pass unchanged, as in Kong.
    is_grpc: Option<bool>,
    /// The start of an incomplete frame.
    pending: Vec<u8>,
    /// The report of an error in the trailers, which arrive too late for the HTTP status.
    error: Option<String>,
    failure: Option<&'static str>,
}

impl JsonResponse {
    /// `headers`: those of the response.
    pub(crate) fn new(output: JsonOutput, headers: &HeaderMap) -> Self {
        let coding = ContentCoding::of(headers.get_all("grpc-encoding").iter());
        Self { output, coding, is_grpc: None, pending: Vec::new(), error: None, failure: None }
    }

    fn convert(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let mut pending = mem::take(&mut self.pending);
        pending.extend_from_slice(chunk);
        let mut rest = &pending[..];
        while let Some(frame) = Frame::take(&mut rest)? {
            self.write(&self.json_of(&frame)?, out);
        }
        match self.error.take().filter(|_| is_last) {
            Some(error) => self.write(error.as_bytes(), out),
            None if is_last && !rest.is_empty() => {
                return Err("the response of the gRPC service ends within a message");
            }
            None => {}
        }
        self.pending = if rest.len() == pending.len() { pending } else { rest.to_vec() };
        Ok(())
    }

    fn json_of(&self, frame: &Frame<'_>) -> Result<Vec<u8>, &'static str> {
        let decompressed = match frame.flags {
            PLAIN => None,
            COMPRESSED => (self.coding.and_then(|coding| coding.decode(frame.payload, MESSAGE_BYTES_MAX).ok()))
                .ok_or("a compressed gRPC message is not valid gzip or deflate, or is longer than 4 MiB")?,
            _ => return Err("a frame of the gRPC service has unknown flags"),
        };
        let JsonOutput { message, field, dialect, .. } = &self.output;
        let message = DynamicMessage::decode(message.clone(), decompressed.as_deref().unwrap_or(frame.payload))
            .map_err(|_| "a message of the gRPC service does not match config.proto")?;
        let json = write_message(&message, field.as_ref(), *dialect)
            .map_err(|_| "a message of the gRPC service has no JSON form, or one longer than 32 MiB")?;
        Ok(self.output.editors.iter().fold(json, |json, editor| editor(&json).unwrap_or(json)))
    }

    fn write(&self, json: &[u8], out: &mut Vec<u8>) {
        if self.output.is_framed {
            return Frame { flags: PLAIN, payload: json }.write(out);
        }
        out.extend_from_slice(json);
        if self.output.dialect == JsonDialect::Standard {
            out.push(b'\n');
        }
    }
}

impl BodyFilter for JsonResponse {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        self.is_grpc = self.is_grpc.or(chunk.first().map(|flags| matches!(*flags, PLAIN | COMPRESSED)));
        if self.is_grpc == Some(false) {
            out.extend_from_slice(chunk);
        } else if self.failure.is_none() {
            self.failure = self.convert(chunk, is_last, out).err();
        }
    }

    fn trailers(&mut self, trailers: &mut Option<HeaderMap>) {
        self.error = trailers.as_ref().and_then(status::error_object);
    }

    fn stage(&self) -> FilterStage {
        FilterStage::Translation
    }

    fn failure(&self) -> Option<&'static str> {
        self.failure
    }

    fn buffered_bytes(&self) -> usize {
        self.pending.capacity()
    }
}
