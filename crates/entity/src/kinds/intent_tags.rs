//! Warns of mistakes in the tags with which users state that a route is open, or a plugin replaced, on purpose.

use crate::doc::Doc;
use crate::kinds::setting_tags::{INTENT, MIRRORS, PLUGIN_INTENT, tags};
use crate::syntax::misspelling;

/// Returns the warning about a tag `intent` of a route that has no effect.
pub(super) fn notice(route: &Doc) -> Option<&'static str> {
    INTENT.has_unlisted_value(route).then_some(INTENT.warning)
}

/// As `notice`, for a plugin.
pub(super) fn plugin_notice(plugin: &Doc) -> Option<&'static str> {
    PLUGIN_INTENT.has_unlisted_value(plugin).then_some(PLUGIN_INTENT.warning)
}

/// Returns a warning for each tag of a route such as `intent=public` or `mirror:orders`. The usual distance between words
/// does not decide, because `content` and `errors` are as near.
pub(super) fn misspelt(route: &Doc) -> Vec<String> {
    let warning = |tag: &str| {
        let (name, value) = tag.split_once([':', '='])?;
        let known = if value == "public" { &INTENT } else { &MIRRORS };
        let meant = format!("{}{value}", known.prefix);
        let is_misspelt = misspelling::distance(name, known.name()) <= 1 && meant != tag;
        is_misspelt.then(|| format!("the tag '{tag}' has no effect: did you mean '{meant}'?"))
    };
    tags(route).filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_that_are_almost_an_intention_are_named() {
        let tags = ["intent:public", "intent=public", "mirror:orders", "mirrors:public", "content:public", "errors:5"];
        let expected = [
            "the tag 'intent=public' has no effect: did you mean 'intent:public'?",
            "the tag 'mirror:orders' has no effect: did you mean 'mirrors:orders'?",
        ];
        assert_eq!(misspelt(&Doc::from_iter([("tags".to_owned(), serde_json::json!(tags))])), expected);
    }
}
