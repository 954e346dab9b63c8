//! Operations on the headers of a response.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::decode::header_config::{changeable_response_header, header_value};
use crate::fields::split_pair;
use crate::transform::response_transformer::config::Config;

/// The header operations of one instance.
pub(super) struct HeaderOperations {
    remove: Box<[HeaderName]>,
    /// Old and new names.
    rename: Box<[(HeaderName, HeaderName)]>,
    replace: Box<[(HeaderName, HeaderValue)]>,
    add: Box<[(HeaderName, HeaderValue)]>,
    append: Box<[(HeaderName, HeaderValue)]>,
}

impl HeaderOperations {
    pub(super) fn new(config: &Config) -> Result<Self, String> {
        // A name that no header can have is accepted and ignored.
        let removed = config.remove.headers.iter().map(|name| split_pair(name).0);
        let mut rename = Vec::new();
        for (old, new) in config.rename.headers.iter().map(|pair| split_pair(pair)) {
            rename.extend(changeable_response_header(old)?.zip(changeable_response_header(new)?));
        }
        Ok(Self {
            remove: removed.filter_map(|name| changeable_response_header(name).ok()?).collect(),
            rename: rename.into(),
            replace: values(&config.replace.headers)?,
            add: values(&config.add.headers)?,
            append: values(&config.append.headers)?,
        })
    }

    /// Whether headers are removed, renamed or replaced.
    pub(super) fn restricts(&self) -> bool {
        !(self.remove.is_empty() && self.rename.is_empty() && self.replace.is_empty())
    }

    /// Performs all operations. As in Kong, an operation that depends on whether a header exists looks at the headers
    /// as they were before the first operation.
    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        let added: SmallVec<[_; 4]> = self.add.iter().filter(|(name, _)| !headers.contains_key(name)).collect();
        self.restrict(headers);
        for (name, value) in added {
            headers.insert(name, value.clone());
        }
        for (name, value) in &self.append {
            headers.append(name, value.clone());
        }
    }

    /// Performs the operations `remove`, `rename` and `replace`.
    pub(super) fn restrict(&self, headers: &mut HeaderMap) {
        let renamed = self.rename.iter().map(|(old, new)| (old, new, headers.get_all(old).iter().cloned().collect()));
        let renamed: SmallVec<[(_, _, SmallVec<[HeaderValue; 1]>); 2]> = renamed.collect();
        let replaced: SmallVec<[_; 4]> = self.replace.iter().filter(|(name, _)| headers.contains_key(name)).collect();
        for name in &self.remove {
            headers.remove(name);
        }
        for (old, new, values) in renamed.into_iter().filter(|(_, _, values)| !values.is_empty()) {
            headers.remove(old);
            headers.remove(new);
            values.into_iter().for_each(|value| _ = headers.append(new, value));
        }
        for (name, value) in replaced {
            headers.insert(name, value.clone());
        }
    }
}

/// Parses `NAME:VALUE` pairs. Pairs without a value have no effect.
fn values(pairs: &[String]) -> Result<Box<[(HeaderName, HeaderValue)]>, String> {
    let mut parsed = Vec::with_capacity(pairs.len());
    for (name, value) in pairs.iter().map(|pair| split_pair(pair)).filter(|(_, value)| !value.is_empty()) {
        parsed.extend(changeable_response_header(name)?.zip(Some(header_value(value)?)));
    }
    Ok(parsed.into())
}
