//! Reads the response of a provider as it arrives: counts it, translates it, and keeps secrets out of its errors.

use std::rc::Rc;

use http::StatusCode;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use tidegate_base::memory::step::StepMemory;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::BodyFilter;
use tidegate_plugin_kit::decode::content_coding::{ContentCoding, DecodingError, remove_coding};
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;

use crate::call::record::{CallEnd, CallRecord};
use crate::chat::event::{AnswerEvent, Finish, ModelError};
use crate::chat::usage::ReportedUsage;
use crate::client::answer::Translation;
use crate::client::error::{ClientFormat, JSON};
use crate::frames::{FrameReader, StreamFrame, write_event};
use crate::model::auth::Secrets;
use crate::provider::{Dialect, read_undecodable};

/// Maximum length in bytes of a whole answer that is translated.
pub(super) const ANSWER_BYTES_MAX: usize = 16 << 20;
/// Memory for translating a whole answer or one event, in multiples of its length. The parser, the tree, the kept arguments
/// of a call, each nested `json!` and the output copy the text.
const TRANSLATION_COPIES: usize = 7;
/// Maximum number of bytes that are kept of an error, and of the end of an answer that passes unchanged.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// Number of bytes that are also kept of the start of that answer, where some servers put the usage.
const START_BYTES: usize = 4 << 10;
/// Maximum number of members with the name of the usage that are compared in that answer.
const USAGES_MAX: usize = 16;

const TOO_LONG: &str = "the decompressed answer exceeds 16 MiB or the free memory of the node";

/// How the response to a call is read.
pub(super) struct AnswerPlan {
    pub record: Rc<CallRecord>,
    pub dialect: Dialect,
    pub format: ClientFormat,
    /// With the name of the provider's format, for errors. `None`: the answer passes unchanged.
    pub translation: Option<(Translation, String)>,
    /// Whether the client has not asked for the chunk with the usage, and may fail on its empty `choices`.
    pub hides_usage: bool,
    pub secrets: Secrets,
    /// The members of the request that the provider does not get.
    pub dropped: Option<HeaderValue>,
}

pub(super) struct AnswerFilter {
    plan: AnswerPlan,
    reading: Reading,
    /// The status of the provider.
    status: StatusCode,
    /// Why the answer could not be translated, unless a stream has said so itself.
    pub error: Option<String>,
    has_ended: bool,
    failure: Option<&'static str>,
}

enum Reading {
    /// A stream, frame by frame.
    Frames(FrameReader),
    /// A body that is read at its end, with its coding. Of one that passes unchanged, the middle may be missing.
    Whole(Vec<u8>, Option<ContentCoding>),
    /// A body that would have to be read, but has an unknown coding. This message replaces it.
    Unreadable(String),
}

/// The members of a whole answer that say what it has used.
#[derive(Deserialize)]
struct AnswerSummary {
    #[serde(alias = "usageMetadata")]
    usage: ReportedUsage,
    #[serde(default, alias = "modelVersion")]
    model: Value,
}

impl AnswerFilter {
    /// Returns the filter for a response with the provider's `status`, and makes the head fit its output.
    pub(super) fn new(plan: AnswerPlan, status: StatusCode, head: &mut ResponseHead) -> Self {
        let coding = ContentCoding::of(head.headers.get_all(CONTENT_ENCODING).iter());
        let is_readable = status.is_success() && coding == Some(ContentCoding::Identity);
        let is_stream = plan.record.facts.is_stream;
        let events = head.headers.get(CONTENT_TYPE).and_then(|value| FrameReader::for_events(value.as_bytes()));
        let reading = match events.or_else(|| is_stream.then(FrameReader::for_documents)).filter(|_| is_readable) {
            Some(frames) => Reading::Frames(frames),
            None if coding.is_none() && (plan.translation.is_some() || !status.is_success()) => {
                let name = head.headers.get(CONTENT_ENCODING).map(|name| String::from_utf8_lossy(name.as_bytes()));
                let message = format!(
                    "the provider responded with status {} in the coding '{}', although it was asked for none: turn its \
                     compression off",
                    status.as_u16(),
                    name.unwrap_or_default(),
                );
                head.status = if status.is_success() { StatusCode::BAD_GATEWAY } else { head.status };
                Reading::Unreadable(message)
            }
            None => Reading::Whole(Vec::new(), coding),
        };
        let filter = Self { plan, reading, status, error: None, has_ended: false, failure: None };
        filter.fit_headers(&mut head.headers);
        filter
    }

