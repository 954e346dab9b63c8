//! What a call has used. The record settles the budgets once, however the call ends, and writes the log's member `ai`.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tidegate_core::plugin::exchange::model_calls::{InvoicedCall, OpenModelCall};
use tidegate_core::traffic::models::{ModelCall, TokenCounts, quarter_tokens};
use tidegate_entity::Doc;
use tokio::time::Instant;
use uuid::Uuid;

use crate::budget::admission::BudgetHold;
use crate::chat::event::AnswerEvent;
use crate::chat::present;
use crate::chat::usage::{ReportedUsage, combine};
use crate::client::openai;
use crate::client::prompt::PromptSize;
use crate::model::endpoint::Model;
use crate::model::options::{Prices, Provider};
use crate::model::target::{Logging, ModelTarget};
use crate::model::visibility::Visibility;

/// Maximum length in bytes of a request and of an answer in a log.
pub(super) const PAYLOAD_BYTES_MAX: usize = 1 << 20;
/// Tokens that are assumed to be under way when a stream breaks off.
const UNDER_WAY: u64 = 4;
/// Tokens per second that a model is assumed to generate while nothing of its answer arrives.
const TOKENS_PER_S: u64 = 100;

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
    pub target: Arc<ModelTarget>,
    pub prices: Prices,
    /// Whether the request asks for work that a stream does not show. Set only under a budget.
    pub has_unseen_work: bool,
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
    /// Whether an event of the answer has arrived.
    has_begun: bool,
    /// Whether the model has stopped, and whether counts have followed.
    has_finished: bool,
    is_usage_final: bool,
    /// Whether reasoning has begun, of which a stream may show only a summary.
    has_reasoned: bool,
    /// Number of pieces of the answer, and the estimate of their size in quarters of a token.
    pieces: u64,
    quarters: u64,
    first_piece: Option<Duration>,
    last_piece: Duration,
    /// The sum of the waits for pieces, each rounded down to seconds.
    silence_s: u64,
    response_model: Option<String>,
    payload: Vec<u8>,
    /// Set when the call has ended.
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy)]
struct Outcome {
    /// `None`: the provider has not served the request.
    tokens: Option<TokenCounts>,
    millionths: f64,
    is_estimate: bool,
    invoiced: InvoicedCall,
    latency: Duration,
}

