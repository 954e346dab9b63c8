//! Finds the lists with secrets that both a form and somebody else have changed.
//!
//! A form has no secrets, so a row refers to its stored secret by its position or key. After a change by somebody else,
//! that may be the secret of another row. The form's edits to such a list are therefore not applied.

use crate::console::pages::config::form::entries::FormEntries;
use crate::console::pages::config::form::model::{FormControl, FormField, joined};

/// Three states of a form whose entity has changed since the form was opened.
pub(crate) struct FormVersions<'a> {
    pub opened: &'a FormEntries,
    pub edited: &'a FormEntries,
    /// The entries of the entity as it is stored.
    pub current: &'a FormEntries,
}

impl FormVersions<'_> {
    /// Returns the names of the edited lists and maps in the record `name` whose secrets may have moved.
    pub(crate) fn conflicts(&self, record: &FormField, name: &str) -> Vec<String> {
        let mut found = Vec::new();
        for member in record.members() {
            let path = joined(name, member.name);
            found.extend(self.conflicts(member, &path));
            if !is_list(member) || self.edited.within(&path).eq(self.opened.within(&path)) {
                continue;
            }
            // Lists such as `client_id` and `client_secret` have the columns of one table.
            let table = || record.members().iter().filter(|other| is_list(other) && stem(other) == stem(member));
            if table().any(has_secrets) && table().any(|list| self.may_have_moved(list, &joined(name, list.name))) {
                found.push(path);
            }
        }
        found
    }

    fn may_have_moved(&self, list: &FormField, name: &str) -> bool {
        !self.opened.within(name).eq(self.current.within(name)) || has_equal_rows(self.current, list, name)
    }
}

fn is_list(field: &FormField) -> bool {
    matches!(field.control, FormControl::Rows(_) | FormControl::Pairs(_) | FormControl::Lines(..))
}

/// Returns the name of a field without its last word, if it has several.
fn stem(field: &FormField) -> &str {
    field.name.rsplit_once('_').map_or(field.name, |(stem, _)| stem)
}

fn has_secrets(field: &FormField) -> bool {
    match &field.control {
        FormControl::Secret { .. } => true,
        FormControl::Rows(element) | FormControl::Pairs(element) => has_secrets(element),
        _ => field.members().iter().any(has_secrets),
    }
}

/// Whether the control has rows that differ only in secrets. The entries do not show whether those were reordered.
fn has_equal_rows(entries: &FormEntries, field: &FormField, name: &str) -> bool {
    let (FormControl::Rows(element) | FormControl::Pairs(element)) = &field.control else {
        return field.members().iter().any(|member| has_equal_rows(entries, member, &joined(name, member.name)));
    };
    let rows: Vec<String> = entries.rows(name).iter().map(|row| format!("{name}.{row}")).collect();
    let mut texts: Vec<Vec<_>> = rows.iter().map(|row| entries.within(row).collect()).collect();
    texts.sort_unstable();
    (has_secrets(element) && texts.windows(2).any(|pair| pair[0] == pair[1]))
        || rows.iter().any(|row| has_equal_rows(entries, element, &joined(row, "value")))
}