    /// Makes the headers of the provider fit the output, and removes those that contain a secret.
    pub(super) fn fit_headers(&self, headers: &mut HeaderMap) {
        let leaking = headers.iter().filter(|(_, value)| self.plan.secrets.are_in(value.as_bytes()));
        for name in leaking.map(|(name, _)| name.clone()).collect::<Vec<HeaderName>>() {
            headers.remove(name);
        }
        let is_translated = self.plan.translation.is_some();
        let is_unreadable = matches!(self.reading, Reading::Unreadable(_));
        if is_translated || is_unreadable {
            let has_events = self.plan.record.facts.is_stream && self.status.is_success() && !is_unreadable;
            headers.insert(CONTENT_TYPE, if has_events { HeaderValue::from_static("text/event-stream") } else { JSON });
        }
        if is_translated || !self.status.is_success() {
            remove_coding(headers);
        }
    }

    /// Returns the number of bytes that are read of a whole body.
    fn bytes_max(&self) -> usize {
        if self.status.is_success() { ANSWER_BYTES_MAX } else { KEPT_BYTES_MAX }
    }

    /// Handles a frame. `passes`: whether its bytes go to the client unless the answer is translated.
    fn read_frame(&mut self, frame: &StreamFrame<'_>, passes: bool, out: &mut Vec<u8>) {
        // A whole answer has its reservation already.
        let _memory = if passes { self.reserve_translation(&frame.data, out) } else { None };
        if self.has_ended && self.plan.translation.is_some() {
            return;
        }

        let (AnswerPlan { record, dialect, translation, hides_usage, secrets, .. }, start) =
            (&mut self.plan, out.len());
        let mut end = None;
        let has_ended = self.has_ended;
        let is_usage = dialect.read(frame, &mut |event| match event {
            _ if has_ended => {}
            AnswerEvent::End => end = Some(Ok(())),
            AnswerEvent::Error(error) => {
                if !record.has_begun() {
                    record.end(CallEnd::NotServed);
                }
                end = Some(Err(error));
            }
            event => {
                let tokens = record.observe(&event);
                translation.iter_mut().for_each(|(translation, _)| translation.add(&event, tokens, out));
            }
        });
        if passes && translation.is_none() && !(is_usage && *hides_usage) {
            out.extend_from_slice(frame.raw);
            if matches!(end, Some(Err(_))) {
                secrets.mask(&mut out[start..]);
            }
        }
        let is_silent = passes && record.facts.is_stream && out.len() == start && !has_ended && end.is_none();
        if let Some((translation, _)) = translation.as_ref().filter(|_| is_silent) {
            translation.keep_alive(out);
        }
        end.into_iter().for_each(|end| self.end(end, out));
    }

    /// Ends the answer, before the client receives its end, so that its next request finds the budgets settled.
    fn end(&mut self, result: Result<(), ModelError>, out: &mut Vec<u8>) {
        let AnswerPlan { record, format, translation, secrets, .. } = &mut self.plan;
        self.has_ended = true;
        let tokens = record.end(if result.is_ok() { CallEnd::Complete } else { CallEnd::BrokenOff });
        let Some((translation, name)) = translation else { return };
        let start = out.len();
        let Err(mut error) = result.and_then(|()| translation.end(tokens, out)) else { return };
        if record.facts.is_stream {
            let event = if *format == ClientFormat::Anthropic { "error" } else { "" };
            write_event(event, format.error(StatusCode::BAD_GATEWAY, &error), out);
        } else {
            error.message = format!("transformation failed from type {name}: {}", error.message);
            let _ = serde_json::to_writer(&mut *out, &format.error(StatusCode::INTERNAL_SERVER_ERROR, &error));
            self.error = Some(String::from_utf8_lossy(&masked(secrets, error.message.into())).into_owned());
        }
        secrets.mask(&mut out[start..]);
    }

