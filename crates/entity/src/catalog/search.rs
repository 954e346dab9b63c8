//! An index of routes by their hosts and paths, of plugins by their names and owners, and of targets by their hosts.
//!
//! The review of a write uses this, so that its cost depends on the neighbours of the written entities only.

use regex_syntax::ast::Ast;
use regex_syntax::ast::parse::Parser;
use serde_json::Value;
use uuid::Uuid;

use crate::catalog::shared_set::SharedSet;
use crate::declare::rules::value_at;
use crate::kind::Kind;
use crate::kinds::plugin::CONDITION;
use crate::stored::Entity;

/// Maximum number of bytes of a path in a key. A search looks up each prefix of its path.
const PATH_BYTES_MAX: usize = 128;

/// What the foreign keys of a plugin limit it to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PluginPlace {
    Global,
    /// It has a route or a service, and applies to all consumers there.
    Attached,
    /// This and the next may have a route or a service too.
    Consumer,
    Group,
}

/// The keys of the entities of one table. Empty for other kinds than routes, plugins and targets.
#[derive(Clone, Debug, Default)]
pub(super) struct SearchIndex(SharedSet<(SearchKey, Uuid)>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SearchKey {
    /// A text with which all matches of one of the route's paths begin.
    Path(Box<[u8]>),
    /// A host of the route or target, without its port. Empty for a wildcard, and for a route without hosts.
    Host(Box<str>),
    Expression,
    Plugin(PluginPlace, Box<str>),
    /// The route of an `Attached` plugin, or else its service.
    Owner(Uuid),
    /// The value of `config.anonymous`.
    Anonymous(Box<str>),
    /// The place of a plugin that has a condition.
    Conditional(PluginPlace),
}

impl SearchIndex {
    pub(super) fn insert(&mut self, entity: &Entity) {
        for key in keys(entity) {
            self.0.insert(&(key, entity.id()));
        }
    }

    pub(super) fn remove(&mut self, entity: &Entity) {
        for key in keys(entity) {
            self.0.remove(&(key, entity.id()));
        }
    }

    pub(super) fn with(&self, key: SearchKey) -> impl Iterator<Item = Uuid> {
        let first = key.clone();
        let later = self.0.after(move |(other, _)| *other < first);
        later.take_while(move |(other, _)| *other == key).map(|(_, id)| *id)
    }

    /// Returns the routes with a key that `path` begins with.
    pub(super) fn above(&self, path: &[u8]) -> impl Iterator<Item = Uuid> {
        (0..=path.len()).flat_map(move |len| self.with(SearchKey::Path(path[..len].into())))
    }

    /// Returns the routes with a key that begins with `path`.
    pub(super) fn below(&self, path: &[u8]) -> impl Iterator<Item = Uuid> {
        let first = SearchKey::Path(path.into());
        let later = self.0.after(move |(other, _)| *other < first);
        let longer = later.take_while(move |(key, _)| matches!(key, SearchKey::Path(own) if own.starts_with(path)));
        longer.map(|(_, id)| *id)
    }

    /// Returns the first name of a plugin at this place that comes after `name`.
    pub(super) fn name_after(&self, place: PluginPlace, name: &str) -> Option<&str> {
        let last = SearchKey::Plugin(place, name.into());
        match self.0.after(move |(other, _)| *other <= last).next()? {
            (SearchKey::Plugin(own, next), _) if *own == place => Some(&**next),
            _ => None,
        }
    }
}

fn keys(entity: &Entity) -> Vec<SearchKey> {
    match entity.kind() {
        kind if kind == Kind::ROUTES => route_keys(entity),
        kind if kind == Kind::PLUGINS => plugin_keys(entity),
        kind if kind == Kind::TARGETS => {
            let address = entity.text_member("target").unwrap_or_default().to_ascii_lowercase();
            vec![SearchKey::Host(host_key(&address).into())]
        }
        _ => Vec::new(),
    }
}

fn route_keys(route: &Entity) -> Vec<SearchKey> {
    let members = route.members(&["hosts", "paths", "expression"]);
    if !value_at(&members, "expression").is_null() {
        return vec![SearchKey::Expression];
    }

    let texts = |field| {
        let list = value_at(&members, field).as_array().into_iter().flatten();
        let texts = Vec::from_iter(list.filter_map(Value::as_str));
        if texts.is_empty() { vec![""] } else { texts }
    };
    let paths = texts("paths").into_iter().map(|path| SearchKey::Path(shortened(plain_beginning(path)).into()));
    let hosts = texts("hosts").into_iter().map(|host| SearchKey::Host(host_key(host).into()));
    paths.chain(hosts).collect()
}

fn plugin_keys(plugin: &Entity) -> Vec<SearchKey> {
    let owner = plugin.reference("route").or_else(|| plugin.reference("service"));
    let place = match owner {
        _ if plugin.reference("consumer_group").is_some() => PluginPlace::Group,
        _ if plugin.reference("consumer").is_some() => PluginPlace::Consumer,
        Some(_) => PluginPlace::Attached,
        None => PluginPlace::Global,
    };
    let mut keys = vec![SearchKey::Plugin(place, plugin.text_member("name").unwrap_or_default().into())];
    keys.extend(owner.filter(|_| place == PluginPlace::Attached).map(SearchKey::Owner));
    if plugin.text_member(CONDITION).is_some() {
        keys.push(SearchKey::Conditional(place));
    }

    if plugin.contains(r#""anonymous":""#) {
        let members = plugin.members(&["config"]);
        keys.extend(value_at(&members, "config.anonymous").as_str().map(|name| SearchKey::Anonymous(name.into())));
    }
    keys
}

/// Returns a text with which all matches of a path begin. For a regex, it may be shorter than necessary.
fn plain_beginning(path: &str) -> &[u8] {
    let Some(pattern) = path.strip_prefix('~') else { return path.as_bytes() };
    let is_one_branch = || Parser::new().parse(pattern).is_ok_and(|ast| !matches!(ast, Ast::Alternation(_)));
    if pattern.contains('|') && !is_one_branch() {
        return b"";
    }

    let plain = pattern.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"/-_".contains(byte)).count();
    // A quantifier may make the last character optional.
    &pattern.as_bytes()[..plain.saturating_sub(1)]
}

pub(super) fn shortened(path: &[u8]) -> &[u8] {
    &path[..path.len().min(PATH_BYTES_MAX)]
}

pub(super) fn host_key(host: &str) -> &str {
    if host.contains('*') { "" } else { host.split(':').next().unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_regex_begins_each_of_its_matches() {
        for (path, expected) in [
            ("/a.b|c", "/a.b|c"),
            ("~/orders/\\d+", "/orders"),
            ("~/orders?", "/order"),
            ("~/orders(/|$)", "/order"),
            ("~/orders|/carts", ""),
            ("~/orders(?=/)|/carts", ""),
            ("~(?i)/orders", ""),
        ] {
            assert_eq!(plain_beginning(path), expected.as_bytes(), "{path}");
        }
    }
}
