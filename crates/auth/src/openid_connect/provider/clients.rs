//! The clients as which the gateway is registered at the provider, and their authentication (RFC 6749 §2.3).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::HeaderValue;
use percent_encoding::utf8_percent_encode;
use serde::Deserialize;
use tidegate_core::plugin::values::parameter::ENCODED_ARGUMENT;
use tidegate_core::plugin::values::utf8_value::utf8_value;

use crate::openid_connect::config::{EngineConfig, of_client};
use crate::openid_connect::request::RequestParameters;

/// How a client authenticates. The declaration refuses the other methods of Kong.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ClientAuthMethod {
    ClientSecretBasic,
    ClientSecretPost,
    None,
}

#[derive(Clone)]
pub(crate) struct ProviderClient {
    pub(crate) id: String,
    pub(crate) secret: Option<String>,
    pub(crate) method: ClientAuthMethod,
}

/// The configured clients. Other options refer to one by its position.
pub(crate) struct ProviderClients {
    pub(crate) all: Vec<ProviderClient>,
    /// Name of the parameter with which a request selects a client.
    selector: String,
}

impl ProviderClients {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        let secrets = config.texts("client_secret");
        let methods = config.list("client_auth")?;
        let client = |(position, id): (usize, String)| ProviderClient {
            id,
            secret: of_client(&secrets, position).cloned(),
            method: of_client(&methods, position).copied().unwrap_or(ClientAuthMethod::ClientSecretBasic),
        };
        let all = config.texts("client_id").into_iter().enumerate().map(client).collect();
        Ok(Self { all, selector: config.text("client_arg").unwrap_or_default() })
    }

    /// Returns the position of the client that a request names by its id or its number; by default the first.
    pub(crate) fn select(&self, request: &RequestParameters<'_, '_>) -> usize {
        let named = (self.all.len() > 1).then(|| request.anywhere(&self.selector)).flatten();
        let by_number = |name: &str| name.parse::<usize>().ok()?.checked_sub(1).filter(|at| *at < self.all.len());
        named.and_then(|name| self.position(&name).or_else(|| by_number(&name))).unwrap_or_default()
    }

    pub(crate) fn position(&self, id: &str) -> Option<usize> {
        self.all.iter().position(|client| client.id == id)
    }

    /// Returns the id of the client at a position; an empty one if no client is configured.
    pub(crate) fn id(&self, position: usize) -> &str {
        self.all.get(position).map_or("", |client| &client.id)
    }
}

impl ProviderClient {
    /// Adds the client's credentials to `arguments`, or returns them as the value of `Authorization`.
    pub(crate) fn authenticate<'c>(
        &'c self,
        method: Option<ClientAuthMethod>,
        arguments: &mut Vec<(&'c str, &'c str)>,
    ) -> Option<HeaderValue> {
        match (method.unwrap_or(self.method), self.secret.as_deref()) {
            (ClientAuthMethod::ClientSecretBasic, Some(secret)) => {
                let [id, secret] = [self.id.as_str(), secret].map(|text| utf8_percent_encode(text, ENCODED_ARGUMENT));
                let mut value = utf8_value(format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")))).ok()?;
                value.set_sensitive(true);
                return Some(value);
            }
            (ClientAuthMethod::ClientSecretPost, Some(secret)) => {
                arguments.extend([("client_id", self.id.as_str()), ("client_secret", secret)]);
            }
            (ClientAuthMethod::None, _) | (_, None) => arguments.push(("client_id", &self.id)),
        }
        None
    }
}
