//! The plugin `grpc-gateway`: turns JSON requests into gRPC calls by the `google.api.http` rules of a `.proto` file.
//!
//! Departures from Kong: the most specific rule applies, not the first. Variables of the path win over the body and the
//! query. Dotted variables, `response_body`, `custom` methods, all `additional_bindings`, and the query beside a `body`
//! field have their specified effect. The query can set entries of maps. An error in the trailers decides the status of
//! a unary call, and ends a stream with an object `error`. Responses that are not the service's stay unchanged.

use std::sync::Arc;

use http::{HeaderValue, Method};
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::body_members::MemberUse;
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::transform::transcoding::cors::{self, ALLOW_ORIGIN, Preflight};
use crate::transform::transcoding::frames::MESSAGE_BYTES_MAX;
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_messages::JsonOutput;
use crate::transform::transcoding::proto_file::ProtoFile;
use crate::transform::transcoding::status::CallRefusal;
use crate::transform::transcoding::{json_response, request};

/// The definition of `grpc-gateway`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `grpc-gateway`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "rest transcoding protobuf",
    main_fields: &[],
    reach: Reach::PROTO_FILE,
    secrets: SecretUse::Contained,
    skips_streams: true,
    forwarding: Some(Forwarding { path: |_| ForwardedPath::Unknown, ..Forwarding::UNCHANGED }),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "grpc-gateway",
    priority: 998,
    config: RecordSchema::of(&[Field::string("proto")]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

const PREFLIGHT: Preflight = Preflight {
    content_type: "application/json",
    methods: "GET,POST,PATCH,DELETE",
    methods_on_request: &["PUT"],
    headers: "content-type",
};

/// An instance of the plugin.
struct GrpcGateway {
    proto: Option<Arc<ProtoFile>>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    Ok(Box::new(GrpcGateway { proto: ProtoFile::of_config(build.config).transpose()? }))
}

impl GrpcGateway {
    /// Replaces the request by the call of its binding. Returns how the response is written.
    fn translate(&self, exchange: &mut Exchange<'_>) -> Result<JsonOutput, CallRefusal> {
        let proto = self.proto.as_ref().ok_or_else(CallRefusal::without_proto)?;
        let matched = proto.rules.find(exchange.method(), exchange.path)?;
        let method = &matched.binding.method;
        let dialect = JsonDialect::of(exchange);
        let message = matched.message(exchange, &request::body(exchange, MESSAGE_BYTES_MAX)?)?;
        let mut frames = Vec::new();
        request::write_frame(&message, &mut frames);
        request::send_as_grpc(exchange, Some(frames));
        exchange.request_edits.method = Some(Method::POST);
        exchange.request_edits.path = Some(request::call_path(method).into_bytes());
        exchange.request_edits.query = Some(String::new());
        let field = matched.binding.response_body.clone();
        Ok(JsonOutput { method: method.clone(), field, dialect, is_framed: false })
    }
}

impl Plugin for GrpcGateway {
    fn phases(&self) -> Phases {
        Phases { header_filter: true, body_filter: true, request_body_max: MESSAGE_BYTES_MAX, ..Phases::default() }
    }

    fn member_use(&self) -> MemberUse {
        MemberUse::Translates
    }

    fn allow_origin(&self, exchange: &mut Exchange<'_>) {
        exchange.response_headers.push((&ALLOW_ORIGIN, HeaderValue::from_static("*")));
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.allow_origin(exchange);
        if exchange.method() == Method::OPTIONS {
            return PREFLIGHT.respond(exchange);
        }
        match self.translate(exchange) {
            Ok(output) => {
                json_response::prepare(&output, exchange);
                exchange.extensions.insert(output);
            }
            Err(refusal) => return refusal.into(),
        }
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        cors::expose_headers(exchange, &mut head.headers);
        let Some(output) = exchange.extensions.remove::<JsonOutput>() else { return };
        if exchange.details.response_source() == Some(ResponseSource::Service) {
            json_response::convert(output, exchange, head);
        } else {
            json_response::check_replacement(exchange, head);
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, _: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        json_response::take_filter(exchange)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
