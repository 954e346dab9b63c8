//! The plugin `response-transformer`: edits the headers and the JSON body of responses.
//!
//! It also edits responses that the gateway or other plugins generate. The operations run in the order remove, rename,
//! replace, add, append. The first three also apply to trailers.
//!
//! Departures from Kong: if members are removed, renamed or replaced, a body that may have them is never sent
//! unchanged. It is decompressed if necessary. If its head shows that it cannot be edited, the client gets status 502;
//! if that shows later, as with more than `JSON_BYTES_MAX`, the body is withheld. If members are only added, such a
//! body is sent unchanged. Header operations cannot change headers that frame the message, such as `Content-Length`.
//! Appending to a JSON object has no effect; Kong adds a member `1`.

mod config;
mod headers;
mod json;
mod trailers;
mod treatment;

use std::rc::Rc;
use std::sync::Arc;

use http::Method;
use http::header::CONTENT_LENGTH;
use serde::Deserialize;
use tidegate_core::entity::declare::{Check, Field, RecordSchema};
use tidegate_core::entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_core::http1::framing::is_bodiless;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};

use crate::decode::content_coding::remove_coding;
use crate::fields::{PAIR, RENAMED_HEADER, TEXT, list};
use crate::transform::response_transformer::config::Config;
use crate::transform::response_transformer::headers::HeaderOperations;
use crate::transform::response_transformer::json::{JsonFilter, JsonOperations};
use crate::transform::response_transformer::trailers::{TrailerFilter, may_get_trailers};
use crate::transform::response_transformer::treatment::{BodyTreatment, RefusalBody, accept_known_codings, refuse};

/// The definition of `response-transformer`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "response-transformer",
    priority: 800,
    config: RecordSchema::of(&[
        Field::record("remove", &REMOVE).required(),
        Field::record("rename", &RENAME).required(),
        Field::record("replace", &VALUES).required(),
        Field::record("add", &VALUES).required(),
        Field::record("append", &VALUES).required(),
    ]),
    ..PluginDeclaration::EMPTY
};

static REMOVE: RecordSchema = RecordSchema::of(&[list("json", &TEXT), list("headers", &TEXT)]);
static RENAME: RecordSchema = RecordSchema::of(&[list("json", &PAIR), list("headers", &RENAMED_HEADER)]);
/// `replace`, `add` and `append`. An element of `json_types` is the type of the value at the same position in `json`.
static VALUES: RecordSchema = RecordSchema::of(&[
    list("json", &PAIR),
    list("json_types", &Field::string("").checks(&[Check::OneOf(&["boolean", "number", "string"])])),
    list("headers", &PAIR),
]);

/// An instance of the plugin.
struct ResponseTransformer {
    headers: Arc<HeaderOperations>,
    /// `None`: the config has no JSON operations.
    json: Option<Arc<JsonOperations>>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let json = JsonOperations::new(&config);
    Ok(Box::new(ResponseTransformer {
        headers: Arc::new(HeaderOperations::new(&config)?),
        json: (!json.is_empty()).then(|| Arc::new(json)),
    }))
}

impl Plugin for ResponseTransformer {
    fn phases(&self) -> Phases {
        Phases {
            header_filter: true,
            body_filter: self.json.is_some() || self.headers.restricts(),
            ..Phases::default()
        }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if self.json.as_ref().is_some_and(|json| json.restrict()) {
            accept_known_codings(exchange);
        }
        Step::Continue
    }

    fn member_use(&self) -> MemberUse {
        let Some(json) = self.json.clone() else { return MemberUse::None };
        MemberUse::EditsResponse(Rc::new(move |document| json.edited(document)))
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        self.headers.apply(&mut head.headers);
        let Some(json) = self.json.as_ref().filter(|_| !is_bodiless(head.status)) else { return };
        let Some(treatment) = BodyTreatment::of(head, json.restrict()) else { return };
        match treatment {
            BodyTreatment::Edit(_) => remove_coding(&mut head.headers),
            BodyTreatment::Refuse(reason) => refuse(head, reason),
        }
        // The response to HEAD has no body from which the new length could be computed.
        if exchange.request.method == Method::HEAD {
            head.headers.remove(CONTENT_LENGTH);
        }
        exchange.extensions.insert(treatment);
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let body = self.json_filter(exchange, head);
        if self.headers.restricts() && !is_bodiless(head.status) && may_get_trailers(exchange) {
            return Some(Box::new(TrailerFilter { headers: Arc::clone(&self.headers), body }));
        }
        body
    }
}

impl ResponseTransformer {
    fn json_filter(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        let operations = self.json.as_ref()?;
        let late = || BodyTreatment::of_final(head, operations.restrict() && !is_bodiless(head.status));
        Some(match exchange.extensions.remove().or_else(late)? {
            BodyTreatment::Edit(plan) => Box::new(JsonFilter::new(Arc::clone(operations), plan)),
            BodyTreatment::Refuse(_) => Box::new(RefusalBody),
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
