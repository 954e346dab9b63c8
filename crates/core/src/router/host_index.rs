//! Finds the routes that may match a host name: those with the name itself, with a wildcard that covers it, and without
//! hosts.

use crate::router::host::NamePattern;
use crate::router::inline_bytes::InlineBytes;
use crate::router::path_index::PathIndex;
use crate::router::prefix_hash::hash;
use crate::sharded_table::ShardedTable;

/// Path indexes by host pattern.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostIndex {
    /// Names without a wildcard.
    plain: HostTable,
    /// Patterns such as `*.example.com`, by `.example.com`.
    suffixes: HostTable,
    /// Patterns such as `example.*`, by `example.`.
    prefixes: HostTable,
    /// Routes without hosts, and those with a pattern that cannot be looked up.
    any_host: PathIndex,
}

#[derive(Clone, Debug, Default)]
struct HostTable {
    entries: ShardedTable<HostEntry>,
    /// Length in bytes of the longest name that was ever added. Longer parts of a request's host are not looked up, so
    /// a long host costs no more lookups than a valid one.
    longest: usize,
}

/// A name and its path index, together in one cache line.
#[derive(Clone, Debug)]
#[repr(align(64))]
struct HostEntry {
    name: InlineBytes,
    paths: PathIndex,
}

impl HostIndex {
    /// Changes the path index of a host pattern; `None` is the one of routes without hosts. The index is created if
    /// necessary, and removed when it is empty. Patterns that cannot be looked up share the index of routes without
    /// hosts.
    pub(crate) fn update<T>(&mut self, name: Option<&NamePattern>, change: impl FnOnce(&mut PathIndex) -> T) -> T {
        match name.filter(|name| name.is_indexed()) {
            None => change(&mut self.any_host),
            Some(NamePattern::Plain(text)) => self.plain.update(text, change),
            Some(NamePattern::Suffix(text)) => self.suffixes.update(text, change),
            Some(NamePattern::Prefix(text)) => self.prefixes.update(text, change),
        }
    }

    /// Calls `visit` with each path index that applies to `host`.
    pub(crate) fn for_each(&self, host: &str, mut visit: impl FnMut(&PathIndex)) {
        if let Some(paths) = self.plain.find(host) {
            visit(paths);
        }
        self.suffixes_of(host).filter_map(|suffix| self.suffixes.find(suffix)).for_each(&mut visit);
        self.prefixes_of(host).filter_map(|prefix| self.prefixes.find(prefix)).for_each(&mut visit);
        visit(&self.any_host);
    }

    /// Returns the parts of `host` that begin with a dot.
    fn suffixes_of<'h>(&self, host: &'h str) -> impl Iterator<Item = &'h str> {
        let from = host.len().saturating_sub(self.suffixes.longest);
        let from = host.ceil_char_boundary(from);
        dots(&host[from..]).map(move |dot| &host[from + dot..])
    }

    /// Returns the parts of `host` that end with a dot.
    fn prefixes_of<'h>(&self, host: &'h str) -> impl Iterator<Item = &'h str> {
        let to = host.floor_char_boundary(self.prefixes.longest);
        dots(&host[..to]).map(move |dot| &host[..=dot])
    }
}

impl HostTable {
    fn update<T>(&mut self, name: &str, change: impl FnOnce(&mut PathIndex) -> T) -> T {
        let name = name.as_bytes();
        let hash_of = |entry: &HostEntry| hash(&entry.name);
        if let Some(entry) = self.entries.find_mut(hash(name), |entry| *entry.name == *name) {
            let result = change(&mut entry.paths);
            if entry.paths.is_empty() {
                self.entries.remove(hash(name), |entry| *entry.name == *name);
            }
            return result;
        }
        let mut entry = HostEntry { name: InlineBytes::new(name), paths: PathIndex::default() };
        let result = change(&mut entry.paths);
        if !entry.paths.is_empty() {
            self.longest = self.longest.max(name.len());
            self.entries.insert(entry, hash_of);
        }
        result
    }

    fn find(&self, name: &str) -> Option<&PathIndex> {
        if self.entries.is_empty() {
            return None;
        }
        let name = name.as_bytes();
        let entry = self.entries.find(hash(name), |entry| *entry.name == *name)?;
        Some(&entry.paths)
    }
}

/// Returns the positions of all dots.
fn dots(text: &str) -> impl Iterator<Item = usize> {
    text.bytes().enumerate().filter(|&(_, byte)| byte == b'.').map(|(at, _)| at)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::router::RouteRule;
    use crate::router::compiled::compile;
    use crate::router::matcher::Matcher;
    use crate::router::path_index::MatcherSet;
    use crate::router::prefix_hash::PrefixHashes;

    #[test]
    fn a_host_is_found_by_its_name_and_by_all_wildcards() {
        let compiled = compile(&RouteRule { methods: vec!["GET".to_owned()], ..RouteRule::default() }).unwrap();
        let mut index = HostIndex::default();
        let names = ["a.b.test", "*.b.test", "*.test", "a.*", "a.b.*", "b.test", "*"];
        for (rule, name) in names.iter().enumerate() {
            let name = NamePattern::parse(name);
            index.update(Some(&name), |paths| paths.add(b"", Matcher::new(&compiled, rule, 0)));
        }
        let check = |index: &HostIndex, host: &str, expected: &[u32]| {
            let mut seen = Vec::new();
            index.for_each(host, |paths| {
                paths.search(&mut PrefixHashes::new(b"/"), b"/", 0, |content, _| {
                    let MatcherSet::One(matcher) = content else { panic!("two names share one path index") };
                    seen.push(matcher.rule);
                    0
                });
            });
            seen.sort_unstable();
            assert_eq!(seen, expected, "{host}");
        };
        for (host, expected) in [
            ("a.b.test", &[0, 1, 2, 3, 4, 6][..]),
            ("b.test", &[2, 5, 6]),
            ("x.b.test", &[1, 2, 6]),
            ("a.x", &[3, 6]),
            ("é.é.é.é.é.é", &[6]),
            ("", &[6]),
        ] {
            check(&index, host, expected);
        }
        index.update(Some(&NamePattern::parse("*.test")), |paths| paths.remove(b"", 2));
        check(&index, "b.test", &[5, 6]);
    }
}
