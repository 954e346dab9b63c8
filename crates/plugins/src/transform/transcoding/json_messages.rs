//! Converts the messages of a gRPC response to JSON, each as soon as it is complete.

use std::mem;

use http::HeaderMap;
use prost_reflect::{DynamicMessage, FieldDescriptor, MethodDescriptor};
use tidegate_base::memory::step::StepMemory;
use tidegate_core::log_throttled;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::exchange::body_members::{DocumentEditor, EditorsApplied, MemberEdits};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;

use crate::transform::transcoding::frames::{COMPRESSED, Frame, MESSAGE_BYTES_MAX, PLAIN};
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_writer::write_message;
use crate::transform::transcoding::message_memory::translation_bytes;

/// How the messages of a response are written.
pub(crate) struct JsonOutput {
    pub(crate) method: MethodDescriptor,
    /// The field that is written in place of the whole message.
    pub(crate) field: Option<FieldDescriptor>,
    /// The dialect that the client has asked for.
    pub(crate) dialect: JsonDialect,
    /// Whether each JSON document is the payload of a frame.
    pub(crate) is_framed: bool,
}

/// The converter for the body of one response.
pub(crate) struct JsonMessages {
    pub(super) output: JsonOutput,
    /// The edits of other plugins, which apply to each message.
    editors: Vec<DocumentEditor>,
    /// The compression of messages that have the flag; `None` if it is unknown.
    coding: Option<ContentCoding>,
    /// The start of an incomplete frame.
    pending: Vec<u8>,
}

impl JsonMessages {
    /// `headers`: those of the response. Takes over the edits of other plugins. They name the members of Kong's
    /// dialect, so a client cannot choose the other one if there are any.
    pub(crate) fn new(mut output: JsonOutput, exchange: &mut Exchange<'_>, headers: &HeaderMap) -> Self {
        let mut editors = Vec::new();
        if let Some(edits) = exchange.extensions.find::<MemberEdits>().filter(|edits| edits.changes_response()) {
            output.dialect = JsonDialect::Kong;
            editors = edits.editors.clone();
            exchange.extensions.insert(EditorsApplied);
        }
        let coding = ContentCoding::of(headers.get_all("grpc-encoding").iter());
        Self { output, editors, coding, pending: Vec::new() }
    }

    /// Appends the JSON of the messages that a chunk completes to `out`.
    pub(crate) fn convert(&mut self, chunk: &[u8], out: &mut Vec<u8>) -> Result<(), &'static str> {
        let mut pending = mem::take(&mut self.pending);
        pending.extend_from_slice(chunk);
        let mut rest = &pending[..];
        while let Some(frame) = Frame::take(&mut rest)? {
            self.write(&self.json_of(&frame)?, out);
        }
        self.pending = if rest.len() == pending.len() { pending } else { rest.to_vec() };
        Ok(())
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.pending.capacity()
    }

    /// Appends one document to `out`.
    pub(super) fn write(&self, json: &[u8], out: &mut Vec<u8>) {
        if self.output.is_framed {
            return Frame { flags: PLAIN, payload: json }.write(out);
        }
        out.extend_from_slice(json);
        if self.output.dialect == JsonDialect::Standard {
            out.push(b'\n');
        }
    }

    fn json_of(&self, frame: &Frame<'_>) -> Result<Vec<u8>, &'static str> {
        let decompressed = match frame.flags {
            PLAIN => None,
            COMPRESSED => (self.coding.and_then(|coding| coding.decode(frame.payload, MESSAGE_BYTES_MAX).ok()))
                .ok_or("a compressed gRPC message is not valid gzip or deflate, or is longer than 4 MiB")?,
            _ => return Err("a frame of the gRPC service has unknown flags"),
        };
        let JsonOutput { method, field, dialect, .. } = &self.output;
        let encoded = decompressed.as_deref().unwrap_or(frame.payload);
        let descriptor = method.output();
        let _memory = StepMemory::reserve(translation_bytes(&descriptor, encoded)).map_err(|shortage| {
            let method = method.full_name();
            log_throttled!(warn, by: method, method, "cannot write a gRPC message as JSON: {shortage}");
            "a message of the gRPC service has too many values for the free memory of the gateway"
        })?;

        let message = DynamicMessage::decode(descriptor, encoded)
            .map_err(|_| "a message of the gRPC service does not match config.proto")?;
        let json = write_message(&message, field.as_ref(), *dialect).map_err(|error| {
            let advice = "config.proto must import the type of each Any";
            tracing::warn!(method = method.full_name(), %error, "cannot write a gRPC message as JSON; {advice}");
            "a message of the gRPC service has no JSON form, or one longer than 32 MiB"
        })?;
        Ok(self.editors.iter().fold(json, |json, editor| editor(&json).unwrap_or(json)))
    }
}
