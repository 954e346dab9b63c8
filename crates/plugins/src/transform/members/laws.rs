//! Random paths in random documents, compared with edits of the parsed document.

use serde_json::Value;
use tidegate_base::random::Random;
use tidegate_core::testing::{any_json, damaged, seeds};

use crate::transform::members::json_path::{JsonStep, PathSyntax};
use crate::transform::members::json_tree::{JsonTree, MissingParent};

fn steps(random: &mut Random) -> Vec<JsonStep> {
    let steps = (0..=random.below(3)).map(|_| match random.below(3) {
        0 => JsonStep::Element(random.pick(&[None, Some(0), Some(1)])),
        _ => JsonStep::Member(random.pick(&["a", "b", "c"]).into()),
    });
    steps.collect()
}

fn written(steps: &[JsonStep]) -> String {
    let parts = steps.iter().map(|step| match step {
        JsonStep::Member(name) => format!(".{name}"),
        JsonStep::Element(Some(index)) => format!("[{}]", index + 1),
        JsonStep::Element(None) => "[*]".to_owned(),
    });
    parts.collect::<String>().trim_start_matches('.').to_owned()
}

/// Returns a value without what the steps lead to.
fn without(value: &Value, steps: &[JsonStep]) -> Option<Value> {
    let (step, rest) = steps.split_first()?;
    let keep = |inner: &Value, is_selected| if is_selected { without(inner, rest) } else { Some(inner.clone()) };
    Some(match (value, step) {
        (Value::Object(members), JsonStep::Member(selected)) => {
            members.iter().filter_map(|(name, inner)| Some((name, keep(inner, **name == **selected)?))).collect()
        }
        (Value::Array(items), JsonStep::Element(selected)) => {
            items.iter().enumerate().filter_map(|(at, inner)| keep(inner, selected.unwrap_or(at) == at)).collect()
        }
        _ => value.clone(),
    })
}

#[test]
fn a_path_is_read_as_it_was_written_or_is_named_in_the_error() {
    for ref mut random in seeds(2_000) {
        let steps = steps(random);
        assert_eq!(PathSyntax::Nested.parse(&written(&steps)).unwrap().steps(), steps);

        let text = String::from_utf8_lossy(&damaged(random, written(&steps).as_bytes())).into_owned();
        match PathSyntax::Nested.parse(&text) {
            Ok(path) => assert_eq!(PathSyntax::Nested.parse(&written(path.steps())), Ok(path), "{text}"),
            Err(error) => assert!(error.contains(&text), "{error}"),
        }
    }
}

#[test]
fn a_removal_takes_all_that_the_path_names_and_nothing_else() {
    for ref mut random in seeds(2_000) {
        let document = any_json(random, 4);
        let text =
            if random.chance(0.5) { format!("{document:#}") } else { document.to_string().replace('b', r"\u0062") };
        let Some(mut tree) = JsonTree::parse(&text.into(), true) else {
            assert!(!document.is_object() && !document.is_array(), "{document}");
            continue;
        };
        let path = PathSyntax::Nested.parse(&written(&steps(random))).unwrap();
        let is_changed = tree.edit(&path, MissingParent::Skip, &mut |object, name| object.remove(name).is_some());

        let edited: Value = serde_json::from_slice(&tree.encode()).unwrap();
        assert_eq!(is_changed, edited != document);
        assert_eq!(Some(edited), without(&document, path.steps()), "{path:?} in {document}");
    }
}
