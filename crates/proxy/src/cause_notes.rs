//! Notes, while an exchange or a stream runs, what operators need to see why it got its response.
//!
//! A request whose first try gets a response allocates nothing here, and neither does a refusal with a constant message.
//! The texts are made only if the request is shown or kept.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Display;
use std::net::SocketAddr;
use std::time::Instant;

use bytes::Bytes;
use tidegate_core::plugin::chain::{Instance, Selected};
use tidegate_core::plugin::{PluginResponse, Step};
use tidegate_core::traffic::cause::{INCOMPLETE, RequestCause, Responder, ShownTry, message_in};
use tidegate_entity::syntax::excerpt::shorten;

/// Maximum number of tries that are noted before the last one. Services can have thousands of retries.
const EARLIER_TRIES_MAX: usize = 9;

/// The notes of one exchange or stream. They are cells, because the record is shared during a try.
#[derive(Default)]
pub(crate) struct CauseNotes {
    /// Address and start of the last try, unless it has failed.
    current: Cell<Option<(SocketAddr, Instant)>>,
    /// When `current` reached its target, and the status that it got. A stream gets none.
    response: Cell<Option<(Instant, Option<u16>)>>,
    /// The other tries, in their order.
    tries: Cell<Vec<ShownTry>>,
    /// `None`: the client got the whole response of a service, or has left.
    answer: Cell<Option<NotedAnswer>>,
    /// Whether only the retry budget has prevented another try.
    is_over_budget: Cell<bool>,
    /// Whether a try has begun to send the request to the upstream, and has not failed. The request can then be charged.
    /// A client that leaves does not undo that.
    pub is_under_way: Cell<bool>,
    /// Whether a try has failed after it had begun to send the request.
    pub has_failed_under_way: Cell<bool>,
}

/// Who has answered, and why.
pub(crate) struct NotedAnswer {
    pub by: Responder,
    /// The position of the plugin in the chain that has run.
    pub plugin: Option<Selected>,
    pub reason: NotedReason,
}

pub(crate) enum NotedReason {
    None,
    Text(Cow<'static, str>),
    /// The body of a plugin's error, which may have a message.
    Body(Bytes),
    /// Why the body of the response is incomplete.
    Incomplete(String),
}

impl CauseNotes {
    /// Notes the start of a try. Its end may never be noted, because an HTTP/2 client that leaves drops the exchange.
    #[inline]
    pub(crate) fn begin_try(&self, address: SocketAddr, now: Instant) {
        self.current.set(Some((address, now)));
    }

    /// Notes that the current try has reached its target.
    #[inline]
    pub(crate) fn responded(&self, status: Option<u16>, now: Instant) {
        self.response.set(Some((now, status)));
    }

    /// Notes that the current try has failed.
    #[cold]
    pub(crate) fn failed(&self, reason: &str, now: Instant) {
        self.response.set(None);
        if let Some((address, began)) = self.current.take() {
            let outcome = shorten(reason).into();
            let duration_ms = span_ms(began, now);
            self.add_try(ShownTry { address, status: None, outcome, duration_ms });
        }
    }

    pub(crate) fn budget_refuses_retry(&self) {
        self.is_over_budget.set(true);
    }

    /// Returns the reason for operators why the tries have ended with this failure.
    pub(crate) fn reason_for(&self, failure: &dyn Display) -> String {
        let budget = if self.is_over_budget.get() { "; the retry budget of the service is used up" } else { "" };
        format!("{failure}{budget}")
    }

    /// Prepares for sending the request again, because its response or failure is not the one for the client.
    pub(crate) fn begin_again(&self) {
        self.current_try().into_iter().for_each(|tried| self.add_try(tried));
        self.current.set(None);
        self.response.set(None);
        self.answer.set(None);
        self.is_over_budget.set(false);
    }

    fn current_try(&self) -> Option<ShownTry> {
        let (address, began) = self.current.get()?;
        let (ended, status, outcome) = match self.response.get() {
            Some((ended, Some(status))) => (ended, Some(status), format!("status {status}")),
            Some((ended, None)) => (ended, None, "connected".to_owned()),
            None => (Instant::now(), None, "no response before the client left".to_owned()),
        };
        Some(ShownTry { address, status, outcome, duration_ms: span_ms(began, ended) })
    }

    fn add_try(&self, tried: ShownTry) {
        let mut tries = self.tries.take();
        if tries.len() > EARLIER_TRIES_MAX {
            tries.remove(0);
        }
        tries.push(tried);
        self.tries.set(tries);
    }

    /// Notes who answers. Replaces an earlier note.
    pub(crate) fn answer(&self, by: Responder, plugin: Option<Selected>, reason: NotedReason) {
        self.answer.set(Some(NotedAnswer { by, plugin, reason }));
    }

    pub(crate) fn gateway_answers(&self, reason: impl Into<Cow<'static, str>>) {
        self.answer(Responder::Gateway, None, NotedReason::Text(reason.into()));
    }

