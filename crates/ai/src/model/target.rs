//! A model with its route type, credentials and logging, and the templates in its config.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::tools::Tools;
use tidegate_plugin_kit::fields::null_as_default;

use crate::client::request::RouteType;
use crate::model::auth::{Auth, AuthConfig};
use crate::model::calibration::PromptCalibration;
use crate::model::endpoint::{Model, environment_variable};
use crate::model::name::ModelName;
use crate::model::options::{ModelConfig, Prices};
use crate::model::visibility::VisibilityTable;

/// The members that `ai-proxy`, a target of `ai-proxy-advanced` and `llm` of a transformer have.
#[derive(Deserialize)]
pub(crate) struct TargetConfig {
    route_type: RouteType,
    #[serde(default, deserialize_with = "null_as_default")]
    auth: AuthConfig,
    model: Value,
    #[serde(default, deserialize_with = "null_as_default")]
    logging: Logging,
}

#[derive(Clone, Copy, Default, Deserialize)]
pub(crate) struct Logging {
    pub log_statistics: bool,
    pub log_payloads: bool,
}

pub(crate) struct ModelTarget {
    pub route_type: RouteType,
    pub auth: Auth,
    pub logging: Logging,
    /// The name under which clients ask for the model, in place of its own.
    pub alias: Option<String>,
    pub calibration: PromptCalibration,
    pub visibility: VisibilityTable,
    /// The prices of the named models of all targets of the plugin.
    pub price_list: Arc<[(ModelName, Prices)]>,
    model: ModelSource,
}

enum ModelSource {
    Fixed(Arc<Model>),
    /// The config, which has templates such as `$(headers.x-model)`.
    Templated(Value),
}

impl TargetConfig {
    /// Returns a text that names the model and its server, without prices and keys, which change.
    pub(crate) fn identity(&self) -> String {
        let model = &self.model;
        let options = &self.model["options"];
        json!([model["provider"], model["name"], options["upstream_url"], options["azure_instance"]]).to_string()
    }
}

impl ModelTarget {
    pub(crate) fn new(config: TargetConfig, tools: &Tools) -> Result<Self, String> {
        let model = ModelConfig::deserialize(&config.model).map_err(|error| error.to_string())?;
        let region = model.options.bedrock.aws_region.as_deref().filter(|region| !region.contains("$("));
        let auth = Auth::new(config.auth, (model.provider, region), &tools.outbound, &environment_variable)?;
        let alias = config.model["model_alias"].as_str().map(str::to_owned);
        let model = match config.model.to_string().contains("$(") {
            true => ModelSource::Templated(config.model),
            false => ModelSource::Fixed(Arc::new(Model::new(model)?)),
        };
        let route_type = config.route_type;
        let logging = config.logging;
        Ok(Self {
            route_type,
            auth,
            logging,
            alias,
            calibration: PromptCalibration::default(),
            visibility: VisibilityTable::default(),
            price_list: Arc::default(),
            model,
        })
    }

    /// Returns the model for a request. The error is for the client.
    pub(crate) fn model(&self, exchange: &Exchange<'_>) -> Result<Arc<Model>, String> {
        match &self.model {
            ModelSource::Fixed(model) => Ok(Arc::clone(model)),
            ModelSource::Templated(config) => {
                let mut config = config.clone();
                fill(&mut config["name"], false, exchange)?;
                fill(&mut config["options"], true, exchange)?;
                Model::new(ModelConfig::deserialize(config).map_err(|error| error.to_string())?).map(Arc::new)
            }
        }
    }

    /// Returns the entry of this target for `price_list`.
    pub(crate) fn listed_prices(&self) -> Option<(ModelName, Prices)> {
        let ModelSource::Fixed(model) = &self.model else { return None };
        let prices = Some(model.options.prices).filter(|prices| prices.are_known(false))?;
        Some((ModelName::new(model.name.as_deref()?), prices))
    }

    /// Returns the prices of the model `name`, if a target of the plugin has them.
    pub(crate) fn prices_of(&self, name: &str) -> Option<Prices> {
        let name = ModelName::new(name);
        let list = || self.price_list.iter();
        let found = list().find(|(own, _)| *own == name).or_else(|| list().find(|(own, _)| own.overlaps(&name)));
        found.map(|(_, prices)| *prices)
    }

    /// Returns the name of the model, if it does not depend on the request.
    pub(crate) fn name(&self) -> Option<&str> {
        match &self.model {
            ModelSource::Fixed(model) => model.name.as_deref(),
            ModelSource::Templated(config) => config["name"].as_str().filter(|name| !name.contains("$(")),
        }
    }
}

/// Replaces the templates in all strings. `is_address`: whether they may become part of a URL, in which a client's value
/// must not end the host or leave the path.
fn fill(value: &mut Value, is_address: bool, exchange: &Exchange<'_>) -> Result<(), String> {
    let text = match value {
        Value::Object(members) => return members.values_mut().try_for_each(|it| fill(it, is_address, exchange)),
        Value::String(text) => text,
        _ => return Ok(()),
    };
    let mut parts = text.split("$(");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let parsed = part.split_once(')').and_then(|(expression, rest)| Some((expression.split_once('.')?, rest)));
        let ((source, key), rest) = parsed.ok_or("cannot parse expression for a field of the model")?;
        let found = lookup(source, key, exchange).filter(|found| !found.is_empty());
        let found = found.ok_or_else(|| format!("{source} key {key} was not provided"))?;
        let is_plain = found.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if is_address && (!is_plain || found.starts_with('.')) {
            return Err(format!("{source} key {key} may contain only letters, digits, '-', '_' and '.'"));
        }
        filled.extend([found.as_str(), rest]);
    }
    *text = filled;
    Ok(())
}

fn lookup(source: &str, key: &str, exchange: &Exchange<'_>) -> Option<String> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    match source {
        "headers" => [key.to_owned(), key.replace('_', "-")].into_iter().find_map(|name| {
            let name: http::HeaderName = name.parse().ok()?;
            exchange.header_values(&name).next().map(|value| text(value.as_bytes()))
        }),
        "query_params" => {
            form_urlencoded::parse(exchange.query()).find(|(name, _)| name == key).map(|it| it.1.into_owned())
        }
        "uri_captures" => {
            let captures = exchange.details.captures()?;
            captures.by_name(key).or_else(|| captures.by_number(key.parse().ok()?)).map(text)
        }
        _ => None,
    }
}
