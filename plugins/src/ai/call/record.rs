//! What a call has used. The record settles the budgets once, however the call ends, and writes the log's member `ai`.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::{Value, json};
use tidegate_core::entity::Doc;
use tidegate_core::plugin::exchange::model_calls::OpenModelCall;
use tidegate_core::traffic::models::{ModelCall, TokenCounts};
use uuid::Uuid;

use crate::ai::budget::admission::BudgetHold;
use crate::ai::chat::event::AnswerEvent;
use crate::ai::chat::present;
use crate::ai::chat::usage::{ReportedUsage, quarter_tokens};
use crate::ai::client::openai;
use crate::ai::client::prompt::PromptSize;
use crate::ai::model::calibration::PromptCalibration;
use crate::ai::model::endpoint::Model;
use crate::ai::model::options::Provider;
use crate::ai::model::target::Logging;

/// Maximum length in bytes of a request and of an answer in a log.
const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Tokens that are assumed to be under way when a stream breaks off.
const UNDER_WAY: u64 = 4;
/// Tokens per second that a model is assumed to generate while nothing of its answer arrives.
const TOKENS_PER_S: f64 = 100.0;

/// The plugin that makes a call.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    pub id: Uuid,
    /// The member of the log document, such as `ai.proxy`.
    pub log_name: &'static str,
}

/// What is known when a call begins.
pub(super) struct CallFacts {
    pub caller: Caller,
    pub logging: Logging,
    pub model: Arc<Model>,
    pub name: Arc<str>,
    pub is_stream: bool,
    pub prompt: PromptSize,
    pub calibration: Arc<PromptCalibration>,
    /// The most tokens of all answers.
    pub output_max: u64,
    /// The request, if it is logged.
    pub payload: Option<Bytes>,
}

pub(super) struct CallRecord {
    pub facts: CallFacts,
    began: Instant,
    state: RefCell<CallState>,
}

#[derive(Default)]
struct CallState {
    hold: Option<BudgetHold>,
    usage: ReportedUsage,
    /// Whether the model has stopped, and whether counts have followed.
    has_finished: bool,
    is_usage_final: bool,
    /// Number of pieces of the answer, and the estimate of their size in quarters of a token.
    pieces: u64,
    quarters: u64,
    first_piece: Option<Duration>,
    response_model: Option<String>,
    payload: Vec<u8>,
    /// Set when the call has ended.
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy)]
struct Outcome {
    /// `None`: the provider has not served the request.
    tokens: Option<TokenCounts>,
    is_estimate: bool,
    latency: Duration,
}

/// How a call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallEnd {
    Complete,
    /// The client has left, or the provider has stopped responding.
    BrokenOff,
    /// The request was not sent, or was answered with an error.
    NotServed,
}

impl CallRecord {
    pub(super) fn new(facts: CallFacts, hold: Option<BudgetHold>) -> Self {
        Self { facts, began: Instant::now(), state: RefCell::new(CallState { hold, ..CallState::default() }) }
    }

    /// Counts an event of the answer. Returns the counts that the provider has reported so far.
    pub(super) fn observe(&self, event: &AnswerEvent<'_>) -> TokenCounts {
        let state = &mut *self.state.borrow_mut();
        let piece: &str = match event {
            AnswerEvent::Text(text) | AnswerEvent::Reasoning(text) | AnswerEvent::Call { name: text, .. } => text,
            AnswerEvent::Arguments { text, .. } => text,
            _ => "",
        };
        if !piece.is_empty() {
            (state.pieces, state.quarters) = (state.pieces + 1, state.quarters + quarter_tokens(piece.as_bytes()));
            state.first_piece.get_or_insert_with(|| self.began.elapsed());
        }
        match event {
            AnswerEvent::Start { model, .. } if self.facts.logging.log_statistics && state.response_model.is_none() => {
                state.response_model = model.as_str().filter(|name| !name.is_empty()).map(str::to_owned);
            }
            AnswerEvent::Text(text) if self.facts.is_stream => self.keep(state, text.as_bytes()),
            AnswerEvent::Finish(_) => state.has_finished = true,
            AnswerEvent::Usage(usage) => {
                state.usage.update(usage);
                state.is_usage_final = state.has_finished;
            }
            _ => {}
        }
        state.usage.with(state.usage.prompt().unwrap_or(0), state.usage.completion().unwrap_or(0))
    }

    /// Keeps a part of a whole response for the log.
    pub(super) fn keep_payload(&self, part: &[u8]) {
        self.keep(&mut self.state.borrow_mut(), part);
    }

    fn keep(&self, state: &mut CallState, part: &[u8]) {
        if self.facts.logging.log_payloads {
            state.payload.extend_from_slice(&part[..part.len().min(PAYLOAD_BYTES_MAX - state.payload.len())]);
        }
    }

