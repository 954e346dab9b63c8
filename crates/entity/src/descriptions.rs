//! One sentence about each kind of entity and each of its fields, for `/schemas/*` and the generated references.
//!
//! The sentences are in files named `descriptions.txt` beside the declarations. Those of plugins have the same format:
//!
//! ```text
//! # A comment.
//! [@queue] Sentence about a field that several sections share.
//! max_entries: Sentence about a member of the shared field.
//!
//! [http-log] Sentence about the kind or plugin.
//! dotted.path: Sentence about a field.
//! other.path: ! Sentence about a field that has no effect.
//! queue = @queue
//! ```
//!
//! `PATH = @NAME` copies a shared section to a path; without a path, its members become fields of the section itself. A
//! shared section must come before its uses. Elements of lists and maps add no segment to a path.
//!
//! The sentences are not members of `Field`, because other crates construct that struct, so it cannot gain a member.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use crate::declare::{Field, FieldType};

static KINDS: LazyLock<Descriptions> = LazyLock::new(|| {
    Descriptions::parse(&[include_str!("kinds/descriptions.txt"), include_str!("kinds/credentials/descriptions.txt")])
});

/// Precedes the sentence of a field that exists only because Kong has it.
const NO_EFFECT: &str = "! ";

/// The sentences of a set of files.
#[derive(Debug, Default)]
pub struct Descriptions {
    /// Paths with their sentences, by the name of the section.
    sections: BTreeMap<&'static str, Vec<(String, &'static str)>>,
    /// Lines that do not have the format.
    invalid_lines: Vec<&'static str>,
}

/// Returns the sentence about the field at the dotted `path` of a kind, such as `services`. The empty path gives the
/// sentence about the kind itself.
pub fn of_kind(kind_name: &str, path: &str) -> Option<&'static str> {
    KINDS.find(kind_name, path)
}

/// Whether the field at the dotted `path` of a kind changes anything.
pub fn has_effect_in_kind(kind_name: &str, path: &str) -> bool {
    KINDS.has_effect(kind_name, path)
}

/// Returns `fields` and all fields inside of them with their dotted paths, each before its members.
pub fn nested_fields(fields: &'static [Field]) -> Vec<(String, &'static Field)> {
    let with_members = |field: &'static Field| {
        let members = nested_fields(members(field)).into_iter().map(|(path, inner)| (joined(field.name, &path), inner));
        std::iter::once((field.name.to_owned(), field)).chain(members)
    };
    fields.iter().flat_map(with_members).collect()
}

impl Descriptions {
    /// Reads files in their order. `problems` reports the lines that are skipped because they do not have the format.
    pub fn parse(files: &[&'static str]) -> Self {
        let mut parsed = Self::default();
        let mut section = "";
        let lines = files.iter().flat_map(|file| file.lines());
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let entries = match line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                Some((name, sentence)) => {
                    section = name;
                    Some(Vec::from_iter(sentence.strip_prefix(' ').map(|sentence| (String::new(), sentence))))
                }
                None => parsed.entries_of(line),
            };
            match entries {
                Some(entries) => parsed.sections.entry(section).or_default().extend(entries),
                None => parsed.invalid_lines.push(line),
            }
        }
        parsed
    }

    /// Returns the sentence for a path in the section of a kind or plugin.
    pub fn find(&self, name: &str, path: &str) -> Option<&'static str> {
        Some(self.marked_sentence(name, path)?.trim_start_matches(NO_EFFECT))
    }

    /// Whether the field at a path changes anything.
    pub fn has_effect(&self, name: &str, path: &str) -> bool {
        !self.marked_sentence(name, path).is_some_and(|sentence| sentence.starts_with(NO_EFFECT))
    }

    fn marked_sentence(&self, name: &str, path: &str) -> Option<&'static str> {
        self.sections.get(name)?.iter().find(|(other, _)| other == path).map(|(_, sentence)| *sentence)
    }

    /// Compares the files with the `declared` kinds or plugins, each given by its name and the paths of its fields.
    /// Returns a text for each invalid line, and for each sentence that is missing, repeated, surplus or not one sentence.
    pub fn problems<'a>(&self, declared: impl Iterator<Item = (&'a str, Vec<String>)>) -> Vec<String> {
        let mut problems: Vec<_> = self.invalid_lines.iter().map(|line| format!("invalid line: {line}")).collect();
        let mut counts = BTreeMap::new();
        for (name, paths) in declared {
            counts.extend(paths.into_iter().chain([String::new()]).map(|path| ((name, path), 0)));
        }
        for (name, entries) in self.sections.iter().filter(|(name, _)| !name.starts_with('@')) {
            for (path, sentence) in entries {
                match counts.get_mut(&(*name, path.clone())) {
                    Some(count) => *count += 1,
                    None => problems.push(format!("[{name}] {path}: is not declared")),
                }
                let sentence = sentence.trim_start_matches(NO_EFFECT);
                if !sentence.starts_with(|first: char| first.is_uppercase() || first == '`')
                    || !sentence.ends_with('.')
                    || sentence.contains(". ")
                {
                    problems.push(format!("[{name}] {path}: is not one sentence"));
                }
            }
        }
        let wrong = counts.into_iter().filter(|(_, count)| *count != 1);
        problems.extend(wrong.map(|((name, path), count)| format!("[{name}] {path}: has {count} descriptions")));
        problems
    }

    /// Returns the paths and sentences that a line inside a section adds. `None`: the line does not have the format.
    fn entries_of(&self, line: &'static str) -> Option<Vec<(String, &'static str)>> {
        if let Some((path, sentence)) = line.split_once(": ") {
            return Some(vec![(path.to_owned(), sentence)]);
        }
        let (prefix, shared) = line.split_once("= ")?;
        let entries = self.sections.get(shared)?.iter();
        Some(entries.map(|(path, sentence)| (joined(prefix.trim_end(), path), *sentence)).collect())
    }
}

