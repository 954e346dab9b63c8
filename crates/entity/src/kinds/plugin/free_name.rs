//! Suggests a name with a label, under which an instance runs beside the others.

use crate::kinds::plugin::name::PluginName;

/// With a hyphen and the greatest number, the longest stem is still a valid label.
const STEM_BYTES_MAX: usize = 34;
const NUMBER_MAX: usize = 99_999;

/// Returns a name with a valid label for the plugin that runs under `name`. The label is made of `stem`, and of a number
/// if that name is taken.
pub fn free_name(name: &str, stem: &str, is_taken: &dyn Fn(&str) -> bool) -> Option<String> {
    let stem = stem.to_ascii_lowercase();
    let words = Vec::from_iter(stem.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty()));
    let mut label = if words.is_empty() { "extra".to_owned() } else { words.join("-") };
    label.truncate(STEM_BYTES_MAX);

    let first = format!("{}.{label}", PluginName::split(name).plugin);
    let numbered = (2..=NUMBER_MAX).map(|number| format!("{first}-{number}"));
    [first.clone()].into_iter().chain(numbered).find(|name| !is_taken(name))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_name_is_valid_and_free() {
        let suggested = |stem: &str| free_name("acl.old", stem, &|name| ["acl.a", "acl.a-2"].contains(&name)).unwrap();
        assert_eq!(["A", "Shop.v2~", "заказы"].map(suggested), ["acl.a-3", "acl.shop-v2", "acl.extra"]);

        let longest = free_name("acl", &"x".repeat(99), &|name| !name.ends_with(&NUMBER_MAX.to_string())).unwrap();
        assert_eq!(PluginName::labelled_plugin(&longest), Some("acl"));
    }
}
