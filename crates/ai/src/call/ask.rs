//! What both transformers do: send a text to a model with an instruction, and take the text of its answer.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http::header::CONTENT_ENCODING;
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_base::memory::step::StepMemory;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::chain::LONG_BODY_BYTES;
use tidegate_core::plugin::exchange::payload_demand::{PayloadDemand, PayloadMemory};
use tidegate_core::plugin::tools::outbound::{
    HttpCall, HttpProxy, HttpReply, Outbound, OutboundError, Security, spelling_names,
};
use tidegate_core::plugin::{BodyFilter, BuildContext, Exchange, Resume, Step};
use tidegate_entity::syntax::bounded_regex::SearchBudget;
use tidegate_entity::syntax::bounded_regex::pcre::{ConfiguredPattern, PcrePattern};
use tidegate_plugin_kit::decode::content_coding::ContentCoding;
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;
use tidegate_plugin_kit::steps::wait_then;

use crate::call::answer::{ANSWER_BYTES_MAX, AnswerFilter, AnswerPlan};
use crate::call::body_text::BodyText;
use crate::call::prepare::{Draft, PreparedCall};
use crate::call::record::{CallEnd, Caller, PAYLOAD_BYTES_MAX};
use crate::chat::event::Finish;
use crate::client::error::{ClientFormat, Refusal};
use crate::client::request::{ModelRequest, ReceivedBody, RouteType};
use crate::model::target::{ModelTarget, TargetConfig};

/// Number of copies of a text as a JSON string, until the call that contains it is ready.
const ESCAPED_COPIES: usize = 4;

#[derive(Deserialize)]
struct Config {
    prompt: String,
    transformation_extract_pattern: Option<String>,
    http_timeout: i64,
    https_verify: bool,
    http_proxy_host: Option<String>,
    http_proxy_port: Option<u16>,
    https_proxy_host: Option<String>,
    https_proxy_port: Option<u16>,
    llm: TargetConfig,
}

/// A model and the instruction for it.
pub(crate) struct Rewriter {
    caller: Caller,
    target: Arc<ModelTarget>,
    prompt: String,
    pattern: Option<ConfiguredPattern>,
    timeout: Duration,
    verifies: bool,
    /// For HTTP and for HTTPS.
    proxies: [Option<Arc<HttpProxy>>; 2],
    outbound: Arc<dyn Outbound>,
}

impl Rewriter {
    /// `log_name`: the member of the log document.
    pub(crate) fn new(build: &BuildContext<'_>, log_name: &'static str) -> Result<Arc<Self>, String> {
        let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
        let proxy = |host: Option<String>, port: Option<u16>| {
            host.zip(port).map(|(host, port)| Arc::new(HttpProxy { host: host.into(), port, authorization: None }))
        };
        let pattern = config.transformation_extract_pattern.map(|pattern| {
            ConfiguredPattern::anywhere(&format!("(?im){pattern}"))
                .map_err(|error| error.message(&pattern, format!("'{pattern}' is not a valid regex")))
        });
        let target = Arc::new(ModelTarget::new(config.llm, build.tools)?);
        let outbound = spelling_names(&build.tools.functions, &target.auth.spelled_names);
        Ok(Arc::new(Self {
            caller: Caller { id: build.id, log_name },
            target,
            prompt: config.prompt,
            pattern: pattern.transpose()?,
            timeout: Duration::from_millis(config.http_timeout.clamp(1, i32::MAX.into()).unsigned_abs()),
            verifies: config.https_verify,
            proxies: [
                proxy(config.http_proxy_host, config.http_proxy_port),
                proxy(config.https_proxy_host, config.https_proxy_port),
            ],
            outbound,
        }))
    }

