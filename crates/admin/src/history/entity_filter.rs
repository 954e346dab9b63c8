//! The argument `entity` of `GET /history`: a name, an id, a `custom_id`, or `KIND/NAME` as the command prints it.

use std::collections::BTreeSet;

use tidegate_entity::Kind;
use tidegate_entity::history::lines::ChangeLine;
use uuid::Uuid;

pub(super) struct EntityFilter {
    /// The possible meanings of the text. There are several, because a username may contain a slash.
    readings: Vec<Reading>,
    /// The consumers that have or had one of the `custom_ids`.
    pub consumers: BTreeSet<Uuid>,
}

struct Reading {
    kind: Option<Kind>,
    /// A name or an id.
    key: String,
    /// Kind and name of the entity that it belongs to.
    parent: Option<(String, String)>,
}

impl EntityFilter {
    pub(super) fn new(text: &str) -> Self {
        let with_parent = text.split_once(" of ").and_then(|(own, parent)| {
            let parent = Reading::with_kind(parent)?;
            Some(Reading { parent: Some((parent.kind?.name.to_owned(), parent.key)), ..Reading::with_kind(own)? })
        });
        let whole = Reading { kind: None, key: text.to_owned(), parent: None };
        let readings = [Some(whole), Reading::with_kind(text), with_parent];
        Self { readings: readings.into_iter().flatten().collect(), consumers: BTreeSet::new() }
    }

    /// Returns the texts that may be meant as a `custom_id`.
    pub(super) fn custom_ids(&self) -> impl Iterator<Item = &str> {
        let of_consumers = self.readings.iter().filter(|reading| reading.kind.is_none_or(|it| it == Kind::CONSUMERS));
        of_consumers.map(|reading| reading.key.as_str())
    }

    /// Parses a line if it changes a consumer that had one of the `custom_ids`, before or after.
    pub(super) fn change_with_custom_id<'t>(&self, text: &'t str) -> Option<ChangeLine<'t>> {
        self.custom_ids().filter(|key| may_contain(text, key)).find_map(|key| {
            let line = ChangeLine::parse(text).filter(|line| line.kind == Kind::CONSUMERS.name)?;
            let (_, before, after) = line.states()?;
            before.iter().chain(&after).any(|doc| doc.get("custom_id").is_some_and(|own| own == key)).then_some(line)
        })
    }

    /// Whether a change is of the entity, or of one that belongs to it. `text` is its line.
    pub(super) fn admits(&self, line: &ChangeLine<'_>, text: &str) -> bool {
        self.readings.iter().any(|reading| may_contain(text, &reading.key) && reading.admits(line, text))
            || self.consumers.iter().any(|id| refers(text, &id.to_string()))
    }
}

impl Reading {
    fn with_kind(text: &str) -> Option<Self> {
        let (kind, key) = text.trim_start_matches('/').split_once('/')?;
        Some(Self { kind: Some(find_kind(kind)?), key: key.to_owned(), parent: None })
    }

    fn admits(&self, line: &ChangeLine<'_>, text: &str) -> bool {
        let names = line.names();
        if self.parent.is_some() && self.parent != names.parent {
            return false;
        }

        let is_meant = |kind: &str, name: &str| name == self.key && self.kind.is_none_or(|own| own.name == kind);
        names.name.iter().chain(&names.former).any(|name| is_meant(line.kind, name))
            || names.parent.is_some_and(|(kind, name)| is_meant(&kind, &name))
            || (Uuid::try_parse(&self.key).is_ok() && refers(text, &self.key))
    }
}

/// Returns the kind with this name, or with this path in the Admin API.
pub(super) fn find_kind(name: &str) -> Option<Kind> {
    Kind::named_or_record(name).or_else(|| Kind::all().iter().copied().find(|kind| kind.path == Some(name)))
}

/// Only quotation marks, backslashes and control characters are escaped in a line.
fn may_contain(line: &str, key: &str) -> bool {
    line.contains(key) || key.contains(['"', '\\'])
}

/// Whether a line has an id as its own or in a foreign key. Not anywhere in the line, where it may be a secret.
fn refers(line: &str, id: &str) -> bool {
    line.contains(&format!("\t{id}\t")) || line.contains(&format!("{{\"id\":\"{id}\"}}"))
}
