//! Changes of the members of a query string or a body.

use std::borrow::Cow;

use crate::fields::split_pair;
use crate::lua::call::LuaCall;
use crate::transform::request_transformer::template::{Template, TemplateValues};

/// The members that changes are applied to.
pub(super) trait EditableMembers {
    /// Whether there is a member with this name.
    fn has(&self, name: &str) -> bool;
    /// Whether the operation `add` sets the member with this name.
    fn is_vacant(&self, name: &str) -> bool {
        !self.has(name)
    }
    fn remove(&mut self, name: &str);
    /// Removes the members for which `is_alias` holds. Returns whether there was one.
    fn remove_aliases(&mut self, _name: &str) -> bool {
        false
    }
    /// Renames a member. An existing member with the new name is replaced.
    fn rename(&mut self, old: &str, new: &str);
    /// Replaces the member, or adds it.
    fn set(&mut self, name: &str, value: &[u8]);
    /// Adds a further value to the member.
    fn append(&mut self, name: &str, value: &[u8]);
}

/// Whether the parsers of forms in PHP, Rails or Express take another name for `name`: `a[]`, `a[b]` and `[a]` all set
/// the field `a`.
pub(super) fn is_alias(found: &[u8], name: &str) -> bool {
    let start = found.iter().position(|byte| !b" ['".contains(byte)).unwrap_or(0);
    let rest = found[start..].strip_prefix(name.as_bytes()).filter(|_| found != name.as_bytes());
    matches!(rest, Some([] | [b'[' | b']' | b'\'' | 0, ..]))
}

/// The changes of one instance, in the order in which they are made.
pub(super) struct MemberChanges {
    changes: Box<[MemberChange]>,
    /// The value of each change, in the same order.
    values: TemplateValues<Vec<u8>>,
}

struct MemberChange {
    change_type: ChangeType,
    name: Box<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeType {
    Remove,
    /// The value is the new name.
    Rename,
    /// Sets the value of a member that exists.
    Replace,
    /// Adds a member unless it exists.
    Add,
    /// Adds a member, or a further value to it.
    Append,
}

impl ChangeType {
    /// Whether the change keeps a member that the client sent from the upstream.
    fn restricts(self) -> bool {
        matches!(self, Self::Remove | Self::Rename | Self::Replace)
    }
}

impl MemberChanges {
    pub(super) fn new(config: [(ChangeType, &[String]); 5]) -> Result<Self, String> {
        let pairs =
            config.into_iter().flat_map(|(change_type, pairs)| pairs.iter().map(move |pair| (change_type, pair)));
        let (mut changes, mut templates) = (Vec::new(), Vec::new());
        for (change_type, pair) in pairs {
            let (name, value) = split_pair(pair);
            changes.push(MemberChange { change_type, name: name.into() });
            templates.push(Template::new(if change_type == ChangeType::Remove { "" } else { value }));
        }
        Ok(Self { changes: changes.into(), values: TemplateValues::new(templates, |text| Ok(text.to_vec()))? })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Returns the names of the members that are removed, renamed or replaced.
    pub(super) fn restricted_names(&self) -> impl Iterator<Item = &str> {
        self.changes.iter().filter(|change| change.change_type.restricts()).map(|change| &*change.name)
    }

    /// As `apply`, without the changes that add or append.
    pub(super) fn restrict(&self, values: &[Vec<u8>], members: &mut dyn EditableMembers) -> bool {
        // The changes that restrict come first.
        self.apply(&values[..self.restricted_names().count()], members)
    }

    /// Whether a value is computed by Lua code.
    pub(super) fn uses_lua(&self) -> bool {
        self.values.uses_lua()
    }

    /// Renders the templates of the changes for one request.
    pub(super) fn values(&self, call: &mut LuaCall<'_, '_>) -> Result<Cow<'_, [Vec<u8>]>, String> {
        self.values.render(call)
    }

    /// Makes the changes. `values`: the result of the function `values`. Returns whether a member was changed.
    pub(super) fn apply(&self, values: &[Vec<u8>], members: &mut dyn EditableMembers) -> bool {
        let mut is_changed = false;
        for (MemberChange { change_type, name }, value) in self.changes.iter().zip(values) {
            if matches!(change_type, ChangeType::Remove | ChangeType::Replace) {
                is_changed |= members.remove_aliases(name);
            }
            let applies = match change_type {
                ChangeType::Remove | ChangeType::Rename | ChangeType::Replace => members.has(name),
                ChangeType::Add => members.is_vacant(name),
                ChangeType::Append => true,
            };
            if !applies {
                continue;
            }
            is_changed = true;
            match change_type {
                ChangeType::Remove => members.remove(name),
                ChangeType::Rename => members.rename(name, &String::from_utf8_lossy(value)),
                ChangeType::Replace | ChangeType::Add => members.set(name, value),
                ChangeType::Append => members.append(name, value),
            }
        }
        is_changed
    }
}
