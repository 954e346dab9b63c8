use proptest::prelude::*;
use serde_json::Value;

use crate::json::{JsonBounds, JsonMistake, read};

const BOUNDS: JsonBounds = JsonBounds { depth_max: 20, values_max: 1_000 };

fn outcome(text: impl AsRef<[u8]>) -> Result<Value, JsonMistake> {
    read(text.as_ref(), BOUNDS).map(|tree| tree.root().to_value()).map_err(|error| error.mistake)
}

#[test]
fn what_parsers_read_differently_is_refused() {
    let many: String = (0..100).map(|at| format!(r#""n{at}":0,"#)).collect();
    for (text, expected) in [
        (r#"{"a":1,"b":{"a":2},"a":3}"#.to_owned(), JsonMistake::RepeatedName),
        (r#"{"a":1,"\u0061":2}"#.to_owned(), JsonMistake::RepeatedName),
        (r#"[{"":1,"":2}]"#.to_owned(), JsonMistake::RepeatedName),
        (format!(r#"{{{many}"n99":0}}"#), JsonMistake::RepeatedName),
        (r#""\ud800""#.to_owned(), JsonMistake::Syntax),
        (r#""\udc00\ud800""#.to_owned(), JsonMistake::Syntax),
        ("1e400".to_owned(), JsonMistake::Syntax),
        ("9".repeat(400), JsonMistake::Syntax),
        ("\u{feff}{}".to_owned(), JsonMistake::Syntax),
        ("{} {}".to_owned(), JsonMistake::Syntax),
        ("[".repeat(21), JsonMistake::TooDeep),
        (format!("[{}0]", "0,".repeat(1_000)), JsonMistake::TooManyValues),
    ] {
        assert_eq!(outcome(&text), Err(expected), "{text}");
    }
    assert_eq!(outcome(b"\"\xff\""), Err(JsonMistake::Encoding));
    assert!(outcome(format!(r#"{{{many}"n100":0}}"#)).is_ok());
}

#[test]
fn a_value_knows_its_pointer() {
    let tree = read(br#"{"a":0,"b/~":[1,{"c":2}]}"#, BOUNDS).unwrap();
    let inner = tree.root().get("b/~").unwrap().elements().nth(1).unwrap().get("c").unwrap();
    assert_eq!([tree.root().pointer(), inner.pointer()], ["#", "#/b~1~0/1/c"]);
}

fn any_value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        "(?s).{0,20}".prop_map(Value::from),
    ];
    scalar.prop_recursive(4, 40, 6, |inner| {
        let members = prop::collection::vec(("[ab\"é]{0,3}", inner.clone()), 0..6).prop_map(Value::from_iter);
        prop_oneof![prop::collection::vec(inner, 0..6).prop_map(Value::from), members]
    })
}

proptest! {
    #[test]
    fn a_random_text_is_read_as_by_serde_json(
        value in any_value(),
        is_pretty: bool,
        edits in prop::collection::vec((any::<usize>(), r#"[\]\[{}",:\\ue0-9.+\- \n\x00-\x02!#]{0,2}"#), 0..3),
    ) {
        let mut text = if is_pretty { format!("{value:#}") } else { value.to_string() }.into_bytes();
        for (at, replacement) in edits.iter().filter(|_| !value.is_null()) {
            let at = at % text.len().max(1);
            text.splice(at..(at + 1).min(text.len()), replacement.bytes());
        }

        let own = outcome(&text);
        if own != Err(JsonMistake::RepeatedName) || edits.is_empty() {
            prop_assert_eq!(own.clone().ok(), serde_json::from_slice(&text).ok());
        }
        if let Ok(tree) = read(&text, BOUNDS) {
            let mut written = String::new();
            tree.root().write(&mut written, &|_| false);
            prop_assert_eq!(outcome(written), own);
        }
    }
}