/// How a call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallEnd {
    Complete,
    /// The provider has failed, or has stopped responding.
    BrokenOff,
    /// The exchange has ended first, usually because the client has left.
    Abandoned,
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
        state.has_begun = true;
        let piece: &str = match event {
            AnswerEvent::Text(text) | AnswerEvent::Reasoning { text, .. } | AnswerEvent::Call { name: text, .. } => {
                text
            }
            AnswerEvent::Refusal(text) => text,
            AnswerEvent::Arguments { text, .. } => text,
            _ => "",
        };
        if !piece.is_empty() {
            (state.pieces, state.quarters) = (state.pieces + 1, state.quarters + quarter_tokens(piece.as_bytes()));
            let now = self.began.elapsed();
            state.first_piece.get_or_insert(now);
            state.silence_s += now.saturating_sub(std::mem::replace(&mut state.last_piece, now)).as_secs();
        }
        match event {
            AnswerEvent::Start { model, .. } if self.facts.logging.log_statistics && state.response_model.is_none() => {
                state.response_model = model.as_str().filter(|name| !name.is_empty()).map(str::to_owned);
            }
            AnswerEvent::Text(text) | AnswerEvent::Refusal(text) if self.facts.is_stream => {
                self.keep(state, text.as_bytes())
            }
            AnswerEvent::Reasoning { .. } | AnswerEvent::Signature(_) | AnswerEvent::Redacted(_) => {
                state.has_reasoned = true
            }
            AnswerEvent::Finish(_) | AnswerEvent::Failure(_) => state.has_finished = true,
            AnswerEvent::Usage(usage) => {
                state.usage.update(usage);
                state.is_usage_final = state.has_finished;
            }
            _ => {}
        }
        state.usage.counts()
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

    pub(super) fn is_budgeted(&self) -> bool {
        self.state.borrow().hold.is_some()
    }

    pub(super) fn has_finished(&self) -> bool {
        self.state.borrow().has_finished
    }

    pub(super) fn has_content(&self) -> bool {
        self.state.borrow().pieces > 0
    }

    pub(super) fn has_begun(&self) -> bool {
        self.state.borrow().has_begun
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.state.borrow().payload.capacity() + self.facts.payload.as_ref().map_or(0, Bytes::len)
    }

    /// Ends the call and settles its budgets, unless that was done. Returns its tokens.
    pub(super) fn end(&self, end: CallEnd) -> TokenCounts {
        let state = &mut *self.state.borrow_mut();
        let outcome = state.outcome.unwrap_or_else(|| self.outcome(state, end));
        let CallFacts { target, name, prompt, is_stream, has_unseen_work, .. } = &self.facts;
        if let (None, Some(reported)) = (state.outcome.replace(outcome), state.usage.prompt()) {
            target.calibration.record(*prompt, reported);
        }
        let is_measured = end == CallEnd::Complete && !outcome.is_estimate;
        if let Some((hold, tokens)) = state.hold.take().zip(outcome.tokens) {
            if is_measured && *is_stream && !has_unseen_work {
                target.visibility.record(name, tokens, state.seen());
            }
            hold.settle(tokens, outcome.millionths, is_measured);
        }
        outcome.tokens.unwrap_or_default()
    }

    fn outcome(&self, state: &CallState, end: CallEnd) -> Outcome {
        let CallFacts { target, output_max, .. } = &self.facts;
        let usage = &state.usage;
        let latency = self.began.elapsed();
        if end == CallEnd::NotServed {
            let invoiced = InvoicedCall::default();
            return Outcome { tokens: None, millionths: 0.0, is_estimate: false, invoiced, latency };
        }

        let reported = usage.completion().or((*output_max == 0).then_some(0));
        let measured = reported.filter(|_| end == CallEnd::Complete || state.is_usage_final);
        let is_estimate = measured.is_none() || usage.prompt().is_none();
        let at_least = |least: TokenCounts| {
            let completion = measured.unwrap_or_else(|| {
                let unseen = if end == CallEnd::Complete { 0 } else { state.unseen(latency) };
                (state.seen() + unseen).max(least.completion).min(*output_max).max(reported.unwrap_or(0))
            });
            let estimate = || target.calibration.tokens(self.facts.prompt).max(least.prompt);
            self.priced(usage, usage.prompt().unwrap_or_else(estimate), completion)
        };

        let likely @ (tokens, millionths) = at_least(TokenCounts::default());
        let (known_tokens, known_millionths) =
            if is_estimate { self.priced(usage, usage.prompt().unwrap_or(0), reported.unwrap_or(0)) } else { likely };
        let invoiced = InvoicedCall {
            tokens,
            cost: millionths / 1e6,
            estimated_tokens: tokens.total().saturating_sub(known_tokens.total()),
            estimated_cost: (millionths - known_millionths).max(0.0) / 1e6,
        };

        let hold = state.hold.as_ref().filter(|_| measured.is_none() && self.is_unmeasurable(state, end));
        let (tokens, millionths) = hold.map_or(likely, |hold| at_least(hold.unmeasured));
        Outcome { tokens: Some(tokens), millionths, is_estimate, invoiced, latency }
    }

    /// Returns all tokens of a call with these counts, and their cost in millionths.
    fn priced(&self, usage: &ReportedUsage, prompt: u64, completion: u64) -> (TokenCounts, f64) {
        let CallFacts { target, prices, .. } = &self.facts;
        let mut tokens = TokenCounts::default();
        let mut millionths = prices.hour_surcharge(usage.written_for_an_hour());
        for (model, part) in usage.billed(usage.with(prompt, completion)) {
            let listed = model.filter(|model| **model != *self.facts.name).and_then(|model| target.prices_of(model));
            millionths += listed.unwrap_or(*prices).millionths(part);
            tokens = combine(tokens, part, u64::saturating_add);
        }
        (tokens, millionths)
    }

    /// Whether the bill of a call without a final usage can be far above what has arrived. Leaving before the usage, or
    /// having it left out, must not be cheaper than waiting for it.
    fn is_unmeasurable(&self, state: &CallState, end: CallEnd) -> bool {
        let CallFacts { target, name, is_stream, has_unseen_work, .. } = &self.facts;
        let visibility = if *has_unseen_work { Visibility::Hidden } else { target.visibility.of(name) };
        match end {
            // A provider may complete a whole answer although the connection is closed.
            CallEnd::Abandoned => !is_stream || state.has_reasoned || visibility != Visibility::Shown,
            CallEnd::Complete => state.pieces == 0 || visibility == Visibility::Hidden,
            CallEnd::BrokenOff | CallEnd::NotServed => false,
        }
    }

    fn log_member(&self, state: &CallState, outcome: Outcome) -> Value {
        let CallFacts { caller, logging, model, name, is_stream, payload, .. } = &self.facts;
        let tokens = outcome.tokens.unwrap_or_default();
        let latency_ms = outcome.latency.as_millis() as u64;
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
        let mut usage = openai::usage(tokens);
        let cost = outcome.millionths / 1e6;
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

impl CallState {
    /// Estimates the tokens of the pieces that have arrived. Each piece has at least one.
    fn seen(&self) -> u64 {
        self.quarters.div_ceil(4).max(self.pieces)
    }

    /// Estimates the tokens that the model has generated without sending them, `latency` after the start of the call.
    fn unseen(&self, latency: Duration) -> u64 {
        let silence_ms = match self.pieces {
            0 => latency.as_millis() as u64,
            _ => 1_000 * (self.silence_s + latency.saturating_sub(self.last_piece).as_secs()),
        };
        silence_ms * TOKENS_PER_S / 1_000 + if self.has_finished { 0 } else { UNDER_WAY }
    }
}

impl OpenModelCall for CallRecord {
    fn invoiced(&self, _: &ModelCall) -> InvoicedCall {
        self.state.borrow().outcome.map(|outcome| outcome.invoiced).unwrap_or_default()
    }

    fn finish(&self, log_members: Option<&mut Doc>) -> Option<ModelCall> {
        self.end(CallEnd::Abandoned);
        let (state, CallFacts { caller, logging, model, name, .. }) = (self.state.borrow(), &self.facts);
        let outcome = state.outcome?;
        if let Some(members) = log_members.filter(|_| logging.log_statistics || logging.log_payloads) {
            members.insert(caller.log_name.to_owned(), self.log_member(&state, outcome));
        }
        outcome.tokens.map(|tokens| ModelCall {
            provider: model.provider.name(),
            model: Arc::clone(name),
            tokens,
            cost: outcome.millionths / 1e6,
            latency_ms: outcome.latency.as_millis() as u64,
            has_statistics: logging.log_statistics,
        })
    }
}