/// Returns the fields of a record, or of the records in a list or map.
fn members(field: &Field) -> &'static [Field] {
    match field.field_type {
        FieldType::Record(record) => record.fields,
        FieldType::Array(inner) | FieldType::Set(inner) | FieldType::Map { values: inner, .. } => members(inner),
        FieldType::String | FieldType::Integer | FieldType::Number | FieldType::Boolean | FieldType::Foreign { .. } => {
            &[]
        }
    }
}

/// Joins two dotted paths, either of which can be empty.
fn joined(outer: &str, inner: &str) -> String {
    let dot = if outer.is_empty() || inner.is_empty() { "" } else { "." };
    format!("{outer}{dot}{inner}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::Kind;
    use crate::kinds::credentials::keyauth_credential::{HASH_KEY, KEY_HINT, LAST_USED_AT, NAME};

    #[test]
    fn each_field_of_each_kind_has_exactly_one_description() {
        let declared = Kind::all().iter().map(|kind| {
            let kind = kind.extended.unwrap_or(kind.declaration());
            let lists = kind.child_lists.iter().map(|list| list.field);
            let others = lists.chain(kind.shorthands.iter().map(|short| short.name)).chain(kind.ttl.then_some("ttl"));
            let others =
                others.chain([HASH_KEY, NAME, KEY_HINT, LAST_USED_AT].into_iter().filter(|_| kind.has_hashable_key()));
            let fields = nested_fields(kind.fields).into_iter().map(|(path, _)| path);
            (kind.name, fields.chain(others.map(str::to_owned)).collect())
        });
        let problems = KINDS.problems(declared);
        assert!(problems.is_empty(), "mend descriptions.txt in the folder of the kind: {problems:#?}");
    }

    #[test]
    fn shared_sections_are_copied_to_a_path() {
        let shared = "[@queue] A queue.\nsize: Its size: a number.\n[@flat]\nport: A port.";
        let parsed = Descriptions::parse(&[shared, "# Logs\n\n[log] Logs.\nout.queue = @queue\n= @flat"]);
        let found = ["", "out.queue", "out.queue.size", "port", "size"].map(|path| parsed.find("log", path));
        assert_eq!(found, [Some("Logs."), Some("A queue."), Some("Its size: a number."), Some("A port."), None]);
    }

    #[test]
    fn missing_repeated_surplus_and_malformed_descriptions_are_problems() {
        let parsed =
            Descriptions::parse(&["[log] Logs.\na: One.\na: Two.\nc: Three.\nd: Four. Five.\ne = @none\n[old] Old."]);
        let declared = [("log", ["a", "b", "d"].map(str::to_owned).to_vec())];
        let expected = [
            "invalid line: e = @none",
            "[log] c: is not declared",
            "[log] d: is not one sentence",
            "[old] : is not declared",
            "[log] a: has 2 descriptions",
            "[log] b: has 0 descriptions",
        ];
        assert_eq!(parsed.problems(declared.into_iter()), expected);
    }
}
