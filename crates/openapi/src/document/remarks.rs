//! The warnings of a translation. Each appears once, with all places to which it applies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use tidegate_entity::syntax::excerpt::shorten;

/// The places by warning. A place is an operation such as `GET /pets`, or a JSON pointer.
#[derive(Default)]
pub(crate) struct Remarks(BTreeMap<String, BTreeSet<String>>);

impl Remarks {
    pub(crate) fn add(&mut self, warning: impl Into<String>, place: &str) {
        self.0.entry(warning.into()).or_default().insert(shorten(place).into_owned());
    }
}

impl fmt::Display for Remarks {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (warning, places) in &self.0 {
            writeln!(out, "warning: {}", without_controls(warning))?;
            for place in places {
                writeln!(out, "  {}", without_controls(place))?;
            }
        }
        Ok(())
    }
}

/// Returns a text of the document in a form that cannot control a terminal.
pub(crate) fn without_controls(text: &str) -> String {
    text.replace(char::is_control, "")
}
