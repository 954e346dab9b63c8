//! Validation of consumers.

use crate::write::tests::*;

#[test]
fn username_or_custom_id_is_required() {
    let text = "at least one of these fields must be non-empty: 'custom_id', 'username'";
    for input in [json!({}), json!({"username": null})] {
        assert_rejected(Kind::CONSUMERS, input, &format!("schema violation ({text})"), json!({"@entity": [text]}));
    }
    assert_accepted(Kind::CONSUMERS, json!({"username": "o'neil @ 日本"}), json!({"custom_id": null, "tags": null}));
    assert_invalid_field(
        Kind::CONSUMERS,
        json!({"username": "a\0b"}),
        "username",
        json!("expected a string without null characters"),
    );
    let stored = insert(Kind::CONSUMERS, json!({"username": "bob"})).unwrap();
    let rejection = update(Kind::CONSUMERS, &stored, json!({"username": null})).unwrap_err();
    assert_eq!(rejection.message(), format!("schema violation (when updating, {text})"));
}