    /// Notes the step with which a plugin ends the exchange.
    #[inline(never)]
    pub(crate) fn plugin_answers(&self, plugin: Option<Selected>, step: &Step) {
        let reason = match step {
            Step::Fail(reason) => NotedReason::Text(reason.clone()),
            Step::Respond(PluginResponse::Error { message, .. }) if !message.is_empty() => {
                NotedReason::Text(message.clone())
            }
            Step::Respond(PluginResponse::Exit { status, body, .. }) if status.as_u16() >= 400 => {
                NotedReason::Body(body.clone())
            }
            Step::Respond(PluginResponse::Stored { .. }) => NotedReason::Text("a stored response".into()),
            Step::Respond(PluginResponse::Relayed { .. }) => NotedReason::Text("the response of the function".into()),
            Step::Respond(_) | Step::Continue | Step::Wait(_) => NotedReason::None,
        };
        self.answer(Responder::Plugin, plugin, reason);
    }

    /// Notes that the body of a response broke off.
    #[cold]
    pub(crate) fn breaks_off(&self, fault: &dyn Display) {
        let (by, plugin) = self.answer.take().map_or((Responder::Service, None), |answer| (answer.by, answer.plugin));
        self.answer(by, plugin, NotedReason::Incomplete(fault.to_string()));
    }

    /// As `breaks_off`, when a plugin has broken the response body: one of `filtering`, or the plugin that has answered.
    /// `fault` does not identify the plugin, so the note names it only if there is exactly one candidate.
    #[cold]
    pub(crate) fn plugin_breaks_off(&self, mut filtering: Vec<Selected>, fault: &dyn Display) {
        filtering.extend(self.answer.take().and_then(|answer| answer.plugin));
        let plugin = filtering.pop().filter(|last| filtering.iter().all(|other| other.is_same_plugin(*last)));
        self.answer(Responder::Plugin, plugin, NotedReason::Incomplete(fault.to_string()));
    }

    #[inline]
    pub(crate) fn has_answer(&mut self) -> bool {
        self.answer.get_mut().is_some()
    }

    pub(crate) fn read_answer<T>(&self, read: impl FnOnce(Option<&NotedAnswer>) -> T) -> T {
        let answer = self.answer.take();
        let result = read(answer.as_ref());
        self.answer.set(answer);
        result
    }

    pub(crate) fn take_answer(&self) -> Option<NotedAnswer> {
        self.answer.take()
    }

    /// Returns the status that the last try got.
    pub(crate) fn service_status(&self) -> Option<u16> {
        self.response.get()?.1
    }

    /// Whether the service may have received the request, and has not answered it.
    pub(crate) fn is_unanswered(&self) -> bool {
        (self.is_under_way.get() || self.has_failed_under_way.get()) && self.service_status().is_none()
    }

    /// Returns the address of the last try.
    pub(crate) fn last_address(&self) -> Option<SocketAddr> {
        self.current.get().map(|(address, _)| address).or_else(|| self.read_tries(|it| Some(it.last()?.address)))
    }

    /// Returns the addresses of the tries that got no response, or 5xx.
    pub(crate) fn failed_addresses(&self) -> Vec<SocketAddr> {
        let is_failure = |status: Option<u16>| status.is_none_or(|status| status >= 500);
        let last = self.current.get().filter(|_| is_failure(self.service_status())).map(|(address, _)| address);
        self.read_tries(|tries| {
            tries.iter().filter(|it| is_failure(it.status)).map(|it| it.address).chain(last).collect()
        })
    }

    /// Returns the cause for operators. `reason` must be free of credentials.
    pub(crate) fn shown(
        &self,
        (scheme, port): (&str, u16),
        (answered_by, plugin): (Responder, Option<&Instance>),
        reason: Option<String>,
    ) -> RequestCause {
        let mut tries = self.read_tries(<[_]>::to_vec);
        tries.extend(self.current_try());
        tries.drain(..tries.len().saturating_sub(EARLIER_TRIES_MAX + 1));
        RequestCause {
            scheme: scheme.to_owned(),
            port,
            answered_by,
            plugin: plugin.map(|instance| instance.name.to_string()),
            plugin_id: plugin.map(|instance| instance.id),
            reason: reason.map(|reason| shorten(&reason).into_owned()),
            tries,
        }
    }

    fn read_tries<T>(&self, read: impl FnOnce(&[ShownTry]) -> T) -> T {
        let tries = self.tries.take();
        let result = read(&tries);
        self.tries.set(tries);
        result
    }
}

impl NotedReason {
    pub(crate) fn text(&self) -> Option<String> {
        match self {
            Self::None => None,
            Self::Text(text) => Some(text.to_string()),
            Self::Body(body) => message_in(body),
            Self::Incomplete(fault) => Some(format!("{INCOMPLETE}: {fault}")),
        }
    }
}

fn span_ms(start: Instant, end: Instant) -> f64 {
    end.saturating_duration_since(start).as_micros() as f64 / 1e3
}
