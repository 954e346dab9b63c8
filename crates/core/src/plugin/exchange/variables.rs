//! The values of nginx's variables that only the proxy has, and those that plugins set.

use http::{HeaderMap, HeaderValue};

use crate::listen::access_log::UpstreamTry;
use crate::listen::access_log::values::ExchangeValue;
use crate::listen::access_log::variable::DeclaredVariables;
use crate::plugin::entry::HttpLatencies;

/// Supplies values while an exchange is in progress. Those of the response need `Plugin::reads_response_variables`.
pub trait VariableSource {
    /// Returns the value of a variable without the edits of plugins; `None` if the exchange has none yet.
    fn value(&self, variable: &ExchangeValue) -> Option<Vec<u8>>;

    fn progress(&self) -> ExchangeProgress;

    /// Returns the headers of the response as the upstream sent them.
    fn upstream_headers(&self) -> Option<&HeaderMap>;

    fn declared(&self) -> &DeclaredVariables;
}

/// The figures of an exchange so far.
#[derive(Clone, Debug, Default)]
pub struct ExchangeProgress {
    /// Start of the exchange in Unix milliseconds.
    pub started_at_ms: u64,
    pub tries: Vec<UpstreamTry>,
    /// Size of the request's head and of the received body in bytes.
    pub request_bytes: u64,
    /// Size of the response's head and of the sent body in bytes.
    pub response_bytes: u64,
    pub response_body_bytes: u64,
    pub latencies: HttpLatencies,
}

/// The values that a `VariableSource` had at one time.
#[derive(Clone, Debug, Default)]
pub struct StoredVariables {
    pub values: Vec<(ExchangeValue, Vec<u8>)>,
    pub progress: ExchangeProgress,
    pub upstream_headers: Option<HeaderMap>,
    pub declared: DeclaredVariables,
}

/// The variables that plugins have set, in `Exchange::extensions`.
#[derive(Clone, Debug, Default)]
pub struct VariableEdits {
    /// The names of `ExchangeValue::UpstreamAdded`, and their values; `None` removes the header.
    pub added_headers: Vec<(&'static str, Option<HeaderValue>)>,
    /// The names of `ExchangeValue::Declared`, and their values.
    pub declared: Vec<(Box<str>, Option<Vec<u8>>)>,
}

impl StoredVariables {
    /// Copies the values of the variables with fixed names.
    pub fn of(source: &dyn VariableSource) -> Self {
        let value = |variable: &ExchangeValue| Some((variable.clone(), source.value(variable)?));
        Self {
            values: ExchangeValue::with_fixed_names().filter_map(value).collect(),
            progress: source.progress(),
            upstream_headers: source.upstream_headers().cloned(),
            declared: source.declared().clone(),
        }
    }
}

impl VariableSource for StoredVariables {
    fn value(&self, variable: &ExchangeValue) -> Option<Vec<u8>> {
        self.values.iter().find(|(stored, _)| stored == variable).map(|(_, value)| value.clone())
    }

    fn progress(&self) -> ExchangeProgress {
        self.progress.clone()
    }

    fn upstream_headers(&self) -> Option<&HeaderMap> {
        self.upstream_headers.as_ref()
    }

    fn declared(&self) -> &DeclaredVariables {
        &self.declared
    }
}

impl VariableEdits {
    /// Returns the value that a plugin gave to a variable; `None` if none did, and `Some(None)` if one removed it.
    pub fn find(&self, variable: &ExchangeValue) -> Option<Option<&[u8]>> {
        if let ExchangeValue::UpstreamAdded(name) = variable {
            let (_, value) = self.added_headers.iter().find(|(set, _)| set == name)?;
            return Some(value.as_ref().map(HeaderValue::as_bytes));
        }
        let ExchangeValue::Declared(name) = variable else { return None };
        self.declared.iter().find(|(set, _)| set == name).map(|(_, value)| value.as_deref())
    }
}