    /// Ends an answer whose body has ended without an event that says so.
    fn end_of_body(&mut self, out: &mut Vec<u8>) {
        let record = &self.plan.record;
        let is_whole = !record.facts.is_stream && (record.has_content() || self.plan.translation.is_none());
        let result = match record.has_finished() || is_whole {
            true => Ok(()),
            false if record.has_content() => Err(ModelError::new("the answer of the provider broke off")),
            false => Err(ModelError::new("the response of the provider contains no answer")),
        };
        if !self.has_ended {
            self.end(result, out);
        }
    }

    fn read_whole(&mut self, body: &[u8], out: &mut Vec<u8>) {
        let _memory = self.reserve_translation(body.trim_ascii(), out);
        if self.has_ended {
            return;
        }

        if self.plan.translation.is_none()
            && let Some(AnswerSummary { usage, model }) = summary(body)
        {
            let start = AnswerEvent::Start { id: &Value::Null, model: &model, created: &Value::Null };
            for event in [start, AnswerEvent::Finish(Finish::Stop), AnswerEvent::Usage(usage)] {
                self.plan.record.observe(&event);
            }
        } else {
            let _ = FrameReader::for_documents().read(body, true, |frame| self.read_frame(&frame, false, out));
        }
        self.end_of_body(out);
    }

    /// Reserves the memory for a document, if it is translated. A shortage ends the answer with an error.
    fn reserve_translation(&mut self, document: &[u8], out: &mut Vec<u8>) -> Option<StepMemory> {
        if self.has_ended || self.plan.translation.is_none() {
            return None;
        }
        let reserved = StepMemory::reserve(TRANSLATION_COPIES * document.len());
        if let Err(shortage) = &reserved {
            let reason = format!("cannot translate the answer: {shortage}");
            // The provider bills the answer anyway, so its usage counts.
            read_undecodable(document, &reason, &mut |event| _ = self.plan.record.observe(&event));
            self.end(Err(ModelError::new(reason)), out);
        }
        reserved.ok()
    }

    /// Writes an error of the provider, in the client's format if that is another.
    fn write_error(&self, body: Vec<u8>, out: &mut Vec<u8>) {
        let body = masked(&self.plan.secrets, body);
        if self.plan.translation.is_none() {
            return out.extend_from_slice(&body);
        }
        let error = reserve_tree(&body).ok().and_then(|_memory| ModelError::read(&serde_json::from_slice(&body).ok()?));
        let error = error
            .unwrap_or_else(|| ModelError::new(format!("the provider responded with status {}", self.status.as_u16())));
        // Again, because the provider may have escaped characters of a secret.
        out.extend(masked(&self.plan.secrets, self.plan.format.error(self.status, &error).to_string().into()));
    }
}

impl BodyFilter for AnswerFilter {
    fn filter(&mut self, chunk: &[u8], is_last: bool, out: &mut Vec<u8>) {
        let start = out.len();
        let is_passed = self.keeps_length();
        let mut reading = std::mem::replace(&mut self.reading, Reading::Whole(Vec::new(), None));
        match &mut reading {
            Reading::Frames(frames) => {
                self.failure = frames.read(chunk, is_last, |frame| self.read_frame(&frame, true, out)).err();
                if is_last {
                    self.end_of_body(out);
                }
            }
            Reading::Whole(body, coding) => {
                if is_passed {
                    out.extend_from_slice(chunk);
                    if body.len() > KEPT_BYTES_MAX {
                        body.drain(START_BYTES..body.len() - KEPT_BYTES_MAX / 2);
                    }
                }
                let bytes_max = self.bytes_max();
                body.extend_from_slice(&chunk[..chunk.len().min(bytes_max.saturating_sub(body.len()))]);
                if is_last {
                    let body = std::mem::take(body);
                    let decoded = coding.map_or(Err(DecodingError::Corrupt), |coding| coding.decode(&body, bytes_max));
                    match decoded.map(|decoded| decoded.unwrap_or(body)) {
                        body if !self.status.is_success() => self.write_error(body.unwrap_or_default(), out),
                        Err(DecodingError::TooLong) if !is_passed => self.end(Err(ModelError::new(TOO_LONG)), out),
                        body => self.read_whole(&body.unwrap_or_default(), out),
                    }
                }
            }
            Reading::Unreadable(message) if is_last => {
                self.plan.record.end(CallEnd::Complete);
                let status = if self.status.is_success() { StatusCode::BAD_GATEWAY } else { self.status };
                let error = self.plan.format.error(status, &ModelError::new(&**message));
                out.extend(masked(&self.plan.secrets, error.to_string().into()));
            }
            Reading::Unreadable(_) => {}
        }
        self.reading = reading;
        if !self.plan.record.facts.is_stream || !self.status.is_success() {
            self.plan.record.keep_payload(&out[start..]);
        }
    }

