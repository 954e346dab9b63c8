//! The member `name` of writes of API keys, which stands for the tag `name:`.

use serde_json::Value;

use crate::declare::format;
use crate::declare::violations::Violations;
use crate::doc::Doc;
use crate::kinds::credentials::keyauth_credential::NAME;
use crate::kinds::setting_tags::KEY_NAME;
use crate::syntax::excerpt::shorten;

/// Maximum length of a name in characters.
const LEN_MAX: usize = 100;

/// Moves `name` into the tags of the input. `stored` is the entity that a PATCH changes.
pub(super) fn move_to_tags(input: &mut Doc, stored: Option<&Doc>) -> Result<(), Violations> {
    let tag = match input.remove(NAME) {
        None => return Ok(()),
        Some(Value::Null) => None,
        Some(Value::String(name)) if name.is_empty() => None,
        Some(Value::String(name)) => Some(tag_of(&name)?),
        Some(_) => return Err(Violations::field(NAME, "expected a string")),
    };
    let mut tags = match input.get("tags").or_else(|| stored?.get("tags")) {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::Array(tags)) => tags.clone(),
        // The check of the field reports this value.
        Some(_) => return Ok(()),
    };
    if tag.as_ref().is_some_and(|tag| tags.contains(tag)) {
        return Ok(());
    }

    tags.retain(|other| other.as_str().and_then(|other| KEY_NAME.value_of(other)).is_none());
    tags.extend(tag);
    input.insert("tags".to_owned(), if tags.is_empty() { Value::Null } else { tags.into() });
    Ok(())
}

fn tag_of(name: &str) -> Result<Value, Violations> {
    if name.chars().count() > LEN_MAX || (format::TAG.check)(name).is_err() {
        let text = format!("'{}' is no name: use up to {LEN_MAX} printable characters without , and /", shorten(name));
        return Err(Violations::field(NAME, text));
    }
    Ok(format!("{}{name}", KEY_NAME.prefix).into())
}