    pub(super) fn has_finished(&self) -> bool {
        self.state.borrow().has_finished
    }

    pub(super) fn has_content(&self) -> bool {
        self.state.borrow().pieces > 0
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.state.borrow().payload.capacity() + self.facts.payload.as_ref().map_or(0, Bytes::len)
    }

    /// Ends the call and settles its budgets, unless that was done. Returns its tokens.
    pub(super) fn end(&self, end: CallEnd) -> TokenCounts {
        let state = &mut *self.state.borrow_mut();
        let outcome = state.outcome.unwrap_or_else(|| self.outcome(state, end));
        if let (None, Some(reported)) = (state.outcome.replace(outcome), state.usage.prompt()) {
            self.facts.calibration.record(self.facts.prompt, reported);
        }
        if let Some((hold, tokens)) = state.hold.take().zip(outcome.tokens) {
            hold.settle(tokens, end == CallEnd::Complete);
        }
        outcome.tokens.unwrap_or_default()
    }

    fn outcome(&self, state: &CallState, end: CallEnd) -> Outcome {
        let (usage, latency) = (&state.usage, self.began.elapsed());
        let is_final = end == CallEnd::Complete || state.is_usage_final;
        let unseen = match state.pieces {
            _ if end == CallEnd::Complete || state.has_finished => 0,
            0 => UNDER_WAY + (latency.as_secs_f64() * TOKENS_PER_S) as u64,
            _ => UNDER_WAY,
        };
        // Each piece has at least one token.
        let estimate = (state.quarters.div_ceil(4).max(state.pieces) + unseen).min(self.facts.output_max);
        let reported = usage.completion().or((self.facts.output_max == 0).then_some(0));
        let completion = reported.filter(|_| is_final).unwrap_or(estimate.max(reported.unwrap_or(0)));
        let prompt = usage.prompt().unwrap_or_else(|| self.facts.calibration.tokens(self.facts.prompt));
        let tokens = usage.with(prompt, completion);
        let is_estimate = !is_final || reported.is_none() || usage.prompt().is_none();
        let is_served = end != CallEnd::NotServed;
        Outcome { tokens: is_served.then_some(tokens), is_estimate: is_estimate && is_served, latency }
    }

    fn log_member(&self, state: &CallState, outcome: Outcome) -> Value {
        let CallFacts { caller, logging, model, name, is_stream, payload, .. } = &self.facts;
        let (tokens, latency_ms) = (outcome.tokens.unwrap_or_default(), outcome.latency.as_millis() as u64);
        let azure = |option: &Option<String>| option.clone().filter(|_| model.provider == Provider::Azure);
        let meta = json!({
            "plugin_id": caller.id,
            "provider_name": model.provider.name(),
            "request_model": &**name,
            "response_model": state.response_model.as_deref().unwrap_or(name),
            "request_mode": if *is_stream { "stream" } else { "oneshot" },
            "llm_latency": latency_ms,
            "azure_instance_id": azure(&model.options.azure_instance),
            "azure_deployment_id": azure(&model.options.azure_deployment_id),
            "azure_api_version": azure(&model.options.azure_api_version),
        });
        let (mut usage, cost) = (openai::usage(tokens), model.options.prices.millionths(tokens) / 1e6);
        usage["cost"] = if cost > 0.0 { json!(cost) } else { json!(0) };
        usage["time_per_token"] = json!(latency_ms as f64 / tokens.completion.max(1) as f64);
        usage["time_to_first_token"] = json!(state.first_piece.map_or(latency_ms, |it| it.as_millis() as u64));
        usage["estimated"] = outcome.is_estimate.into();
        let request = payload.as_ref().map(|text| String::from_utf8_lossy(&text[..text.len().min(PAYLOAD_BYTES_MAX)]));
        present(json!({
            "meta": logging.log_statistics.then(|| present(meta)),
            "usage": logging.log_statistics.then_some(usage),
            "payload": logging.log_payloads.then(|| json!({"request": request, "response": String::from_utf8_lossy(&state.payload)})),
        }))
    }
}

impl OpenModelCall for CallRecord {
    fn finish(&self, log_members: Option<&mut Doc>) -> Option<ModelCall> {
        self.end(CallEnd::BrokenOff);
        let (state, CallFacts { caller, logging, model, name, .. }) = (self.state.borrow(), &self.facts);
        let outcome = state.outcome?;
        if let Some(members) = log_members.filter(|_| logging.log_statistics || logging.log_payloads) {
            members.insert(caller.log_name.to_owned(), self.log_member(&state, outcome));
        }
        outcome.tokens.map(|tokens| ModelCall {
            provider: model.provider.name(),
            model: Arc::clone(name),
            tokens,
            cost: model.options.prices.millionths(tokens) / 1e6,
            latency_ms: outcome.latency.as_millis() as u64,
            has_statistics: logging.log_statistics,
        })
    }
}
