//! The members of a request that do not reach the provider, for the header that names them.

use std::cell::RefCell;

use http::HeaderValue;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tidegate_core::plugin::values::utf8_value::utf8_value;

/// Maximum length of the header in bytes. Proxies in front of the gateway may allow only 4 KiB for all headers.
const HEADER_BYTES_MAX: usize = 1_024;
/// Maximum number of characters of one name.
const NAME_CHARS_MAX: usize = 64;
/// Stands for the names that do not fit.
const MORE: &str = "...";
const SEPARATOR: &str = ", ";
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');

/// Distinct names, percent-encoded and joined by commas.
#[derive(Debug, Default)]
pub(crate) struct DroppedMembers(RefCell<String>);

impl DroppedMembers {
    pub(crate) fn add(&self, name: &str) {
        let list = &mut *self.0.borrow_mut();
        let name: String = name.chars().take(NAME_CHARS_MAX).collect();
        let name = utf8_percent_encode(&name, ENCODED).to_string();
        let fits = list.len() + name.len() + 2 * SEPARATOR.len() + MORE.len() <= HEADER_BYTES_MAX;
        let is_listed = |name: &str| list.split(SEPARATOR).any(|listed| listed == name);
        if !is_listed(&name) && (fits || !is_listed(MORE)) {
            list.extend([if list.is_empty() { "" } else { SEPARATOR }, if fits { &name } else { MORE }]);
        }
    }

    /// Returns `None` if no member was dropped.
    pub(crate) fn into_header(self) -> Option<HeaderValue> {
        utf8_value(self.0.into_inner()).ok().filter(|list| !list.is_empty())
    }
}
