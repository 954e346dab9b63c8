//! Evaluation of checks (`Check`) and conditions (`FieldMatch`) of one value, with Kong's error texts.
//!
//! The value already has the field's type. Null passes every check, as in Kong.

use std::cmp::Ordering;

use serde_json::Value;
use uuid::Uuid;

use crate::declare::{Auto, Check, Field, FieldMatch, FieldType, Literal};
use crate::syntax::bounded_regex::pcre::ConfiguredPattern;

/// Largest absolute value, 2^53, up to which a 64-bit float represents every integer. Kong and JavaScript store all
/// numbers as such floats.
const EXACT_INTEGER_MAX: f64 = 9_007_199_254_740_992.0;

/// Error text for a missing value.
pub const REQUIRED: &str = "required field missing";
/// Error text for a member that the kind does not declare.
pub const UNKNOWN: &str = "unknown field";
/// The member of a `DescribedCheck` that lists the words which an integer field takes besides numbers.
pub const WORDS: &str = "or_one_of";

/// Runs all checks of a field. The error is the text of the first check that fails.
pub fn all(field: &Field, value: &Value) -> Result<(), String> {
    // As in Kong, a string is tested for emptiness after comparisons such as `OneOf`, and before formats.
    let (early, late): (Vec<_>, Vec<_>) = field.checks.iter().partition(|check| precedes_length(check));
    early.into_iter().try_for_each(|check| one(check, value))?;
    if matches!(field.field_type, FieldType::String) && !late.iter().any(|check| matches!(check, Check::LenMin(_))) {
        one(&Check::LenMin(1), value)?;
    }
    if field.unique && value.as_str().is_some_and(|text| text.len() > unique_bytes_max(field)) {
        return Err(format!("length must be at most {}", unique_bytes_max(field)));
    }
    late.into_iter().try_for_each(|check| one(check, value))
}

/// Returns the maximum length in bytes of a unique string, such as a name. Kong has no such bound, but its database
/// refuses an index entry of more than 2,704 bytes. Keys that clients send in a header may be tokens of several KB.
fn unique_bytes_max(field: &Field) -> usize {
    if field.auto == Some(Auto::Secret) { 8192 } else { 1024 }
}

/// Runs one check. The error is the text that the field reports.
pub fn one(check: &Check, value: &Value) -> Result<(), String> {
    if value.is_null() {
        return Ok(());
    }
    let ensure = |ok: bool, text: &dyn Fn() -> String| if ok { Ok(()) } else { Err(text()) };
    match *check {
        Check::Uuid => ensure(uuid(value).is_some(), &|| "expected a valid UUID".to_owned()),
        Check::Timestamp => {
            ensure(value.as_f64().is_some_and(|time| time > 0.0), &|| "expected a valid timestamp".to_owned())
        }
        Check::Between(low, high) => ensure(
            compare(value, low).is_some_and(Ordering::is_ge) && compare(value, high).is_some_and(Ordering::is_le),
            &|| format!("value should be between {low} and {high}"),
        ),
        Check::GreaterThan(low) => {
            ensure(compare(value, low).is_some_and(Ordering::is_gt), &|| format!("value must be greater than {low}"))
        }
        Check::OneOf(words) => ensure(value.as_str().is_some_and(|text| words.contains(&text)), &|| {
            format!("expected one of: {}", words.join(", "))
        }),
        Check::OneOfOrNewer(words, newer) => match value.as_str() {
            Some(text) if newer.contains(&text) => Ok(()),
            _ => one(&Check::OneOf(words), value),
        },
        Check::OneOfInt(numbers) => ensure(value.as_i64().is_some_and(|number| numbers.contains(&number)), &|| {
            let numbers: Vec<String> = numbers.iter().map(i64::to_string).collect();
            format!("expected one of: {}", numbers.join(", "))
        }),
        Check::NotOneOf(words) => ensure(value.as_str().is_none_or(|text| !words.contains(&text)), &|| {
            format!("must not be one of: {}", words.join(", "))
        }),
        Check::LenMin(least) => ensure(length(value) >= least, &|| format!("length must be at least {least}")),
        Check::LenEq(exact) => ensure(length(value) == exact, &|| format!("length must be {exact}")),
        Check::Contains(word) => {
            ensure(strings(value).any(|item| item == word), &|| format!("expected to contain: {word}"))
        }
        Check::MutuallyExclusiveSubsets(sets) => one_subset(sets, value),
        Check::Format(format) => value.as_str().map_or(Ok(()), format.check),
        Check::Custom(check) => check(value),
        Check::LenMax(most) => ensure(length(value) <= most, &|| format!("length must be at most {most}")),
        Check::Regex => {
            let text = value.as_str().unwrap_or_default();
            ConfiguredPattern::anywhere(text)
                .map(drop)
                .map_err(|error| error.message(text, format!("not a valid regex: {text}")))
        }
        Check::Described(described) => (described.check)(value),
    }
}

