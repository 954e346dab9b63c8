//! The plugin `correlation-id`: adds a header with a generated id to each request, unless the client sent one.

use std::cell::Cell;

use http::header::HeaderValue;
use serde::Deserialize;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::http1::spelled_name::SpelledName;
use tidegate_core::plugin::directory::uuid_header;
use tidegate_core::plugin::values::short_value;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, Step};
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_plugin_kit::decode::header_config::{spelled_header, spelled_response_header};
use tidegate_plugin_kit::fields::flag;
use uuid::Uuid;

/// The definition of `correlation-id`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `correlation-id`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "x-request-id request-id uuid tracing debugging",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOnIf(|config| config.is_on("echo_downstream")),
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "correlation-id",
    priority: 100_001,
    config: RecordSchema::of(&[
        Field::string("header_name").default(Literal::Str("Kong-Request-ID")),
        Field::string("generator").required().default(Literal::Str("uuid#counter")).checks(&[Check::OneOf(&[
            "uuid",
            "uuid#counter",
            "tracker",
        ])]),
        flag("echo_downstream", false).required(),
    ]),
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    header_name: Option<String>,
    generator: IdGenerator,
    echo_downstream: bool,
}

/// The format of generated ids.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
enum IdGenerator {
    /// A random UUID for each request.
    #[serde(rename = "uuid")]
    Uuid,
    /// `UUID#NUMBER`: a UUID that each worker thread creates once, and a number that increases with each id of the
    /// thread.
    #[serde(rename = "uuid#counter")]
    Counter,
    /// `ADDRESS-PORT-PROCESS-CONNECTION-REQUEST-TIME`: address and port that the client connected to, process id,
    /// number of the connection, number of the request on this connection, and Unix time in seconds.
    #[serde(rename = "tracker")]
    Tracker,
}

/// An instance of the plugin.
struct CorrelationId {
    /// The request header that contains the id.
    name: SpelledName,
    generator: IdGenerator,
    /// The response header that returns the id to the client. `None`: responses do not contain the id.
    response_name: Option<SpelledName>,
}

/// The id of an exchange, passed from `access` to `header_filter` in `Exchange::extensions`.
struct AssignedId(HeaderValue);

thread_local! {
    static WORKER: WorkerIds = WorkerIds { prefix: format!("{}#", Uuid::new_v4()).into(), generated: Cell::new(0) };
}

/// State of the generator `uuid#counter` in one worker thread.
struct WorkerIds {
    /// The UUID of the thread, followed by `#`.
    prefix: Box<str>,
    /// Number of ids that the thread has generated.
    generated: Cell<u64>,
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let name = config.header_name.ok_or("header_name is not set")?;
    Ok(Box::new(CorrelationId {
        response_name: if config.echo_downstream { spelled_response_header(&name)? } else { None },
        name: spelled_header(&name)?,
        generator: config.generator,
    }))
}

impl Plugin for CorrelationId {
    fn reads_request_map(&self) -> bool {
        false
    }

    fn phases(&self) -> Phases {
        Phases { header_filter: self.response_name.is_some(), ..Phases::default() }
    }

    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        // A copy of the id costs an allocation, so it is made only if a later phase reads it.
        let is_read_later = exchange.is_logged || self.response_name.is_some();
        let sent = exchange.header_bytes(&self.name).next().filter(|id| !id.is_empty());
        let id = match sent {
            Some(id) => is_read_later.then(|| HeaderValue::from_bytes(id).ok()).flatten(),
            None => {
                let id = self.generator.generate(exchange);
                let copy = is_read_later.then(|| id.clone());
                exchange.request_edits.headers.set_spelled_request_id(&self.name, id);
                copy
            }
        };
        let Some(id) = id else { return Step::Continue };
        if exchange.is_logged {
            let text = String::from_utf8_lossy(id.as_bytes()).into_owned();
            exchange.log_members.insert("correlation_id".to_owned(), text.into());
        }
        if self.response_name.is_some() {
            exchange.extensions.insert(AssignedId(id));
        }
        Step::Continue
    }

    fn header_filter(&self, exchange: &mut Exchange<'_>, head: &mut ResponseHead) {
        let Some(name) = &self.response_name else { return };
        let assigned = exchange.extensions.find().map(|AssignedId(id)| id.clone());
        // A request that ended before `access`, for example without a matching route, has no id yet.
        let sent = || exchange.request.header_map().get(self.name.header()).filter(|id| !id.is_empty()).cloned();
        let id = assigned.or_else(sent).unwrap_or_else(|| self.generator.generate(exchange));
        head.set_header(name, id);
    }
}

