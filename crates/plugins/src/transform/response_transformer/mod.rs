//! The plugins `response-transformer` and `response-transformer-advanced`: edit the headers and the JSON body of responses.
//!
//! They also edit responses that the gateway or other plugins generate. The operations run in the order remove, rename,
//! replace, add, append, allow. The first three also apply to trailers. The advanced plugin has more fields: conditions on
//! the status, an allow list, paths into JSON, and a whole new body.
//!
//! Departures from Kong: if members are removed, renamed or replaced, a body that may have them is never sent
//! unchanged. It is decompressed if necessary. If its head shows that it cannot be edited, the client gets status 502;
//! if that shows later, as with more than `JSON_BYTES_MAX`, the body is withheld. If members are only added, such a
//! body is sent unchanged. Header operations cannot change headers that frame the message, such as `Content-Length`.
//! Appending to a JSON object has no effect; Kong adds a member `1`.

mod conditions;
mod config;
mod declaration;
mod headers;
mod json;
mod trailers;
mod treatment;

use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE};
use http::{Method, StatusCode};
use serde::Deserialize;
use tidegate_core::http1::framing::is_bodiless;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_core::plugin::exchange::response_control::ResponseOverride;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::kind::plugin_facts::reach::{CODE, Reach};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::content_coding::remove_coding;
use uuid::Uuid;

use crate::transform::response_transformer::conditions::{OperationSet, ResponseOperation, StatusConditions};
use crate::transform::response_transformer::config::Config;
use crate::transform::response_transformer::headers::HeaderOperations;
use crate::transform::response_transformer::json::{JsonFilter, JsonOperations};
use crate::transform::response_transformer::trailers::{TrailerFilter, may_get_trailers};
use crate::transform::response_transformer::treatment::{BodyTreatment, RefusalBody, accept_known_codings, refuse};

/// The definition of `response-transformer`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &declaration::PLAIN, credentials: None, build: Some(build::<false>) };

/// The definition of `response-transformer-advanced`.
pub(crate) static ADVANCED: PluginDefinition =
    PluginDefinition { declaration: &declaration::ADVANCED, credentials: None, build: Some(build::<true>) };

/// The facts about `response-transformer`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "transformation modify add remove set inject strip headers rewrite hide hsts csp",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

/// The facts about `response-transformer-advanced`.
pub(crate) static ADVANCED_FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "transformation modify add remove set inject strip headers rewrite hide mask redact error pages",
    main_fields: &[],
    reach: Reach::ByFields(CODE, &["functions"]),
    secrets: SecretUse::Contained,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

/// An instance of one of the plugins.
struct ResponseTransformer<const IS_ADVANCED: bool> {
    id: Uuid,
    conditions: StatusConditions,
    headers: Arc<HeaderOperations>,
    /// `None`: the config has no JSON operations.
    json: Option<Arc<JsonOperations>>,
    /// What the operation `replace` puts in place of the whole body.
    body: Option<Bytes>,
}

/// What `header_filter` passes to `body_filter` of the same instance.
struct HeadOutcome {
    instance: Uuid,
    set: OperationSet,
    treatment: Option<BodyTreatment>,
}

/// The body that `header_filter` has put in place of that of the response.
struct NewBody(Bytes);

fn build<const IS_ADVANCED: bool>(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let json = JsonOperations::new(&config)?;
    Ok(Box::new(ResponseTransformer::<IS_ADVANCED> {
        id: build.id,
        conditions: StatusConditions::new(&config)?,
        headers: Arc::new(HeaderOperations::new(&config, IS_ADVANCED)?),
        json: json.edit(OperationSet::ALL).then(|| Arc::new(json)),
        body: config.replace.body.map(Bytes::from),
    }))
}