/// Tests a value against a condition. `value` is null for an absent field. The error is the text that the field
/// reports.
pub fn matches(matching: &FieldMatch, value: &Value) -> Result<(), String> {
    match *matching {
        FieldMatch::Required if value.is_null() => Err(REQUIRED.to_owned()),
        FieldMatch::Required => Ok(()),
        FieldMatch::Null if value.is_null() => Ok(()),
        FieldMatch::Null => Err("value must be null".to_owned()),
        FieldMatch::Eq(word) if value.as_str() == Some(word) => Ok(()),
        FieldMatch::Eq(word) => Err(format!("value must be {word}")),
        FieldMatch::Bool(flag) if value.as_bool() == Some(flag) => Ok(()),
        FieldMatch::Bool(flag) => Err(format!("value must be {flag}")),
        FieldMatch::Is(ref check) => one(check, value),
        FieldMatch::Each(ref check) => value.as_array().into_iter().flatten().try_for_each(|item| one(check, item)),
    }
}

/// Returns the `WORDS` of a field. The check that lists them rejects other strings.
pub fn words(field: &Field) -> &'static [&'static str] {
    for check in field.checks {
        if let Check::Described(described) = check
            && let Some((_, Literal::Strs(words))) = described.members.iter().find(|(name, _)| *name == WORDS)
        {
            return words;
        }
    }
    &[]
}

/// Parses a UUID in the form of 36 characters with hyphens, in upper or lower case. Other forms are not accepted.
pub fn uuid(value: &Value) -> Option<Uuid> {
    value.as_str().filter(|text| text.len() == 36)?.parse().ok()
}

/// Converts a JSON number to an integer. Accepts floats without a fraction, such as `5.0`, up to 2^53.
pub fn integer(value: &Value) -> Option<i64> {
    if let Some(number) = value.as_i64() {
        return Some(number);
    }
    let number = value.as_f64().filter(|_| !value.is_u64())?;
    // The cast is exact within this range.
    (number.fract() == 0.0 && number.abs() <= EXACT_INTEGER_MAX).then_some(number as i64)
}

/// Whether the value is neither null nor an empty string, array or object.
pub fn is_nonempty(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(doc) => !doc.is_empty(),
        Value::Bool(_) | Value::Number(_) => true,
    }
}

/// Whether a check runs before the test for an empty string, as in Kong. This determines which error is reported.
fn precedes_length(check: &Check) -> bool {
    match check {
        Check::Uuid
        | Check::Timestamp
        | Check::Between(..)
        | Check::GreaterThan(_)
        | Check::OneOf(_)
        | Check::OneOfOrNewer(..)
        | Check::OneOfInt(_)
        | Check::NotOneOf(_)
        | Check::Regex => true,
        Check::LenMin(_)
        | Check::LenEq(_)
        | Check::Contains(_)
        | Check::MutuallyExclusiveSubsets(_)
        | Check::Format(_)
        | Check::Custom(_)
        | Check::LenMax(_)
        | Check::Described(_) => false,
    }
}

fn compare(value: &Value, bound: i64) -> Option<Ordering> {
    match value.as_i64() {
        Some(number) => Some(number.cmp(&bound)),
        None => value.as_f64()?.partial_cmp(&(bound as f64)),
    }
}

