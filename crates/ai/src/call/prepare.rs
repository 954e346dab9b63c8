//! The steps before a call: finds the model, gets the credentials, reserves the budgets, and composes the request.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tidegate_core::plugin::exchange::model_calls::ModelCalls;
use tidegate_core::plugin::tools::outbound::HttpCall;
use tidegate_core::plugin::{Exchange, Step};
use tidegate_plugin_kit::steps::wait_then;

use crate::budget::admission::{BudgetAdmission, BudgetHold, EarlierTries, ExchangeBudgets, PlannedCall};
use crate::budget::policy::CallNames;
use crate::budget::refusal::spell_headers;
use crate::call::answer::AnswerPlan;
use crate::call::compose::{Composition, apply_options};
use crate::call::record::{CallFacts, CallRecord, Caller, PAYLOAD_BYTES_MAX};
use crate::chat::dropped::DroppedMembers;
use crate::client::answer::{AnswerHead, Translation};
use crate::client::error::{ClientFormat, Refusal};
use crate::client::prompt::PromptSize;
use crate::client::request::{Api, ModelRequest};
use crate::client::{anthropic, billing, openai};
use crate::model::auth::CloudCredential;
use crate::model::endpoint::Model;
use crate::model::name;
use crate::model::options::{Prices, Provider};
use crate::model::target::ModelTarget;

/// Maximum length of the name of a model in bytes; an ARN of Bedrock fits.
const NAME_BYTES_MAX: usize = 256;

/// A call that is being prepared.
pub(super) struct Draft {
    caller: Caller,
    target: Arc<ModelTarget>,
    model: Arc<Model>,
    name: Arc<str>,
    request: ModelRequest,
    prompt: PromptSize,
    format: ClientFormat,
    /// Whether the request is that of the exchange's client.
    is_proxied: bool,
    cloud: Option<Result<CloudCredential, String>>,
    tries: EarlierTries,
}

/// A call that can be sent.
pub(super) struct PreparedCall {
    pub call: HttpCall,
    pub plan: AnswerPlan,
}

