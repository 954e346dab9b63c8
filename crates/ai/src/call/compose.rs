//! Writes the request to a provider.

use std::cell::Cell;
use std::collections::BTreeMap;

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::outbound::HttpCall;
use tidegate_plugin_kit::aws::signature::{SigningScope, sign};
use tidegate_plugin_kit::decode::json_object::JsonObject;

use crate::chat::dropped::DroppedMembers;
use crate::chat::exact;
use crate::chat::reasoning::budget_below;
use crate::client::error::{JSON, Refusal};
use crate::client::request::{Api, ModelRequest, Parameter};
use crate::client::{anthropic, billing, openai};
use crate::model::auth::{Auth, CloudCredential, Secrets, encoded};
use crate::model::endpoint::{Model, NO_REGION};
use crate::model::options::{ModelOptions, Provider};
use crate::model_rules::ModelRules;
use crate::provider::by_rules::Fitting;
use crate::provider::members::Sieve;
use crate::provider::{Dialect, call_ids, same_api, tool_names};

/// A request with all that its sending depends on.
pub(super) struct Composition<'a> {
    pub request: &'a ModelRequest,
    pub model: &'a Model,
    pub name: &'a str,
    pub rules: &'a ModelRules,
    pub auth: &'a Auth,
    /// Whether a budget counts the call.
    pub is_budgeted: bool,
    /// Whether the request is that of the exchange's client, and not one of a transformer.
    pub is_proxied: bool,
    pub dropped: &'a DroppedMembers,
    /// Receives the client's names of the tools that the provider gets under other names.
    pub tool_names: Cell<BTreeMap<String, String>>,
}

/// Applies the options of a model, which take precedence over the client's values.
pub(super) fn apply_options(request: &mut ModelRequest, options: &ModelOptions) {
    for name in options.drop_fields.iter().flatten() {
        request.body.remove(name);
    }
    let values = [
        (Parameter::Temperature, &options.temperature),
        (Parameter::TopP, &options.top_p),
        (Parameter::TopK, &options.top_k),
    ];
    for (parameter, value) in values {
        value.iter().for_each(|value| request.set(parameter, value));
    }
    if let Some(tokens) = options.max_tokens.filter(|tokens| *tokens > 0 && request.api.has_output()) {
        request.set_max_tokens(tokens.unsigned_abs());
        // A limit below the client's budget for reasoning would make the request invalid.
        if let Some(mut thinking) = request.body.object("thinking")
            && let Some(budget) =
                billing::thinking_budget(&request.body).and_then(|it| budget_below(it, tokens.unsigned_abs()))
        {
            thinking.set("budget_tokens", budget);
            request.body.set_raw("thinking", thinking.encode());
        }
    }
}

/// Whether a parameter of a query makes Google respond without the usage, or in another format than JSON.
fn hides_usage(pair: &str) -> bool {
    form_urlencoded::parse(pair.as_bytes()).any(|(name, value)| match name.trim_start_matches('$') {
        "alt" => value != "sse" && value != "json",
        name => name == "fields" || name == "callback",
    })
}