impl IdGenerator {
    fn generate(self, exchange: &Exchange<'_>) -> HeaderValue {
        match self {
            Self::Uuid => uuid_header(Uuid::new_v4()),
            Self::Counter => WORKER.with(|worker| {
                worker.generated.set(worker.generated.get() + 1);
                short_value::after_text(worker.prefix.as_bytes(), worker.generated.get())
            }),
            Self::Tracker => utf8_value(tracker(exchange)).unwrap_or(HeaderValue::from_static("-")),
        }
    }
}

/// Returns an id in the format of `IdGenerator::Tracker`.
fn tracker(exchange: &Exchange<'_>) -> String {
    let details = exchange.details;
    let address = details.local_ip().map_or_else(String::new, |address| address.to_string());
    let port = details.external_port();
    let process = std::process::id();
    let (connection, request) = details.connection_and_request_numbers();
    let seconds = exchange.now_ms / 1_000;
    let milliseconds = exchange.now_ms % 1_000;
    format!("{address}-{port}-{process}-{connection}-{request}-{seconds}.{milliseconds:03}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{ExchangeFixture, build_validated};

    /// Returns the id in the request to the upstream and the one in the response.
    fn run(config: Value, fixture: ExchangeFixture) -> (String, Option<String>) {
        let (plugin, mut fixture) = (build_validated("correlation-id", config).unwrap(), fixture);
        let mut head = ResponseHead::default();
        let mut exchange = fixture.exchange();
        assert!(matches!(plugin.access(&mut exchange), Step::Continue));
        plugin.header_filter(&mut exchange, &mut head);
        let echoed = head.headers.get("x-id").map(|id| id.to_str().unwrap().to_owned());
        (fixture.header("x-id").unwrap(), echoed)
    }

    #[test]
    fn ids_of_clients_are_kept_unless_empty() {
        let config = json!({"header_name": "X-Id", "echo_downstream": true});
        let (sent, echoed) = run(config.clone(), ExchangeFixture::get("/").with_header("x-id", "mine"));
        assert_eq!((sent.as_str(), echoed.as_deref()), ("mine", Some("mine")));
        let (sent, echoed) = run(config, ExchangeFixture::get("/").with_header("x-id", ""));
        assert!(!sent.is_empty() && echoed == Some(sent));
    }

    #[test]
    fn each_generator_has_its_format() {
        let id = |generator: &str| {
            let (sent, echoed) = run(json!({"header_name": "X-Id", "generator": generator}), ExchangeFixture::get("/"));
            assert_eq!(echoed, None);
            sent
        };
        assert_eq!(Uuid::try_parse(&id("uuid")).unwrap().get_version_num(), 4);
        assert_ne!(id("uuid"), id("uuid"));
        let (one, next) = (id("uuid#counter"), id("uuid#counter"));
        let ((worker, number), (same, following)) = (one.split_once('#').unwrap(), next.split_once('#').unwrap());
        assert!(Uuid::try_parse(worker).is_ok() && worker == same);
        assert_eq!(number.parse::<u64>().unwrap() + 1, following.parse::<u64>().unwrap());
        let process = std::process::id();
        assert_eq!(id("tracker"), format!("10.0.0.1-8000-{process}-7-3-1764000020.000"));
    }

    #[test]
    fn the_id_is_a_log_member_only_if_the_exchange_is_logged() {
        let plugin = build_validated("correlation-id", json!({"header_name": "X-Id"})).unwrap();
        for is_logged in [true, false] {
            let mut fixture = ExchangeFixture::get("/").with_header("x-id", "mine");
            let mut exchange = fixture.exchange();
            exchange.is_logged = is_logged;
            plugin.access(&mut exchange);
            assert_eq!(fixture.log_members.get("correlation_id"), is_logged.then(|| json!("mine")).as_ref());
        }
    }

    #[test]
    fn responses_without_access_get_an_id_too() {
        let plugin = build_validated("correlation-id", json!({"echo_downstream": true})).unwrap();
        let mut head = ResponseHead::default();
        plugin.header_filter(&mut ExchangeFixture::get("/").exchange(), &mut head);
        assert!(head.headers.contains_key("kong-request-id"));
    }
}
