//! `JsonPath`: how a transformer names members, such as `customers[*].info.phone` with `dots_in_keys: false`.

use tidegate_entity::Doc;
use tidegate_entity::declare::Violation;
use tidegate_entity::declare::rules::{is_vault_reference, value_at};
use tidegate_plugin_kit::fields::split_pair;

/// Maximum number of steps. An edit parses the body once for each.
const STEPS_MAX: usize = 32;

/// At least one step from the root of a document.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JsonPath(Box<[JsonStep]>);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum JsonStep {
    Member(Box<str>),
    /// The element of a list with this index, counted from 0; `None` for each element.
    Element(Option<usize>),
}

/// How the names in a config are read.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum PathSyntax {
    /// Each text is the name of a member at the top level.
    #[default]
    Names,
    Nested,
}

impl PathSyntax {
    pub(crate) fn of(dots_in_keys: Option<bool>) -> Self {
        if dots_in_keys == Some(false) { Self::Nested } else { Self::Names }
    }

    pub(crate) fn parse(self, text: &str) -> Result<JsonPath, String> {
        match self {
            Self::Names => Ok(JsonPath::of_name(text)),
            Self::Nested => steps(text).filter(|steps| steps.len() <= STEPS_MAX).map(|it| JsonPath(it.into())).ok_or_else(|| {
                format!(
                    "'{text}' is not a path of at most {STEPS_MAX} steps: write it as a.b, a[1].b or a[*].b, or set \
                     dots_in_keys to true"
                )
            }),
        }
    }

    /// Parses the names of an allow list, which has no effect if it is empty.
    pub(crate) fn parse_all(self, texts: &[String]) -> Result<Box<[JsonPath]>, String> {
        texts.iter().map(|text| self.parse(text)).collect()
    }
}

impl JsonPath {
    pub(crate) fn of_name(name: &str) -> Self {
        Self([JsonStep::Member(name.into())].into())
    }

    pub(crate) fn steps(&self) -> &[JsonStep] {
        &self.0
    }

    pub(crate) fn parents(&self) -> &[JsonStep] {
        self.0.split_last().map_or(&[], |(_, parents)| parents)
    }

    /// Returns the name of the outermost member; `None` if the document must be a list.
    pub(crate) fn first_name(&self) -> Option<&str> {
        self.0.first()?.name()
    }

    /// Returns the name of the innermost member, or an empty text. A document without it has nothing at this path.
    pub(crate) fn last_name(&self) -> &str {
        self.0.iter().rev().find_map(JsonStep::name).unwrap_or_default()
    }

    /// Whether the path is more than the name of a member at the top level.
    pub(crate) fn is_nested(&self) -> bool {
        !matches!(*self.0, [JsonStep::Member(_)])
    }
}

impl JsonStep {
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Member(name) => Some(name),
            Self::Element(_) => None,
        }
    }

    pub(crate) fn selects_element(&self, index: usize) -> bool {
        matches!(self, Self::Element(selected) if selected.is_none_or(|selected| selected == index))
    }
}

/// Returns the errors of the paths in a plugin entity. `lists`: its fields whose elements begin with a path.
pub(crate) fn violations(plugin: &Doc, lists: &[&'static str]) -> Vec<Violation> {
    let syntax = PathSyntax::of(value_at(plugin, "config.dots_in_keys").as_bool());
    let of_list = |list: &&'static str| {
        let elements = value_at(plugin, list).as_array()?.iter().filter(|element| !is_vault_reference(element));
        let check = |element: &str| match split_pair(element) {
            _ if list.starts_with("config.allow.") => syntax.parse(element).map(drop),
            (old, new) if list.starts_with("config.rename.") => check_rename(syntax, old, new),
            (name, _) => syntax.parse(name).map(drop),
        };
        elements.filter_map(|element| check(element.as_str()?).err()).map(|text| Violation::Field(list, text)).next()
    };
    lists.iter().filter_map(of_list).collect()
}

/// Several values cannot move to one place.
fn check_rename(syntax: PathSyntax, old: &str, new: &str) -> Result<(), String> {
    let from = syntax.parse(old)?;
    let to = syntax.parse(new)?;
    let is_single = !from.0.iter().chain(&to.0).any(|step| *step == JsonStep::Element(None));
    let is_in_place =
        from.parents() == to.parents() && [&from, &to].iter().all(|it| it.0.last().and_then(JsonStep::name).is_some());
    let text =
        || format!("'{old}' cannot move to '{new}': with [*], only the last name may differ, as in a[*].b:a[*].c");
    if is_single || is_in_place { Ok(()) } else { Err(text()) }
}

fn steps(text: &str) -> Option<Vec<JsonStep>> {
    let mut steps = Vec::new();
    for (number, segment) in text.split('.').enumerate() {
        let (name, mut indexes) = segment.split_at(segment.find('[').unwrap_or(segment.len()));
        match name {
            "" if number > 0 || indexes.is_empty() => return None,
            "" => {}
            name => steps.push(JsonStep::Member(name.into())),
        }
        while !indexes.is_empty() {
            let (index, rest) = indexes.strip_prefix('[')?.split_once(']')?;
            let index = if index == "*" { None } else { Some(index.parse::<usize>().ok()?.checked_sub(1)?) };
            steps.push(JsonStep::Element(index));
            indexes = rest;
        }
    }
    Some(steps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_has_names_and_indexes_from_one() {
        let member = |name: &str| JsonStep::Member(name.into());
        assert_eq!(
            steps("a[*][2].b"),
            Some(vec![member("a"), JsonStep::Element(None), JsonStep::Element(Some(1)), member("b")])
        );
        assert_eq!(steps("[*].a"), Some(vec![JsonStep::Element(None), member("a")]));
        for invalid in ["", "a.", ".a", "a..b", "a[0]", "a[]", "a[x]", "a[1", "a[1]b", "a.[1]", &["a"; 33].join(".")] {
            assert!(PathSyntax::Nested.parse(invalid).is_err(), "{invalid}");
            assert_eq!(PathSyntax::Names.parse(invalid), Ok(JsonPath::of_name(invalid)));
        }
    }
}