impl Composition<'_> {
    pub(super) fn is_translated(&self) -> bool {
        self.model.translates(self.request)
    }

    /// Returns the request, and the secrets in it.
    pub(super) fn call(
        &self,
        exchange: &Exchange<'_>,
        cloud: Option<&CloudCredential>,
    ) -> Result<(HttpCall, Secrets), Refusal> {
        let Self { request, model, auth, .. } = *self;
        let received = exchange.request_edits.path.as_deref().unwrap_or(exchange.path);
        let path = model.path(request, self.name, received)?;
        let query = self.query(exchange);
        let target = if query.is_empty() { path } else { format!("{path}?{query}") };
        let mut call = HttpCall::post(model.url.remote.clone(), target, self.body()?);
        call.headers = model.headers.clone();
        call.headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        if request.is_preserved {
            call.method = exchange.method().clone();
        } else {
            call.headers.insert(CONTENT_TYPE, JSON);
        }
        if let Some((name, value)) = &auth.header
            && !(self.takes_client_credentials() && exchange.header_values(name).next().is_some())
        {
            call.headers.insert(name, value.clone());
        }
        let mut secrets = auth.secrets.clone();
        match cloud {
            None => {}
            Some(CloudCredential::Google(value)) => {
                secrets.add(value.as_bytes());
                call.headers.insert(AUTHORIZATION, value.clone());
            }
            Some(CloudCredential::Aws(_)) if request.text.is_none() && call.method != Method::GET => {
                return Err(Refusal::bad_request("the request body is longer than max_request_body_size"));
            }
            Some(CloudCredential::Aws(keys)) => {
                keys.session_token.iter().for_each(|token| secrets.add(token.as_bytes()));
                let region = model.region.as_deref().ok_or_else(|| Refusal::internal(NO_REGION))?;
                let scope = SigningScope { region, service: "bedrock" };
                sign(&mut call, keys, scope, exchange.now_s).map_err(|reason| Refusal::internal(&reason))?;
            }
        }
        Ok((call, secrets))
    }

    fn takes_client_credentials(&self) -> bool {
        self.is_proxied && self.auth.allows_override
    }

    /// Returns the query. Of the client's, only `preserve` keeps all, because it may have a key for the gateway.
    fn query(&self, exchange: &Exchange<'_>) -> String {
        let Self { request, model, auth, .. } = *self;
        let key = auth.parameter.as_ref().filter(|parameter| !parameter.is_in_body);
        let key_name = key.map(|parameter| encoded(&parameter.name));
        let name_of = |pair: &str| pair.split('=').next().unwrap_or_default().to_owned();
        let is_kept = |pair: &&str| match name_of(pair) {
            name if Some(&name) == key_name.as_ref() => self.takes_client_credentials(),
            name if name == "key" || name == "apikey" => request.is_preserved && !auth.hides_client_credentials(),
            _ if self.is_budgeted && model.provider == Provider::Gemini && hides_usage(pair) => false,
            name => request.is_preserved || (name == "alt" && request.api == Api::Gemini),
        };
        let received = str::from_utf8(exchange.query()).ok().filter(|_| self.is_proxied).unwrap_or_default();
        let pairs =
            model.url.query.iter().flat_map(|query| query.split('&')).chain(received.split('&').filter(is_kept));
        let mut pairs: Vec<String> = pairs.filter(|pair| !pair.is_empty()).map(str::to_owned).collect();
        let version = model.options.azure_api_version.as_deref().filter(|_| model.provider == Provider::Azure);
        let version = version.filter(|version| !model.is_azure_v1() || matches!(*version, "v1" | "preview"));
        let has_events = request.is_stream && model.provider == Provider::Gemini && self.is_translated();
        let own = [
            version.map(|version| ("api-version", version)),
            has_events.then_some(("alt", "sse")),
            key_name.as_deref().zip(key.map(|parameter| parameter.value.as_str())),
        ];
        for (name, value) in own.into_iter().flatten() {
            if !pairs.iter().any(|pair| name_of(pair) == name) {
                pairs.push(format!("{name}={}", encoded(value)));
            }
        }
        pairs.join("&")
    }

    fn body(&self) -> Result<Bytes, String> {
        let Self { request, model, name, auth, .. } = *self;
        let key = auth.parameter.as_ref().filter(|parameter| parameter.is_in_body);
        let is_unchanged = !(self.is_budgeted || key.is_some()) || request.body.members().next().is_none();
        if request.is_preserved && is_unchanged {
            return Ok(request.text.clone().unwrap_or_default());
        }
        let dialect = model.dialect(request);
        let mut body = if self.is_translated() { self.translate(dialect)? } else { self.fitted(dialect)? };
        if matches!(dialect, Dialect::OpenAi | Dialect::Anthropic) && !request.is_preserved {
            body.set(
                "model",
                model.options.azure_deployment_id.as_deref().filter(|_| model.is_azure_v1()).unwrap_or(name),
            );
            if request.api.has_output() {
                body.set("stream", request.is_stream);
            }
        }
        if dialect == Dialect::OpenAi && matches!(request.api, Api::Chat | Api::Completions | Api::Messages) {
            self.adapt_to_server(&mut body);
        }
        if let Some(key) = key.filter(|key| !(self.takes_client_credentials() && body.has(&key.name))) {
            body.set(&key.name, &key.value);
        }
        Ok(body.encode())
    }

    /// Returns the client's body after the rules of the model. Only chats and completions have rules.
    fn ruled_body(&self) -> Result<JsonObject, String> {
        let Self { request, rules, dropped, .. } = *self;
        let body = request.body.clone();
        if request.is_preserved || !matches!(request.api, Api::Chat | Api::Completions | Api::Messages) {
            return Ok(body);
        }
        let is_of_anthropic = request.api == Api::Messages;
        let is_hosted_by_openai = self.model.is_hosted_by_openai();
        Fitting { body, is_of_anthropic, is_translated: self.is_translated(), is_hosted_by_openai, rules, dropped }
            .apply()
    }

    /// Returns the body for a provider that has the client's API.
    fn fitted(&self, dialect: Dialect) -> Result<JsonObject, String> {
        let Self { request, model, rules, dropped, .. } = *self;
        let body = self.ruled_body()?;
        if request.is_preserved || !matches!(request.api, Api::Chat | Api::Messages) {
            return Ok(body);
        }
        same_api::fit(body, model.recipient(dialect, request.api, rules), rules, dropped)
    }

    fn translate(&self, dialect: Dialect) -> Result<JsonObject, String> {
        let Self { request, model, name, rules, dropped, .. } = *self;
        let recipient = model.recipient(dialect, request.api, rules);
        let translated = || {
            if request.answers > 1 {
                return Err("only one answer can be requested".to_owned());
            }
            let (mut source, _memory) = exact::decode_body(&self.ruled_body()?)?;
            let is_of_anthropic = request.api == Api::Messages;
            Sieve { recipient, is_of_anthropic, keeps_unknown: false, dropped }.apply(&mut source)?;
            source.get_mut("messages").into_iter().for_each(|messages| call_ids::fit(recipient, messages));
            self.tool_names.set(tool_names::fit(recipient, &mut source));
            let mut chat = match request.api {
                Api::Chat | Api::Completions => openai::read(&source, dropped, request.api == Api::Completions)?,
                Api::Messages => anthropic::read(&source, dropped)?,
                _ => return Err("the provider does not have this API".to_owned()),
            };
            chat.max_tokens = request.max_tokens;
            chat.is_stream = request.is_stream;
            chat.is_for_vertex = model.is_vertex();
            if model.drops("reasoning_content") {
                chat.retain_thoughts(|_| false);
            }
            dialect.write(chat, recipient, name, rules).map(|body| exact::encode_body(&body))
        };
        translated().map_err(|reason| format!("error transforming to {}: {reason}", self.format_name()))
    }

    /// Returns the provider and the route type, as Kong's errors name them.
    pub(super) fn format_name(&self) -> String {
        let route_type = if self.request.api == Api::Completions { "completions" } else { "chat" };
        format!("{}://llm/v1/{route_type}", self.model.provider.name())
    }

    /// Changes a chat or completion in OpenAI's format to what this server accepts, and has a stream report its usage.
    fn adapt_to_server(&self, body: &mut JsonObject) {
        let Self { request, model, .. } = *self;
        if matches!(model.provider, Provider::OpenAi | Provider::Azure)
            && !request.is_preserved
            && body.remove("top_k").is_some()
        {
            self.dropped.add("top_k");
        }
        if let Some(name) = model.max_tokens_name(self.rules).filter(|_| request.api != Api::Completions) {
            let [newer, older] =
                ["max_completion_tokens", "max_tokens"].map(|name| body.remove(name).filter(|it| &it[..] != b"null"));
            newer.or(older).into_iter().for_each(|tokens| body.set_raw(name, tokens));
        }
        if request.is_stream && model.has_stream_options() {
            let options = body.object("stream_options");
            if options.is_none() && body.raw("stream_options").is_some_and(|text| &text[..] != b"null") {
                self.dropped.add("stream_options");
            }
            let mut options = options.unwrap_or_default();
            options.set("include_usage", true);
            body.set_raw("stream_options", options.encode());
        } else if !request.is_preserved {
            body.remove("stream_options");
        }
    }
}