    /// Sends `text` to the model, and continues with the answer.
    pub(crate) fn rewrite(
        self: &Arc<Self>,
        text: BodyText,
        exchange: &mut Exchange<'_>,
        then: impl FnOnce(&mut Exchange<'_>, Result<String, Refusal>) -> Step + 'static,
    ) -> Step {
        let payload_bytes = self.prompt.len() + text.escaped_bytes;
        if payload_bytes <= LONG_BODY_BYTES {
            return self.ask(text, PayloadMemory::default(), exchange, then);
        }

        let is_logged = self.target.logging.log_payloads && exchange.is_logged;
        let logged_bytes = if is_logged { payload_bytes.min(PAYLOAD_BYTES_MAX) } else { 0 };
        // The payload stays in memory while the model works, and can be a thousand times as long as a compressed body.
        let reserved = PayloadDemand::make(exchange.extensions, payload_bytes, logged_bytes);
        let rewriter = Arc::clone(self);
        wait_then(reserved, move |exchange, memory| rewriter.ask(text, memory, exchange, then))
    }

    fn ask(
        self: &Arc<Self>,
        text: BodyText,
        payload_memory: PayloadMemory,
        exchange: &mut Exchange<'_>,
        then: impl FnOnce(&mut Exchange<'_>, Result<String, Refusal>) -> Step + 'static,
    ) -> Step {
        let (draft, _memory) = match self.draft(text, exchange) {
            Ok(drafted) => drafted,
            Err(refusal) => return then(exchange, Err(refusal)),
        };
        let rewriter = Arc::clone(self);
        let send = move |exchange: &mut Exchange<'_>, prepared| match prepared {
            Ok(PreparedCall { call, plan }) => Step::Wait(Box::pin(async move {
                let reply = rewriter.outbound.http(rewriter.routed(call)).await;
                drop(payload_memory);
                let answer = read_reply(reply, plan).and_then(|answer| rewriter.extract(answer));
                let resume: Resume = Box::new(move |exchange| then(exchange, answer.map_err(Refusal::from)));
                resume
            })),
            Err(refusal) => then(exchange, Err(refusal)),
        };
        draft.prepare(exchange, Box::new(send))
    }

    /// Returns the draft of the call, and the memory for preparing it.
    fn draft(&self, text: BodyText, exchange: &Exchange<'_>) -> Result<(Draft, StepMemory), Refusal> {
        let escaped_bytes = text.escaped_bytes;
        let text = text.decompress().ok_or_else(|| no_memory("the node has no memory to decompress it"))?;
        let memory = StepMemory::reserve(text.len() + ESCAPED_COPIES * escaped_bytes).map_err(no_memory)?;

        let text = str::from_utf8(&text).map_err(|_| Refusal::bad_request("the body is no text in UTF-8"))?;
        let chat = json!({"messages": [{"role": "system", "content": self.prompt}, {"role": "user", "content": text}]});
        let received = ReceivedBody::new(Some(Bytes::from(chat.to_string())), "", false);
        let request = ModelRequest::new(received, RouteType::Chat, ClientFormat::OpenAi)?;
        Ok((Draft::new(self.caller, Arc::clone(&self.target), request, None, exchange)?, memory))
    }

    /// Applies the options for the connection.
    fn routed(&self, mut call: HttpCall) -> HttpCall {
        call.remote.proxy = self.proxies[usize::from(call.remote.is_encrypted())].clone();
        if let Security::Tls { verify, .. } = &mut call.remote.security {
            *verify = self.verifies;
        }
        HttpCall { connect_timeout: self.timeout, timeout: self.timeout, body_max: ANSWER_BYTES_MAX, ..call }
    }

    /// Returns the first match of the pattern.
    fn extract(&self, answer: String) -> Result<String, String> {
        let found = match self.pattern.as_deref() {
            None => return Ok(answer),
            Some(PcrePattern::Linear(regex)) => regex.first_match(answer.as_bytes(), &SearchBudget::default()),
            Some(PcrePattern::Backtracking(regexes)) => {
                regexes.last().and_then(|it| Some(it.find(&answer).ok()??.range()))
            }
        };
        let found = found.and_then(|range| answer.get(range));
        found.map(str::to_owned).ok_or_else(|| "AI response did not match specified regular expression".to_owned())
    }
}

fn no_memory(reason: impl Display) -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("cannot send the body to the model: {reason}"))
}

/// Returns the text of an answer. The errors are Kong's.
fn read_reply(reply: Result<HttpReply, OutboundError>, plan: AnswerPlan) -> Result<String, String> {
    let failed = |reason: &str| format!("failed to introspect request with AI service: {reason}");
    let HttpReply { status, headers, body } = reply.map_err(|error| {
        let was_sent = matches!(
            error,
            OutboundError::Timeout { .. } | OutboundError::Broken { .. } | OutboundError::ReplyTooLarge { .. }
        );
        plan.record.end(if was_sent { CallEnd::BrokenOff } else { CallEnd::NotServed });
        tracing::warn!(%error, "request to the LLM of a transformer failed");
        failed("no response")
    })?;
    if !status.is_success() {
        plan.record.end(CallEnd::NotServed);
        return Err(failed(&format!("status code {}", status.as_u16())));
    }
    let mut head = ResponseHead::default();
    let mut answer = Vec::new();
    head.headers = headers;
    let mut filter = AnswerFilter::new(plan, status, &mut head);
    filter.filter(&body, true, &mut answer);
    filter.error.map_or(Ok(()), |reason| Err(failed(&reason)))?;
    if ContentCoding::of(head.headers.get_all(CONTENT_ENCODING).iter()) != Some(ContentCoding::Identity) {
        return Err(failed("the provider compresses its answer unasked: turn its compression off"));
    }
    let _memory = reserve_tree(&answer).map_err(|shortage| failed(&format!("cannot parse the answer: {shortage}")))?;
    let choice =
        serde_json::from_slice::<Value>(&answer).unwrap_or_default().pointer_mut("/choices/0").map(Value::take);
    let choice = choice.ok_or("no 'choices' in upstream AI service response")?;
    let message = &choice["message"];
    let reason = &choice["finish_reason"];
    let is_refused = message["refusal"].as_str().is_some_and(|text| !text.is_empty());
    let finish = if is_refused { Some(Finish::Filtered) } else { reason.as_str().and_then(Finish::named) };
    match (finish, message["content"].as_str()) {
        (Some(Finish::Filtered), _) => Err(failed("the answer breached the content safety of the provider")),
        (_, None) => Err(failed("the answer has no text")),
        (_, Some(text)) if matches!(finish, Some(Finish::Stop | Finish::StopSequence)) || reason.is_null() => {
            Ok(text.to_owned())
        }
        _ => Err(failed(&format!("the model did not complete its answer: the reason is {reason}"))),
    }
}
