//! The tags with which users state that a route is open on purpose.

use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::kinds::setting_tags::{INTENT, MIRRORS};
use tidegate_entity::{Entity, Kind};

use crate::area::strings;

/// What the tags of a route state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RouteIntent {
    /// Whether the paths that the route names are public on purpose.
    pub is_public: bool,
    /// The names or ids of the routes whose paths this one offers with fewer protections. `*` stands for all.
    mirrored: Vec<String>,
}

impl RouteIntent {
    pub(super) fn of(route: &Entity) -> Self {
        if !route.contains(INTENT.prefix) && !route.contains(MIRRORS.prefix) {
            return Self::default();
        }
        let doc = route.members(&["tags"]);
        Self {
            is_public: INTENT.is_set_to(&doc, "public"),
            mirrored: strings(&doc, "tags").filter_map(|tag| MIRRORS.value_of(tag)).map(str::to_owned).collect(),
        }
    }

    /// Whether the route has one of the two tags.
    pub(super) fn is_stated(&self) -> bool {
        self.is_public || !self.mirrored.is_empty()
    }

    /// Whether the route is open on purpose. A tag that names no route of `state` says nothing.
    pub(super) fn is_valid_in(&self, state: &Draft<'_>) -> bool {
        let exists = |key: &String| {
            key.parse()
                .ok()
                .and_then(|id| state.get(Kind::ROUTES, id))
                .or_else(|| state.by_key(Kind::ROUTES, "name", key))
                .is_some()
        };
        self.is_public || self.mirrors_all() || self.mirrored.iter().any(exists)
    }

    pub(super) fn mirrors_all(&self) -> bool {
        self.mirrored.iter().any(|key| key == "*")
    }

    pub(super) fn mirrors(&self, route: &Entity) -> bool {
        let is_named =
            |key: &String| key.parse() == Ok(route.id()) || route.text_member("name").is_some_and(|it| it == *key);
        self.mirrors_all() || self.mirrored.iter().any(is_named)
    }
}
