//! The plugin `request-termination`: responds with a fixed response, or with a description of the request.

mod echo;

use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::plugin::exchange::body_members::{MemberUse, RestrictedNames};
use tidegate_core::plugin::tools::NodeIdentity;
use tidegate_core::plugin::values::parameter::{ParameterValue, form_value};
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, Step,
};
use tidegate_entity::Doc;
use tidegate_entity::declare::check;
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, DocumentRule, Field, Literal, RecordSchema, Violation};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::config_view::shown;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::protection::{Protection, ProtectionKind};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::stranger::StrangerFate;
use tidegate_entity::kind::plugin_facts::weakening::{FieldRule, Weakening};
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::header_config::{final_status, header_name, header_value};
use tidegate_plugin_kit::decode::request_headers::spelled_values;
use tidegate_plugin_kit::fields::flag;

/// The definition of `request-termination`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `request-termination`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "blocking banning deny reject disable suspend downtime mock stub static fixed 403 503",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOnIf(|config| config.is_on("echo")),
    skips_streams: false,
    forwarding: Some(Forwarding {
        path: |config| {
            if config.text("trigger").is_some() { ForwardedPath::Unchanged } else { ForwardedPath::Answered }
        },
        ..Forwarding::UNCHANGED
    }),
    protection: Some(Protection {
        kind: ProtectionKind::Restriction,
        summary: |config| match config.text("trigger") {
            Some(trigger) => format!("status {} for requests with {}", config["status_code"], shown(trigger)),
            None => format!("status {} for all requests", config["status_code"]),
        },
        loophole: |config| config.text("trigger").map(|_| "requests without the trigger pass"),
        stranger: |config, _| match config.text("trigger") {
            Some(_) => StrangerFate::Passes,
            None => StrangerFate::NobodyPasses,
        },
        rules: &[
            FieldRule::Custom(&["trigger"], |_, new| {
                let how = format!("requests without {} pass", shown(new.text("trigger")?));
                Some(Weakening::certain("trigger", how))
            }),
            FieldRule::Perhaps(&FieldRule::Waiver("echo")),
            FieldRule::Harmless(&["status_code", "message", "content_type", "body"]),
        ],
    }),
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "request-termination",
    priority: 2,
    config: RecordSchema::of(&[
        Field::integer("status_code").required().default(Literal::Int(503)).checks(&[Check::Between(100, 599)]),
        Field::string("message"),
        Field::string("content_type"),
        Field::string("body"),
        flag("echo", false).required(),
        Field::string("trigger").checks(&[Check::Format(&format::HEADER_NAME)]),
    ]),
    rules: &[DocumentRule::Custom {
        name: "",
        fields: &["config"],
        check: |plugin| conflict(plugin).map(|text| Violation::Field("config", text.to_owned())).into_iter().collect(),
    }],
    ..PluginDeclaration::EMPTY
};

/// Returns an error if members of the config exclude each other.
fn conflict(plugin: &Doc) -> Option<&'static str> {
    let config = plugin.get("config")?;
    let is_set = |name: &str| config.get(name).is_some_and(check::is_nonempty);
    if is_set("message") && (is_set("content_type") || is_set("body")) {
        Some("message cannot be used with content_type or body")
    } else if is_set("content_type") && !is_set("body") {
        Some("content_type requires a body")
    } else if config.get("echo") == Some(&Value::Bool(true)) && is_set("body") {
        Some("echo cannot be used with content_type and body")
    } else {
        None
    }
}

/// Maximum length in bytes of a request body that the description contains. Longer bodies are left out.
const ECHOED_BODY_MAX: usize = 1 << 20;

#[derive(Deserialize)]
struct Config {
    status_code: u16,
    message: Option<String>,
    content_type: Option<String>,
    body: Option<String>,
    echo: bool,
    trigger: Option<String>,
}

/// An instance of the plugin.
struct RequestTermination {
    status: StatusCode,
    content: TerminationContent,
    /// `None`: all requests get the response.
    trigger: Option<TerminationTrigger>,
}

/// The headers and the body of the response. `Echo` stands for a JSON document that describes the request.
enum TerminationContent {
    Fixed { headers: Vec<(HeaderName, HeaderValue)>, body: Bytes },
    Echo { node: Arc<NodeIdentity>, message: Option<String> },
}

/// A header and a query argument. Only requests that have one of them get the response.
struct TerminationTrigger {
    header: HeaderName,
    argument: String,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let message = config.message.or_else(|| default_message(config.status_code).map(str::to_owned));
    let content = match (config.body, message) {
        (_, message) if config.echo => TerminationContent::Echo { node: Arc::clone(&build.tools.node), message },
        (Some(body), _) => {
            let content_type = config.content_type.map(|text| header_value(&text)).transpose()?;
            let headers = content_type.map(|value| (CONTENT_TYPE, value)).into_iter().collect();
            TerminationContent::Fixed { headers, body: body.into() }
        }
        (None, Some(message)) => {
            TerminationContent::Fixed { headers: vec![JSON], body: json!({"message": message}).to_string().into() }
        }
        (None, None) => TerminationContent::Fixed { headers: Vec::new(), body: Bytes::new() },
    };
    let trigger = config.trigger.map(TerminationTrigger::new).transpose()?;
    Ok(Box::new(RequestTermination { status: final_status(config.status_code)?, content, trigger }))
}

const JSON: (HeaderName, HeaderValue) = (CONTENT_TYPE, HeaderValue::from_static("application/json; charset=utf-8"));

/// Returns Kong's message for a status.
fn default_message(status_code: u16) -> Option<&'static str> {
    Some(match status_code {
        401 => "Unauthorized",
        404 => "Not found",
        405 => "Method not allowed",
        500 => "An unexpected error occurred",
        502 => "Bad Gateway",
        503 => "Service unavailable",
        _ => return None,
    })
}

impl Plugin for RequestTermination {
    fn may_refuse(&self) -> bool {
        self.status.as_u16() >= 400
    }

    fn phases(&self) -> Phases {
        let request_body_max = match self.content {
            TerminationContent::Fixed { .. } => 0,
            TerminationContent::Echo { .. } => ECHOED_BODY_MAX,
        };
        Phases { request_body_max, ..Phases::default() }
    }

    /// The trigger may be in the query, so it is judged before `grpc-gateway` moves the query into a message.
    fn member_use(&self) -> MemberUse {
        if self.trigger.is_some() { MemberUse::RestrictsRequest(RestrictedNames::default()) } else { MemberUse::None }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        if self.trigger.as_ref().is_some_and(|trigger| !trigger.is_in(exchange)) {
            return Step::Continue;
        }
        let (headers, body) = match &self.content {
            TerminationContent::Fixed { headers, body } => (headers.clone(), body.clone()),
            TerminationContent::Echo { node, message } => {
                (vec![JSON], echo::document(exchange, node, message.as_deref()).into())
            }
        };
        Step::Respond(PluginResponse::Exit { status: self.status, headers, body })
    }
}

impl TerminationTrigger {
    fn new(text: String) -> Result<Self, String> {
        Ok(Self { header: header_name(&text.replace('_', "-"))?, argument: text })
    }

    fn is_in(&self, exchange: &Exchange<'_>) -> bool {
        spelled_values(exchange, &self.header).next().is_some()
            || form_value(exchange.query(), &self.argument) != ParameterValue::Missing
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
