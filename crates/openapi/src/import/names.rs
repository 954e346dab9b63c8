//! The names of services and routes. A name depends neither on the order of the document nor on the run, because the id
//! of an entity is derived from its name.

use std::collections::HashMap;

use uuid::Uuid;

/// Maximum number of characters that a name takes from one text.
const NAME_CHARS_MAX: usize = 100;

/// Returns the words of a text joined by `-`, which is a valid name unless it is empty.
pub(super) fn slug(text: &str) -> String {
    let words = text.split(|character: char| !character.is_alphanumeric() && !matches!(character, '_' | '.'));
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    words.join("-").chars().take(NAME_CHARS_MAX).collect()
}

/// Takes pairs of a wanted name and a unique text. A name that several pairs want gets a hash of each pair's text.
pub(super) fn distinct(wanted: &[(String, &str)]) -> Vec<String> {
    let mut counts = HashMap::<&str, usize>::new();
    for (name, _) in wanted {
        *counts.entry(name.as_str()).or_default() += 1;
    }

    let unique = |(name, text): &(String, &str)| match counts.get(name.as_str()) {
        Some(1) => name.clone(),
        _ => format!("{name}_{:08x}", Uuid::new_v5(&Uuid::NAMESPACE_URL, text.as_bytes()).as_fields().0),
    };
    wanted.iter().map(unique).collect()
}