/// Returns the number of bytes of a string, as Kong does, or the number of elements of an array or object.
fn length(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.len(),
        Value::Object(doc) => doc.len(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}

/// Returns the strings in an array.
fn strings(value: &Value) -> impl Iterator<Item = &str> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Checks that all elements are from the same set of `sets`. The error lists the sets that are mixed, in the order of
/// their first element.
fn one_subset(sets: &'static [&'static [&'static str]], value: &Value) -> Result<(), String> {
    let mut used: Vec<&[&str]> = Vec::new();
    for word in strings(value) {
        if let Some(set) = sets.iter().find(|set| set.contains(&word))
            && !used.contains(set)
        {
            used.push(set);
        }
    }
    if used.len() < 2 {
        return Ok(());
    }
    let sets: Vec<String> = used.iter().map(|set| format!("('{}')", set.join("', '"))).collect();
    Err(format!("these sets are mutually exclusive: {}", sets.join(", ")))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::declare::format;

    fn assert_error(check: Check, value: Value, expected: &str) {
        assert_eq!(one(&check, &value).err().unwrap_or_default(), expected, "{check:?} of {value}");
    }

    #[test]
    fn each_check_has_its_error_text() {
        assert_error(Check::Uuid, json!("0123456789ab4cde8f0123456789abcd"), "expected a valid UUID");
        assert_error(Check::Uuid, json!("AAAAAAAA-BBBB-4CCC-8DDD-0123456789AB"), "");
        assert_error(Check::Timestamp, json!(0), "expected a valid timestamp");
        assert_error(Check::Timestamp, json!(1), "");
        assert_error(Check::Between(0, 65535), json!(65536), "value should be between 0 and 65535");
        assert_error(Check::Between(0, 65535), json!(65535.5), "value should be between 0 and 65535");
        assert_error(Check::Between(0, 65535), json!(0.5), "");
        assert_error(Check::GreaterThan(0), json!(0), "value must be greater than 0");
        assert_error(Check::GreaterThan(0), json!(0.1), "");
        assert_error(Check::OneOf(&["a", "b"]), json!("c"), "expected one of: a, b");
        assert_error(Check::OneOfInt(&[426, 301]), json!(418), "expected one of: 426, 301");
        assert_error(Check::NotOneOf(&["env"]), json!("env"), "must not be one of: env");
        assert_error(Check::LenMin(1), json!([]), "length must be at least 1");
        assert_error(Check::LenEq(0), json!(["a"]), "length must be 0");
        assert_error(Check::Contains("exp"), json!(["nbf"]), "expected to contain: exp");
        assert_error(Check::Custom(|_| Err("no".to_owned())), json!(1), "no");
        assert_error(Check::LenMax(2), json!("abc"), "length must be at most 2");
        assert_error(Check::LenMax(2), json!(["a", "b"]), "");
        assert_error(Check::Regex, json!("["), "not a valid regex: [");
        assert_error(Check::Regex, json!("a|b"), "");
    }

    #[test]
    fn mixed_subsets_are_listed_in_order_of_appearance() {
        let check = Check::MutuallyExclusiveSubsets(&[&["http", "https"], &["tcp", "tls", "udp"], &["grpc"]]);
        assert_error(check, json!(["http", "https"]), "");
        assert_error(
            check,
            json!(["tcp", "http", "udp"]),
            "these sets are mutually exclusive: ('tcp', 'tls', 'udp'), ('http', 'https')",
        );
    }

    #[test]
    fn null_passes_every_check() {
        for check in [Check::Uuid, Check::Timestamp, Check::Between(1, 2), Check::LenMin(1), Check::OneOf(&["a"])] {
            assert_error(check, Value::Null, "");
        }
    }

    #[test]
    fn emptiness_is_tested_after_enumerations_and_before_formats() {
        const HOST: &[Check] = &[Check::Format(&format::HOST)];
        let error = |field: Field| all(&field, &json!("")).err().unwrap_or_default();
        assert_eq!(error(Field::string("").checks(&[Check::OneOf(&["a"])])), "expected one of: a");
        assert_eq!(error(Field::string("").checks(HOST)), "length must be at least 1");
        assert!(all(&Field::string("").checks(&[Check::LenMin(0)]), &json!("")).is_ok());
    }

    #[test]
    fn unique_strings_have_a_maximum_length() {
        const CHECKS: &[Check] = &[Check::Format(&format::UTF8_NAME)];
        const NAME: Field = Field::string("name").unique().checks(CHECKS);
        let error = |field: Field, len: usize| all(&field, &json!("n".repeat(len))).err().unwrap_or_default();
        assert_eq!(error(NAME, 1024), "");
        assert_eq!(error(NAME, 1025), "length must be at most 1024");
        assert_eq!(error(Field::string("key").unique().auto(Auto::Secret), 8192), "");
        assert_eq!(error(Field::string("key").unique().auto(Auto::Secret), 8193), "length must be at most 8192");
        assert_eq!(error(Field::string("text"), 100_000), "");
    }

    #[test]
    fn floats_without_a_fraction_are_integers() {
        let rows = [
            (json!(5), Some(5)),
            (json!(5.0), Some(5)),
            (json!(-3), Some(-3)),
            (json!(9_007_199_254_740_991_i64), Some(9_007_199_254_740_991)),
            (json!(5.5), None),
            (json!(1e300), None),
            (json!(u64::MAX), None),
            (json!("5"), None),
        ];
        for (value, expected) in rows {
            assert_eq!(integer(&value), expected, "{value}");
        }
    }

    #[test]
    fn each_condition_has_its_error_text() {
        let error = |matching: FieldMatch, value: Value| matches(&matching, &value).err().unwrap_or_default();
        assert_eq!(error(FieldMatch::Required, Value::Null), "required field missing");
        assert_eq!(error(FieldMatch::Null, json!("/x")), "value must be null");
        assert_eq!(error(FieldMatch::Eq("redis"), json!("local")), "value must be redis");
        assert_eq!(error(FieldMatch::Bool(false), json!(false)), "");
        assert_eq!(error(FieldMatch::Bool(false), json!(true)), "value must be false");
        assert_eq!(error(FieldMatch::Bool(true), Value::Null), "value must be true");
        assert_eq!(error(FieldMatch::Each(Check::NotOneOf(&["https"])), json!(["http"])), "");
        assert_eq!(
            error(FieldMatch::Each(Check::NotOneOf(&["https"])), json!(["http", "https"])),
            "must not be one of: https"
        );
    }
}
