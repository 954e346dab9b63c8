//! Parses the tags with which users state that a route is open on purpose.

use crate::doc::Doc;
use crate::kinds::setting_tags::{INTENT, MIRRORS, tags};
use crate::stored::Entity;
use crate::syntax::misspelling;

/// What the tags of a route state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteIntent {
    /// Whether the paths that the route names are public on purpose.
    pub is_public: bool,
    /// The names or ids of the routes whose paths this one offers with fewer protections. `*` stands for all.
    mirrored: Vec<String>,
}

impl RouteIntent {
    pub fn of(route: &Entity) -> Self {
        if !route.contains(INTENT.prefix) && !route.contains(MIRRORS.prefix) {
            return Self::default();
        }
        let doc = route.members(&["tags"]);
        Self {
            is_public: INTENT.is_set_to(&doc, "public"),
            mirrored: MIRRORS.values(&doc).map(str::to_owned).collect(),
        }
    }

    /// Whether the route has one of the two tags.
    pub fn is_stated(&self) -> bool {
        self.is_public || !self.mirrored.is_empty()
    }

    pub fn mirrors_all(&self) -> bool {
        self.mirrored.iter().any(|key| key == "*")
    }

    pub fn mirrors(&self, route: &Entity) -> bool {
        let is_named =
            |key: &String| key.parse() == Ok(route.id()) || route.text_member("name").is_some_and(|it| it == *key);
        self.mirrors_all() || self.mirrored.iter().any(is_named)
    }
}

/// Returns the warning about a tag `intent` of a route that has no effect.
pub(super) fn notice(route: &Doc) -> Option<&'static str> {
    INTENT.has_unlisted_value(route).then_some(INTENT.warning)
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
