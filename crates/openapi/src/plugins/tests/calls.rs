//! Test helper: builds a validation plugin from its config, and runs requests through it.

use bytes::Bytes;
use http::HeaderName;
use serde_json::{Value, json};
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_core::plugin::{Exchange, Plugin, PluginDefinition, Step};
use tidegate_entity::Kind;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_entity::syntax::path_readings::request_path;
use tidegate_entity::write::{Intent, prepare_standalone};
use tidegate_plugin_kit::testing::{ExchangeFixture, describe, instances};

use crate::plugins::oas_validation;

pub(super) const JSON: &str = "Content-Type: application/json";

pub(super) struct TestedPlugin(Box<dyn Plugin>);

impl TestedPlugin {
    /// Validates a config as the Admin API does. Refusals have their details.
    pub(super) fn new(definition: &'static PluginDefinition, mut config: Value) -> Result<Self, String> {
        config["verbose_response"] = true.into();
        let entity = json!({"name": definition.declaration.name, "config": config}).as_object().unwrap().clone();
        let plugins = Plugins::new([definition.declaration]);
        let checked = prepare_standalone(Kind::PLUGINS, entity, Intent::Insert, &plugins, 1);
        let config = checked.map_err(|error| format!("{error:?}"))?.doc()["config"].as_object().unwrap().clone();
        instances::build_global(definition, &config, &Tools::none(), None).map(Self)
    }

    /// `rest`: a document in YAML without its version.
    pub(super) fn of_document(version: &str, rest: &str) -> Result<Self, String> {
        Self::new(&oas_validation::PLUGIN, json!({"api_spec": format!("openapi: {version}\n{rest}")}))
    }

    /// Returns an instance whose only operation is `POST /` with a JSON body. `components`: a map in YAML.
    pub(super) fn of_schema(version: &str, schema: &str, components: &str) -> Result<Self, String> {
        let body = format!("{{required: true, content: {{application/json: {{schema: {schema}}}}}}}");
        let rest = format!("paths: {{/: {{post: {{requestBody: {body}}}}}}}\ncomponents: {{schemas: {components}}}");
        Self::of_document(version, &rest)
    }

    /// Runs a request such as `GET /orders?limit=5` through the plugin. Returns `continue` if it passes, and otherwise the
    /// status and the message.
    pub(super) fn send(&self, line: &str, headers: &[&str], body: impl AsRef<[u8]>) -> String {
        let (method, target) = line.split_once(' ').unwrap();
        let mut fixture = ExchangeFixture::get(target);
        fixture.request.method = method.parse().unwrap();
        for (name, value) in headers.iter().map(|header| header.split_once(": ").unwrap()) {
            fixture.request.headers.append(name.parse::<HeaderName>().unwrap(), utf8_value(value).unwrap());
        }
        fixture.body = Some(Bytes::copy_from_slice(body.as_ref()));

        let path = request_path(target.split('?').next().unwrap().as_bytes());
        fixture.request_edits.path = Some(path.to_vec());

        let mut step = self.0.access(&mut Exchange { path: &path, ..fixture.exchange() });
        while let Step::Wait(wait) = step {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
            step = runtime.block_on(wait)(&mut fixture.exchange());
        }
        describe(&step)
    }

    pub(super) fn post(&self, body: &str) -> String {
        self.send("POST /", &[JSON], body)
    }
}

/// `expected`: a part of the refusal; empty if the request passes.
#[track_caller]
pub(super) fn assert_outcome(outcome: &str, expected: &str, case: &str) {
    let is_right = if expected.is_empty() { outcome == "continue" } else { outcome.contains(expected) };
    assert!(is_right, "{case}: expected {expected:?}, but got {outcome:?}");
}