impl<const IS_ADVANCED: bool> Plugin for ResponseTransformer<IS_ADVANCED> {
    fn phases(&self) -> Phases {
        Phases {
            header_filter: true,
            body_filter: self.json.is_some() || self.headers.restricts() || self.body.is_some(),
            ..Phases::default()
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if self.json.as_ref().is_some_and(|json| json.restrict(OperationSet::ALL)) {
            accept_known_codings(exchange);
        }
        Step::Continue
    }

    fn member_use(&self) -> MemberUse {
        let Some(json) = self.json.clone() else { return MemberUse::None };
        // Only a call that succeeds has messages.
        let set = self.conditions.operations(StatusCode::OK);
        MemberUse::EditsResponse(Rc::new(move |document| json.edited(set, document)))
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let set = self.conditions.operations(head.status);
        self.headers.apply(set, head);
        let treatment = if is_bodiless(head.status) { None } else { self.prepare_body(set, exchange, head) };
        if treatment.is_some() || !self.conditions.is_empty() {
            exchange.extensions.push(HeadOutcome { instance: self.id, set, treatment });
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        // A later plugin, such as `ai-proxy`, may have put a body of its own in place of the new one.
        if let Some(NewBody(body)) = IS_ADVANCED.then(|| exchange.extensions.remove()).flatten() {
            override_body(body, exchange);
        }
        // It may also have changed the status. The operations for both statuses apply then.
        let set = self.conditions.operations(head.status);
        let (set, treatment) = match exchange.extensions.remove_where(|it: &HeadOutcome| it.instance == self.id) {
            Some(earlier) => (set.union(earlier.set), earlier.treatment),
            None => (set, None),
        };
        let treatment = treatment.map(|treatment| match exchange.extensions.find() {
            Some(ResponseOverride::Body(body)) => treatment.for_replacement(body),
            Some(ResponseOverride::Abort) | None => treatment,
        });
        let body = self.json_filter(set, treatment, head);
        if self.headers.restricts() && !is_bodiless(head.status) && may_get_trailers(exchange) {
            return Some(Box::new(TrailerFilter { headers: Arc::clone(&self.headers), set, body }));
        }
        body
    }
}

impl<const IS_ADVANCED: bool> ResponseTransformer<IS_ADVANCED> {
    /// Replaces the body, or makes the head fit the edits of its members. Returns `None` if no member is edited.
    fn prepare_body(
        &self,
        set: OperationSet,
        exchange: &mut Exchange<'_>,
        head: &mut ResponseHead,
    ) -> Option<BodyTreatment> {
        if let Some(body) = self.body.as_ref().filter(|_| set.has(ResponseOperation::Replace)) {
            replace_body(body, exchange, head);
        }
        let json = self.json.as_ref().filter(|json| json.edit(set))?;
        let treatment = BodyTreatment::of(head, json.restrict(set), IS_ADVANCED)?;
        match treatment {
            BodyTreatment::Edit(_) => remove_coding(&mut head.headers),
            BodyTreatment::Refuse(reason) => refuse(head, reason),
        }
        // The response to HEAD has no body from which the new length could be computed.
        if exchange.request.method == Method::HEAD {
            head.headers.remove(CONTENT_LENGTH);
        }
        Some(treatment)
    }

    fn json_filter(
        &self,
        set: OperationSet,
        treatment: Option<BodyTreatment>,
        head: &ResponseHead,
    ) -> Option<Box<dyn BodyFilter>> {
        let operations = self.json.as_ref().filter(|json| json.edit(set))?;
        let late = || BodyTreatment::of_final(head, operations.restrict(set) && !is_bodiless(head.status));
        Some(match treatment.or_else(late)? {
            BodyTreatment::Edit(plan) => Box::new(JsonFilter::new(Arc::clone(operations), plan, set)),
            BodyTreatment::Refuse(_) => Box::new(RefusalBody),
        })
    }
}

fn replace_body(body: &Bytes, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
    override_body(body.clone(), exchange);
    exchange.extensions.insert(NewBody(body.clone()));
    remove_coding(&mut head.headers);
    head.headers.remove(CONTENT_RANGE);
    if head.status == StatusCode::PARTIAL_CONTENT {
        head.status = StatusCode::OK;
    }
}

fn override_body(body: Bytes, exchange: &mut Exchange<'_>) {
    if !matches!(exchange.extensions.find(), Some(ResponseOverride::Abort)) {
        exchange.extensions.insert(ResponseOverride::Body(body));
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod advanced_tests;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