    fn report_break(&mut self, out: &mut Vec<u8>) -> bool {
        let has_events = self.plan.record.facts.is_stream && matches!(self.reading, Reading::Frames(_));
        let is_reported = has_events && self.plan.translation.is_some();
        if is_reported && !self.has_ended {
            self.plan.record.end(CallEnd::Abandoned);
            self.end(Err(ModelError::new("the answer of the provider broke off")), out);
        }
        is_reported
    }

    fn keeps_length(&self) -> bool {
        matches!(self.reading, Reading::Whole(..)) && self.plan.translation.is_none() && self.status.is_success()
    }

    fn failure(&self) -> Option<&'static str> {
        self.failure
    }

    fn inflated_bytes(&self) -> usize {
        match &self.reading {
            Reading::Whole(body, Some(coding)) if !self.keeps_length() => {
                coding.stated_bytes(body).min(self.bytes_max())
            }
            _ => 0,
        }
    }

    fn buffered_bytes(&self) -> usize {
        self.plan.record.buffered_bytes()
            + self.plan.translation.as_ref().map_or(0, |(translation, _)| translation.buffered_bytes())
            + match &self.reading {
                Reading::Frames(frames) => frames.buffered_bytes(),
                Reading::Whole(body, _) => body.capacity(),
                Reading::Unreadable(_) => 0,
            }
    }
}

fn masked(secrets: &Secrets, mut text: Vec<u8>) -> Vec<u8> {
    secrets.mask(&mut text);
    text
}

/// Reads the usage of a whole answer without decoding its text. Of a long one, such as embeddings, `body` lacks the
/// middle.
fn summary(body: &[u8]) -> Option<AnswerSummary> {
    let found = serde_json::from_slice(body).ok().or_else(|| {
        let names = [r#""usage":"#, r#""usageMetadata":"#].into_iter().filter(|_| body.len() >= KEPT_BYTES_MAX / 2);
        let starts = names.flat_map(|name| memmem::rfind_iter(body, name).take(USAGES_MAX).map(|at| at + name.len()));
        let read = |at: usize| ReportedUsage::deserialize(&mut serde_json::Deserializer::from_slice(&body[at..])).ok();
        // The greatest, because an answer may repeat members that the client has named so.
        let usage = starts.filter_map(read).max_by_key(|it| it.prompt().map(|n| n + it.completion().unwrap_or(0)))?;
        Some(AnswerSummary { usage, model: Value::Null })
    });
    found.filter(|summary| summary.usage.prompt().is_some())
}

/// Returns the seconds for which an error of Gemini asks clients to wait. Their libraries read only a header.
pub(super) fn retry_delay_s(error: &[u8]) -> Option<u64> {
    let _memory = reserve_tree(error).ok()?;
    let error: Value = serde_json::from_slice(error).ok()?;
    let delay = error.get(0).unwrap_or(&error)["error"]["details"]
        .as_array()?
        .iter()
        .find_map(|detail| detail["retryDelay"].as_str())?;
    Some(delay.strip_suffix('s')?.parse::<f64>().ok()?.ceil() as u64)
}
