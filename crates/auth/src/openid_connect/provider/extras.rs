//! Further headers and arguments for the provider's endpoints: configured ones, and those copied from the request.

use http::{HeaderMap, HeaderName};
use tidegate_core::plugin::tools::outbound::secret_header_value;

use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::request::RequestParameters;

/// What is added to one call.
#[derive(Clone, Default)]
pub(crate) struct CallAdditions {
    pub(crate) headers: HeaderMap,
    arguments: Vec<(String, String)>,
}

/// The options `PREFIX_names`, `PREFIX_values` and `PREFIX_client` of one endpoint.
#[derive(Default)]
pub(crate) struct EndpointExtras {
    configured: CallAdditions,
    copied_headers: Vec<HeaderName>,
    copied_arguments: Vec<String>,
}

impl EndpointExtras {
    /// `headers` and `arguments` are the prefixes of the options.
    pub(crate) fn new(config: &EngineConfig, headers: Option<&str>, arguments: &str) -> Result<Self, String> {
        let list = |suffix: &str| config.texts(&format!("{arguments}_{suffix}"));
        let mut extras = Self { copied_arguments: list("client"), ..Self::default() };
        extras.configured.arguments = list("names").into_iter().zip(list("values")).collect();
        if let Some(prefix) = headers {
            extras.configured.headers = configured_headers(config, prefix)?;
            extras.copied_headers = config.header_names(&format!("{prefix}_client"))?;
        }
        Ok(extras)
    }

    pub(crate) fn also_copying(mut self, arguments: Vec<String>) -> Self {
        self.copied_arguments.extend(arguments);
        self
    }

    pub(crate) fn depends_on_request(&self) -> bool {
        !self.copied_headers.is_empty() || !self.copied_arguments.is_empty()
    }

    /// Returns the additions for a request. A client cannot replace a configured value.
    pub(crate) fn of(&self, request: &RequestParameters<'_, '_>) -> CallAdditions {
        let mut additions = self.configured.clone();
        for name in self.copied_headers.iter().filter(|name| !self.configured.headers.contains_key(*name)) {
            additions.headers.extend(request.exchange.header_values(name).next().map(|it| (name.clone(), it.clone())));
        }
        for name in self.copied_arguments.iter().filter(|name| !self.configured.has(name)) {
            additions.arguments.extend(request.anywhere(name).map(|value| (name.clone(), value)));
        }
        additions
    }
}

impl CallAdditions {
    /// Returns an encoded form. The additions replace arguments of `defaults`, but none of `own`. Empty values are left out.
    pub(crate) fn form(&self, own: &[(&str, &str)], defaults: &[(&str, &str)]) -> String {
        let added = self.arguments.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let added = added.filter(|(name, _)| own.iter().all(|(other, _)| other != name));
        let defaults = defaults.iter().copied().filter(|(name, _)| !self.has(name));
        let arguments = own.iter().copied().chain(added).chain(defaults).filter(|(_, value)| !value.is_empty());
        form_urlencoded::Serializer::new(String::new()).extend_pairs(arguments).finish()
    }

    fn has(&self, name: &str) -> bool {
        self.arguments.iter().any(|(other, _)| other == name)
    }
}

/// Returns the headers in the options `PREFIX_names` and `PREFIX_values`.
pub(crate) fn configured_headers(config: &EngineConfig, prefix: &str) -> Result<HeaderMap, String> {
    let option = format!("{prefix}_values");
    let pairs = config.header_names(&format!("{prefix}_names"))?.into_iter().zip(config.texts(&option));
    pairs.map(|(name, value)| Ok((name, secret_header_value(&option, &value)?))).collect()
}

/// Returns a URL or request target with further arguments after its own.
pub(crate) fn with_query(url: &str, arguments: &str) -> String {
    match (arguments.is_empty(), url.contains('?')) {
        (true, _) => url.to_owned(),
        (false, true) => format!("{url}&{arguments}"),
        (false, false) => format!("{url}?{arguments}"),
    }
}
