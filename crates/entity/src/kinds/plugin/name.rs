//! The name of a plugin entity: a plugin, and perhaps a label, as in `rate-limiting.login`.
//!
//! Instances with equal names replace each other by their scopes. Instances with different names all run.

/// Maximum length of a label. Labels are part of header names and of the names of counters.
const LABEL_BYTES_MAX: usize = 40;

/// The parts of a name. They sort in the order in which the instances of one plugin run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PluginName<'a> {
    pub plugin: &'a str,
    pub label: Option<&'a str>,
}

impl<'a> PluginName<'a> {
    /// Splits a name at its first dot. The name of a custom plugin can have dots too, so whoever looks a plugin up tries
    /// the whole name first.
    pub fn split(name: &'a str) -> Self {
        match name.split_once('.') {
            Some((plugin, label)) => Self { plugin, label: Some(label) },
            None => Self { plugin: name, label: None },
        }
    }

    /// Returns the plugin if the name has a valid label.
    pub fn labelled_plugin(name: &'a str) -> Option<&'a str> {
        let Self { plugin, label } = Self::split(name);
        label.is_some_and(is_label).then_some(plugin)
    }
}

/// Lower case only, so that no two labels look alike or give the same header name.
fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_');
    (1..=LABEL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// Returns the rule of `is_label` as a regular expression, for a description of the Admin API.
pub fn label_pattern() -> String {
    format!("[a-z0-9_-]{{1,{LABEL_BYTES_MAX}}}")
}

/// Returns the rule of `is_label`, for an error.
pub(crate) fn label_rule() -> String {
    format!("a label has 1 to {LABEL_BYTES_MAX} lower-case letters, digits, '-' and '_'")
}
