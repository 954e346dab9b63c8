//! What one member of a request changes in the call of a provider.

use std::fmt;

use serde_json::{Value, json};

use crate::provider::members::Treatment;
use crate::tests::Forwarded;

/// The difference between the calls with a member and without it.
#[derive(Default)]
pub(super) struct Effect {
    /// The values that the provider gets only with the member, each with its place.
    changes: Vec<String>,
    /// As in `Forwarded`, with the member.
    dropped: String,
    refusal: Option<String>,
    /// Whether the member is inside one that is named or refused, so that the same happens without it.
    is_enclosed: bool,
}

impl Effect {
    pub(super) fn between(with: Result<Forwarded, String>, without: Result<Forwarded, String>) -> Self {
        match with {
            Err(refusal) => {
                let is_enclosed = without.is_err_and(|other| other == refusal);
                Self { refusal: Some(refusal), is_enclosed, ..Self::default() }
            }
            Ok(with) => {
                let without = without.unwrap();
                let mut changes = Vec::new();
                compare("path", &json!(with.path), &json!(without.path), &mut changes);
                compare("", &with.body, &without.body, &mut changes);
                let is_enclosed = changes.is_empty() && !with.dropped.is_empty() && with.dropped == without.dropped;
                Self { changes, dropped: with.dropped, refusal: None, is_enclosed }
            }
        }
    }

    /// Whether this is what the page says of a treatment of the member `name`.
    pub(super) fn is(&self, treatment: Treatment, name: &str) -> bool {
        let is_dropped = self.changes.is_empty() && self.refusal.is_none();
        match treatment {
            Treatment::Carried => !self.changes.is_empty() && self.dropped.is_empty(),
            Treatment::Fitted => !self.changes.is_empty() || !self.dropped.is_empty(),
            Treatment::Harmless => self.is_enclosed || (is_dropped && self.dropped.is_empty()),
            Treatment::Named => self.is_enclosed || (is_dropped && self.dropped == name),
            Treatment::Refused => self.refusal.as_ref().is_some_and(|refusal| refusal.starts_with("400")),
        }
    }
}

impl fmt::Display for Effect {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = self.changes.clone();
        if !self.dropped.is_empty() {
            parts.push(format!("names {}", self.dropped));
        }
        if let Some(refusal) = &self.refusal {
            // Without the name of the provider, so that equal reasons share a line.
            let reason = refusal.split_once("llm/v1/chat: ").map(|(_, reason)| reason);
            parts.push(format!("refused: {}", reason.unwrap_or(refusal.trim_start_matches("400 "))));
        }
        if parts.is_empty() {
            return formatter.write_str("nothing");
        }
        formatter.write_str(&parts.join("; "))
    }
}

/// Adds the places at which `new` differs from `old`. What is absent counts as null.
fn compare(place: &str, new: &Value, old: &Value, changes: &mut Vec<String>) {
    match (new, old) {
        _ if new == old => {}
        (Value::Object(members), Value::Object(old_members)) => {
            let removed = old_members.keys().filter(|name| !members.contains_key(*name));
            for name in members.keys().chain(removed) {
                compare(&format!("{place}.{name}"), &new[name], &old[name], changes);
            }
        }
        (Value::Array(elements), Value::Array(old_elements))
            if new[0] == old[0] || elements.len() == old_elements.len() =>
        {
            for at in 0..elements.len().max(old_elements.len()) {
                compare(&format!("{place}[{at}]"), &new[at], &old[at], changes);
            }
        }
        _ => changes.push(format!("{place} = {new}")),
    }
}
