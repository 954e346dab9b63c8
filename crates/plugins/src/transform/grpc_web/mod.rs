//! The plugin `grpc-web`: turns the requests of gRPC-Web clients, and plain JSON, into gRPC calls.
//!
//! Departures from Kong: the frame of the trailers has all of them. A response that has its status in the head gets no
//! such frame; Kong's says that the call succeeded. So does Kong's for a call without a status. Responses that are not
//! the service's keep their body. JSON in frames has the standard form.

mod format;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod laws;
mod response;

use std::sync::Arc;

use http::header::{CONTENT_TYPE, ORIGIN};
use http::{HeaderValue, Method};
use prost_reflect::MethodDescriptor;
use serde_json::Value;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::body_members::{MemberEdits, MemberUse};
use tidegate_core::plugin::exchange::details::ResponseSource;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BodyFilter, BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::fields::PROTOCOLS;
use tidegate_entity::declare::{Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};

use crate::transform::grpc_web::format::{TEXT_BYTES_MAX, WebFormat};
use crate::transform::grpc_web::response::WebResponse;
use crate::transform::transcoding::cors::{self, ALLOW_ORIGIN, Preflight};
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_messages::JsonOutput;
use crate::transform::transcoding::proto_file::ProtoFile;
use crate::transform::transcoding::status::CallRefusal;
use crate::transform::transcoding::{json_response, request};

/// The definition of `grpc-web`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `grpc-web`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "browser protobuf",
    main_fields: &[],
    reach: Reach::PROTO_FILE,
    secrets: SecretUse::Contained,
    skips_streams: true,
    forwarding: Some(Forwarding {
        path: |config| {
            if config.is_on("pass_stripped_path") { ForwardedPath::Unknown } else { ForwardedPath::Unchanged }
        },
        ..Forwarding::UNCHANGED
    }),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "grpc-web",
    priority: 3,
    config: RecordSchema::of(&[
        Field::string("proto"),
        Field::boolean("pass_stripped_path"),
        Field::string("allow_origin_header").default(Literal::Str("*")),
    ]),
    protocols: PROTOCOLS,
    ..PluginDeclaration::EMPTY
};

const PREFLIGHT: Preflight = Preflight {
    content_type: "application/grpc-web-text+proto",
    methods: "POST",
    methods_on_request: &[],
    headers: "content-type,x-grpc-web,x-user-agent",
};

/// An instance of the plugin.
struct GrpcWeb {
    /// Only calls with JSON need the file, so only they fail if it cannot be used.
    proto: Option<Result<Arc<ProtoFile>, String>>,
    passes_stripped_path: bool,
    allowed_origin: Option<HeaderValue>,
}

/// What the response phases need of a translated request.
struct WebCall {
    format: WebFormat,
    /// That of the request.
    content_type: Option<HeaderValue>,
    /// Whether the file says that the method returns exactly one message.
    is_unary: bool,
    json: Option<JsonOutput>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let origin = build.config.get("allow_origin_header").and_then(Value::as_str);
    let allowed_origin = origin.map(|origin| {
        utf8_value(origin).map_err(|_| format!("allow_origin_header {origin:?} is not a valid header value"))
    });
    let proto = ProtoFile::of_config(build.config);
    if let Some(Err(reason)) = &proto {
        tracing::warn!(plugin = %build.id, reason, "grpc-web cannot serve requests with JSON");
    }
    Ok(Box::new(GrpcWeb {
        proto,
        passes_stripped_path: build.config.get("pass_stripped_path") == Some(&Value::Bool(true)),
        allowed_origin: allowed_origin.transpose()?,
    }))
}