/// Continues when a call is prepared or refused.
pub(super) type Then = Box<dyn FnOnce(&mut Exchange<'_>, Result<PreparedCall, Refusal>) -> Step>;

impl Draft {
    /// `format`: that of the client; `None` for a request that the gateway makes itself.
    pub(super) fn new(
        caller: Caller,
        target: Arc<ModelTarget>,
        mut request: ModelRequest,
        format: Option<ClientFormat>,
        exchange: &Exchange<'_>,
    ) -> Result<Self, Refusal> {
        let model = target.model(exchange)?;
        let name = match (&model.name, request.model.as_deref()) {
            (_, Some(asked)) if asked.len() > NAME_BYTES_MAX || asked.contains(char::is_control) => {
                return Err(Refusal::bad_request("the name of the model is too long, or has control characters"));
            }
            (_, Some(asked)) if request.is_preserved => asked.into(),
            (Some(own), _) => Arc::clone(own),
            (None, Some(asked)) => asked.into(),
            (None, None) if request.is_preserved => "".into(),
            (None, None) => {
                return Err(Refusal::bad_request("model parameter not found in request, nor in gateway configuration"));
            }
        };
        if !request.is_preserved {
            apply_options(&mut request, &model.options);
        }
        let prompt = if request.api == Api::Free { PromptSize::default() } else { PromptSize::of(&request.body) };
        let is_proxied = format.is_some();
        let format = request.api.format().or(format).unwrap_or_default();
        Ok(Self {
            caller,
            target,
            model,
            name,
            request,
            prompt,
            format,
            is_proxied,
            cloud: None,
            tries: EarlierTries::default(),
        })
    }

    /// Prepares the call, waiting where that is necessary, and continues with `then`.
    pub(super) fn prepare(mut self, exchange: &mut Exchange<'_>, then: Then) -> Step {
        if self.cloud.is_none()
            && let Some(mut credential) = self.target.auth.cloud_credential(exchange.now_s)
        {
            self.cloud = (&mut credential).now_or_never();
            if self.cloud.is_none() {
                return resume_after(
                    credential.map(move |found| Self { cloud: Some(found), ..self }).boxed_local(),
                    then,
                );
            }
        }
        if let Some(Err(reason)) = &self.cloud {
            return then(exchange, Err(Refusal::internal(reason)));
        }
        let hold = match self.admit(exchange) {
            Ok(BudgetAdmission::Unlimited) => None,
            Ok(BudgetAdmission::Held(hold)) => Some(hold),
            Ok(BudgetAdmission::Wait(mut wait, time_left)) => {
                return resume_after(
                    async move { tokio::time::timeout(time_left, wait.changed()).map(|_| self).await }.boxed_local(),
                    then,
                );
            }
            Ok(BudgetAdmission::Ask(wait, output)) => {
                let answered = async move {
                    self.tries.answer = Some((wait.finish().await, output));
                    self
                };
                return resume_after(answered.boxed_local(), then);
            }
            Err(refusal) => {
                spell_headers(&refusal, &mut exchange.extensions.spelling);
                return then(exchange, Err(refusal));
            }
        };
        let prepared = self.compose(hold, exchange);
        then(exchange, prepared)
    }

    fn admit(&mut self, exchange: &mut Exchange<'_>) -> Result<BudgetAdmission, Refusal> {
        let Some(budgets) = exchange.extensions.find::<ExchangeBudgets>().cloned() else {
            return Ok(BudgetAdmission::Unlimited);
        };
        let alias = self.target.alias.as_deref();
        let names = CallNames {
            provider: self.model.provider.name(),
            model: alias.or(self.request.model.as_deref()).unwrap_or(&self.name),
            aliased: alias.map(|_| &*self.name),
        };
        let further = if budgets.lists_models() { self.further_models()? } else { Vec::new() };
        let call = PlannedCall {
            request: &self.request,
            names,
            further: &further,
            prompt: self.prompt,
            prices: self.prices(),
            is_translated: self.model.translates(&self.request),
        };
        budgets.admit(exchange, &call, &mut self.tries)
    }

    /// Returns the models that the body names besides its `model`, and those that the provider's path selects.
    fn further_models(&self) -> Result<Vec<String>, String> {
        let (Self { request, model, .. }, mut models) = (self, billing::further_models(&self.request.body)?);
        let path = if request.is_preserved { request.path.as_str() } else { model.configured_path() };
        let deployment = model.options.azure_deployment_id.as_deref().filter(|_| model.provider == Provider::Azure);
        models.extend(name::in_path(path).or(deployment).map(str::to_owned));
        Ok(models)
    }

    /// Returns the prices of the target. Under `preserve`, a client can name the model of another target.
    fn prices(&self) -> Prices {
        let is_other = self.request.is_preserved && self.model.name.as_deref() != Some(&*self.name);
        is_other.then(|| self.target.prices_of(&self.name)).flatten().unwrap_or(self.model.options.prices)
    }

    fn compose(mut self, hold: Option<BudgetHold>, exchange: &mut Exchange<'_>) -> Result<PreparedCall, Refusal> {
        if let Some(tokens) = hold.as_ref().and_then(|hold| hold.max_tokens) {
            self.request.set_max_tokens(tokens);
        }
        let prices = self.prices();
        let Self { caller, target, model, name, request, format, is_proxied, .. } = self;
        let dropped = DroppedMembers::default();
        let rules = target.rules_of(&name);
        let composition = Composition {
            request: &request,
            model: &model,
            name: &name,
            rules: &rules,
            auth: &target.auth,
            is_budgeted: hold.is_some(),
            is_proxied,
            dropped: &dropped,
            tool_names: Cell::default(),
        };
        let (call, secrets) = composition.call(exchange, self.cloud.as_ref().and_then(|found| found.as_ref().ok()))?;
        let wants_usage = request.is_stream && request.wants_usage();
        let translation = composition.is_translated().then(|| {
            let writer = match request.api {
                Api::Messages => anthropic::writer(request.is_stream),
                api => openai::writer(api == Api::Completions, request.is_stream, wants_usage),
            };
            let head = AnswerHead {
                id: exchange.details.request_id().to_owned(),
                model: name.to_string(),
                created: exchange.now_s,
                stop_sequence: None,
            };
            let thinks =
                || request.body.object("thinking").is_some_and(|it| it.text("type").as_deref() != Some("disabled"));
            let wraps_signatures = request.api == Api::Messages && thinks();
            let mut translation = Translation::new(writer, head, request.api, wraps_signatures);
            translation.tool_names = composition.tool_names.take();
            (translation, composition.format_name())
        });
        let output_max = request.max_tokens.unwrap_or(u64::MAX).saturating_mul(request.answers);
        let dialect = model.dialect(&request);
        let logging = target.logging;
        let has_unseen_work = hold.is_some() && (rules.reasons_by_default() || billing::has_unseen_work(&request.body));
        let has_only_input = match request.api {
            Api::Unknown => billing::has_only_input(&request.path),
            api => !api.has_output(),
        };
        let mut payload = if logging.log_payloads && exchange.is_logged { request.text } else { None };
        // A transformer has reserved memory only for the logged part of its request, so the rest must not stay.
        if !is_proxied && let Some(text) = &mut payload {
            *text = Bytes::copy_from_slice(&text[..text.len().min(PAYLOAD_BYTES_MAX)]);
        }
        let facts = CallFacts {
            caller,
            logging,
            model,
            name,
            is_stream: request.is_stream,
            prompt: self.prompt,
            target,
            prices,
            has_unseen_work,
            output_max: if has_only_input { 0 } else { output_max },
            payload,
        };
        let record = Rc::new(CallRecord::new(facts, hold));
        match exchange.extensions.find_mut::<ModelCalls>() {
            Some(ModelCalls(calls)) => calls.push(record.clone()),
            None => exchange.extensions.insert(ModelCalls(vec![record.clone()])),
        }
        let hides_usage = !wants_usage && matches!(request.api, Api::Chat | Api::Completions);
        let dropped = dropped.into_header();
        Ok(PreparedCall {
            call,
            plan: AnswerPlan { record, dialect, format, translation, hides_usage, secrets, dropped },
        })
    }
}

fn resume_after(draft: LocalBoxFuture<'static, Draft>, then: Then) -> Step {
    wait_then(draft, move |exchange, draft| draft.prepare(exchange, then))
}
