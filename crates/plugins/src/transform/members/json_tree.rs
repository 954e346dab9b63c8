//! `JsonTree`: edits a JSON document at paths. Only the objects and lists on a path are parsed; all other values keep their
//! text.

use bytes::Bytes;
use tidegate_plugin_kit::decode::json_object::{JsonObject, tolerant_elements};

use crate::transform::members::json_path::{JsonPath, JsonStep};

/// One level of a document.
pub(crate) enum JsonTree {
    Object(JsonObject),
    List(Vec<Bytes>),
}

/// Edits the member of an object that has the given name. Returns whether the object was changed.
pub(crate) type MemberEdit<'a> = &'a mut dyn FnMut(&mut JsonObject, &str) -> bool;

/// What an edit does if an object on its path does not exist.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingParent {
    Skip,
    Create,
}

impl JsonTree {
    /// Returns `None` if the text is malformed or has no members. A list counts as having some if `reads_list`.
    pub(crate) fn parse(text: &Bytes, reads_list: bool) -> Option<Self> {
        match text.iter().find(|byte| byte.is_ascii_graphic()) {
            Some(b'{') => JsonObject::parse_tolerantly(text).map(Self::Object),
            Some(b'[') if reads_list => tolerant_elements(text).map(Self::List),
            Some(_) | None => None,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        match self {
            Self::Object(object) => object.encode(),
            Self::List(elements) => [b"[", &elements.join(&b","[..])[..], b"]"].concat().into(),
        }
    }

    /// Calls `edit` for each place that `path` names. Returns whether the document was changed.
    pub(crate) fn edit(&mut self, path: &JsonPath, missing: MissingParent, edit: MemberEdit<'_>) -> bool {
        self.edit_below(path.steps(), missing, edit)
    }

    /// Moves a member. One at the new path is replaced.
    pub(crate) fn rename(&mut self, old: &JsonPath, new: &JsonPath) -> bool {
        if let Some(new) = new.steps().last().and_then(JsonStep::name).filter(|_| old.parents() == new.parents()) {
            return self.edit(old, MissingParent::Skip, &mut |object, old| {
                let exists = object.find(old).is_some();
                object.rename(old, new);
                exists
            });
        }
        let mut moved = None;
        let is_changed = self.edit(old, MissingParent::Skip, &mut |object, name| {
            object.remove(name).map(|value| moved = Some(value)).is_some()
        });
        if let Some(value) = moved {
            self.edit(new, MissingParent::Create, &mut |object, name| {
                object.set_raw(name, value.clone());
                true
            });
        }
        is_changed
    }

    /// Removes everything that is not at one of the paths or on the way to one. Without paths, nothing is removed.
    pub(crate) fn allow(&mut self, paths: &[JsonPath]) {
        if !paths.is_empty() {
            self.retain(&paths.iter().map(JsonPath::steps).collect::<Vec<_>>());
        }
    }

    fn edit_below(&mut self, steps: &[JsonStep], missing: MissingParent, edit: MemberEdit<'_>) -> bool {
        let Some((step, rest)) = steps.split_first() else { return false };
        match (self, step) {
            (Self::Object(object), JsonStep::Member(name)) if rest.is_empty() => edit(object, name),
            (Self::Object(object), JsonStep::Member(name)) => {
                let created = (missing == MissingParent::Create).then_some(Bytes::from_static(b"{}"));
                let Some(value) = object.find(name).cloned().or(created) else { return false };
                // Of a repeated name only the last value is edited, so the others must not stay.
                let value = edited(&value, rest, missing, edit).or_else(|| object.is_repeated(name).then_some(value));
                value.map(|value| object.set_raw(name, value)).is_some()
            }
            (Self::List(elements), JsonStep::Element(_)) => {
                let mut indexes = 0..;
                let mut is_changed = false;
                elements.retain_mut(|element| {
                    if !indexes.next().is_some_and(|index| step.selects_element(index)) {
                        return true;
                    }
                    if !rest.is_empty() {
                        is_changed |= edited(element, rest, missing, edit).map(|value| *element = value).is_some();
                        return true;
                    }
                    // The element is edited as the only member of an object.
                    let mut object = JsonObject::default();
                    object.set_raw("", element.clone());
                    is_changed |= edit(&mut object, "");
                    object.remove("").map(|value| *element = value).is_some()
                });
                is_changed
            }
            (Self::Object(_), JsonStep::Element(_)) | (Self::List(_), JsonStep::Member(_)) => false,
        }
    }

    fn retain(&mut self, paths: &[&[JsonStep]]) {
        let keeps = |selects: &dyn Fn(&JsonStep) -> bool, value: &mut Bytes| {
            let below = paths.iter().filter_map(|path| path.split_first()).filter(|(step, _)| selects(step));
            let below: Vec<&[JsonStep]> = below.map(|(_, rest)| rest).collect();
            if below.is_empty() || below.iter().any(|rest| rest.is_empty()) {
                return !below.is_empty();
            }
            let Some(mut inner) = Self::parse(value, true) else { return false };
            inner.retain(&below);
            *value = inner.encode();
            true
        };
        match self {
            Self::Object(object) => {
                object.retain(|name, value| keeps(&|step| step.name().is_some_and(|it| it.as_bytes() == name), value));
            }
            Self::List(elements) => {
                let mut indexes = 0..;
                elements.retain_mut(|value| {
                    indexes.next().is_some_and(|at| keeps(&|step| step.selects_element(at), value))
                });
            }
        }
    }
}

/// Returns a value with the edit at `steps` below it; `None` if that changes nothing.
fn edited(value: &Bytes, steps: &[JsonStep], missing: MissingParent, edit: MemberEdit<'_>) -> Option<Bytes> {
    let mut inner = JsonTree::parse(value, steps.first()?.name().is_none())?;
    inner.edit_below(steps, missing, edit).then(|| inner.encode())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::transform::members::json_path::PathSyntax;

    fn path(text: &str) -> JsonPath {
        PathSyntax::Nested.parse(text).unwrap()
    }

    #[track_caller]
    fn check(before: &str, change: impl FnOnce(&mut JsonTree), expected: &str) {
        let mut tree = JsonTree::parse(&Bytes::copy_from_slice(before.as_bytes()), true).unwrap();
        change(&mut tree);
        assert_eq!(tree.encode(), expected, "{before}");
    }

    #[test]
    fn a_removal_reaches_each_place_of_its_path() {
        for (at, before, expected) in [
            ("a.b", r#"{"a":{"b":1,"c":1.0},"b":2}"#, r#"{"a":{"c":1.0},"b":2}"#),
            ("a[*].b", r#"{"a":[{"b":1}, 2, {"\u0062":3,"c":4}]}"#, r#"{"a":[{},2,{"c":4}]}"#),
            ("a[2].b", r#"{"a":[{"b":1},{"b":2}]}"#, r#"{"a":[{"b":1},{}]}"#),
            ("a[2]", r#"{"a":[1,2,3]}"#, r#"{"a":[1,3]}"#),
            ("[*][1].b", r#"[[{"b":1},{"b":2}],[]]"#, r#"[[{},{"b":2}],[]]"#),
            ("a[*].b", "{\"a\":[NaN,{\"b\":\"two\nlines\"}]}", r#"{"a":[NaN,{}]}"#),
            ("a.b", r#"{"a":{"b":1},"a":{"c":2}}"#, r#"{"a":{"c":2}}"#),
            ("a.b", r#"{"a":{"b":1},"a":7}"#, r#"{"a":7}"#),
            ("a.b", r#"{"a":[{"b":1}],"c":"a.b"}"#, r#"{"a":[{"b":1}],"c":"a.b"}"#),
        ] {
            let remove = |object: &mut JsonObject, name: &str| object.remove(name).is_some();
            check(before, |tree| _ = tree.edit(&path(at), MissingParent::Skip, &mut { remove }), expected);
        }
    }

    #[test]
    fn a_member_moves_within_its_object_or_to_another_one() {
        for (old, new, before, expected) in [
            ("a[*].b", "a[*].c", r#"{"a":[{"x":0},{"b":1},{"b":2}]}"#, r#"{"a":[{"x":0},{"c":1},{"c":2}]}"#),
            ("a.b", "x.y.z", r#"{"a":{"b":[1]}}"#, r#"{"a":{},"x":{"y":{"z":[1]}}}"#),
            ("a.b", "x.y", r#"{"a":{}}"#, r#"{"a":{}}"#),
        ] {
            check(before, |tree| _ = tree.rename(&path(old), &path(new)), expected);
        }
    }

    #[test]
    fn an_allow_list_leaves_only_its_paths() {
        for (paths, before, expected) in [
            (
                &["a", "b.c"][..],
                r#"{"a":{"x":1},"A":1,"b":{"c":2,"d":3},"b":{"d":4}}"#,
                r#"{"a":{"x":1},"b":{"c":2},"b":{}}"#,
            ),
            (&["a[*].b", "a[1].c"], r#"{"a":[{"b":1,"c":2,"d":3},{"c":4},5]}"#, r#"{"a":[{"b":1,"c":2},{}]}"#),
            (&["a.b"], r#"{"a":"text"}"#, "{}"),
            (&["a"], r#"[{"a":1,"b":2}]"#, "[]"),
            (&[], r#"{"a":1}"#, r#"{"a":1}"#),
        ] {
            check(before, |tree| tree.allow(&paths.iter().map(|it| path(it)).collect::<Vec<_>>()), expected);
        }
    }
}