impl GrpcWeb {
    /// Replaces the request by a gRPC call, or returns the step that ends the exchange.
    fn translate(&self, exchange: &mut Exchange<'_>) -> Result<WebCall, Step> {
        if self.passes_stripped_path && exchange.request_edits.path.is_none() {
            exchange.request_edits.path = exchange.details.upstream_path();
        }
        let content_type = exchange.header_values(&CONTENT_TYPE).next().cloned();
        let format = WebFormat::of(content_type.as_ref())?;
        let dialect = if format.is_framed { JsonDialect::of_frames(exchange) } else { JsonDialect::of(exchange) };
        let method = format.is_json.then(|| self.method(exchange)).transpose()?;
        let has_code = exchange.extensions.find::<MemberEdits>().is_some_and(|edits| edits.has_response_code);
        if has_code && format.is_json && format.is_framed {
            let text = "Lua code reads the responses of this route: send JSON without frames, as application/json";
            return Err(CallRefusal::unsupported_type(text).into());
        }
        let frames = format.grpc_body(exchange, method.map(|method| (method.input(), dialect)))?;
        request::send_as_grpc(exchange, frames);
        let is_framed = format.is_framed;
        let json = method.map(|method| JsonOutput { method: method.clone(), field: None, dialect, is_framed });
        if let Some(output) = json.as_ref().filter(|_| !is_framed) {
            json_response::prepare(output, exchange);
        }
        let known = self.proto.as_ref().and_then(|proto| proto.as_ref().ok()?.method(call_path(exchange)));
        let is_unary = known.is_some_and(|method| !method.is_server_streaming());
        Ok(WebCall { format, content_type, is_unary, json })
    }

    /// Returns the method that the request calls.
    fn method(&self, exchange: &Exchange<'_>) -> Result<&MethodDescriptor, Step> {
        let proto = self.proto.as_ref().ok_or_else(CallRefusal::without_proto)?;
        let proto = proto.as_ref().map_err(|reason| Step::Fail(reason.clone().into()))?;
        let path = call_path(exchange);
        let unknown = || CallRefusal::unknown_call(format!("Unknown path {:?}", String::from_utf8_lossy(path))).into();
        proto.method(path).ok_or_else(unknown)
    }

    /// Lets the client in a web page see an error that the gateway or a plugin has sent.
    fn show_error_to_page(&self, exchange: &mut Exchange<'_>, head: &ResponseHead) {
        let headers = exchange.request.header_map();
        let is_framed = || WebFormat::of(headers.get(CONTENT_TYPE)).is_ok_and(|format| format.is_framed);
        // `access` has not run if an earlier plugin has refused the call.
        if headers.contains_key(ORIGIN) && is_framed() && !head.headers.contains_key(&ALLOW_ORIGIN.header) {
            self.allow_origin(exchange);
        }
    }
}

fn call_path<'e>(exchange: &'e Exchange<'_>) -> &'e [u8] {
    exchange.request_edits.path.as_deref().unwrap_or(exchange.path)
}

impl Plugin for GrpcWeb {
    fn phases(&self) -> Phases {
        Phases { header_filter: true, body_filter: true, request_body_max: TEXT_BYTES_MAX, ..Phases::default() }
    }

    fn member_use(&self) -> MemberUse {
        MemberUse::Translates
    }

    fn allow_origin(&self, exchange: &mut Exchange<'_>) {
        exchange.response_headers.extend(self.allowed_origin.clone().map(|origin| (&ALLOW_ORIGIN, origin)));
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        self.allow_origin(exchange);
        if exchange.method() == Method::OPTIONS {
            return PREFLIGHT.respond(exchange);
        }
        match self.translate(exchange) {
            Ok(call) => exchange.extensions.insert(call),
            Err(step) => return step,
        }
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        cors::expose_headers(exchange, &mut head.headers);
        let call = exchange.extensions.remove::<WebCall>();
        if exchange.details.response_source() != Some(ResponseSource::Service) {
            if call.is_some_and(|call| call.json.is_some()) {
                json_response::check_replacement(exchange, head);
            }
            return self.show_error_to_page(exchange, head);
        }
        match call {
            Some(WebCall { format, json: Some(output), .. }) if !format.is_framed => {
                json_response::convert(output, exchange, head);
            }
            Some(WebCall { format, content_type: Some(content_type), is_unary, json }) => {
                head.headers.insert(CONTENT_TYPE, content_type);
                let response = WebResponse::new(format, is_unary, json, exchange, head);
                exchange.extensions.insert(response);
            }
            Some(_) | None => {}
        }
    }

    fn body_filter(&self, exchange: &mut Exchange<'_>, _: &ResponseHead) -> Option<Box<dyn BodyFilter>> {
        match exchange.extensions.remove::<WebResponse>() {
            Some(_) if json_response::is_replaced(exchange) => None,
            Some(response) => Some(Box::new(response)),
            None => json_response::take_filter(exchange),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
