//! Changes that plugins make to the request headers that go to the upstream.
//!
//! The changes are kept apart from the received headers, because later plugin phases read those unchanged.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::http1::head_fields::HeadFields;
use crate::http1::header_name::{bloom_bit, is_spelling_of};

/// Number of changes stored without an allocation; an authentication plugin makes this many.
const INLINE_EDITS: usize = 6;

/// Changes to request headers, in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub struct HeaderEdits {
    edits: SmallVec<[HeaderEdit; INLINE_EDITS]>,
    /// Bloom filter of all changed names; see `header_name::bloom_bit`.
    bloom_filter: u64,
}

#[derive(Clone, Debug)]
struct HeaderEdit {
    name: HeaderName,
    /// New value; `None` removes the header.
    value: Option<HeaderValue>,
    replaces: Replaces,
}

/// Which received headers a change drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replaces {
    None,
    /// Those of the same name.
    Name,
    /// Those of the same name, and those that have underscores in place of its hyphens.
    AllSpellings,
}

impl HeaderEdits {
    #[inline]
    pub fn clear(&mut self) {
        self.edits.clear();
        self.bloom_filter = 0;
    }

    /// Returns the Bloom filter of all changed names; see `header_name::bloom_bit`.
    #[inline]
    pub fn bloom_filter(&self) -> u64 {
        self.bloom_filter
    }

    /// Replaces all headers of this name.
    pub fn set(&mut self, name: &HeaderName, value: HeaderValue) {
        self.replace(name, Some(value), Replaces::Name);
    }

    /// Replaces or removes all headers of this name, and removes those that differ from it only by underscores in place
    /// of hyphens. CGI and WSGI servers do not distinguish the two, so a client could otherwise forge a header that
    /// upstreams trust.
    pub fn set_trusted(&mut self, name: &HeaderName, value: Option<HeaderValue>) {
        self.replace(name, value, Replaces::AllSpellings);
    }

    /// Removes all headers of this name.
    pub fn remove(&mut self, name: &HeaderName) {
        self.replace(name, None, Replaces::Name);
    }

    /// Adds a header and keeps existing ones of the same name.
    pub fn append(&mut self, name: &HeaderName, value: HeaderValue) {
        self.bloom_filter |= bloom_bit(name.as_str().as_bytes());
        self.edits.push(HeaderEdit { name: name.clone(), value: Some(value), replaces: Replaces::None });
    }

    fn replace(&mut self, name: &HeaderName, value: Option<HeaderValue>, mut replaces: Replaces) {
        let bloom_bit = bloom_bit(name.as_str().as_bytes());
        if self.bloom_filter & bloom_bit != 0 {
            // If `set_trusted` was called for this name, later changes must drop all spellings, too.
            if self.edits.iter().any(|edit| edit.name == *name && edit.replaces == Replaces::AllSpellings) {
                replaces = Replaces::AllSpellings;
            }
            self.edits.retain(|edit| edit.name != *name);
        }
        self.bloom_filter |= bloom_bit;
        self.edits.push(HeaderEdit { name: name.clone(), value, replaces });
    }

    /// Whether received headers of this name are replaced or removed. `bloom_bit` is that of `name`.
    pub fn replaces(&self, name: &HeaderName, bloom_bit: u64) -> bool {
        self.replaces_spelled(name.as_str().as_bytes(), bloom_bit)
    }

    /// As `replaces`, for a name in any letter case.
    #[inline]
    pub fn replaces_spelled(&self, name: &[u8], bloom_bit: u64) -> bool {
        // The bit depends on the length and the first letter, so it is the same for all spellings.
        self.bloom_filter & bloom_bit != 0 && self.edits.iter().any(|edit| edit.replaces(name))
    }

    /// Returns the headers that are added or replace others.
    #[inline]
    pub fn lines(&self) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
        self.edits.iter().filter_map(|edit| Some((&edit.name, edit.value.as_ref()?)))
    }

    /// Applies the changes to `headers`.
    pub fn apply(&self, headers: &mut HeaderMap) {
        for HeaderEdit { name, value, replaces } in &self.edits {
            if *replaces != Replaces::None {
                headers.remove(name);
            }
            if let Some(value) = value {
                headers.append(name, value.clone());
            }
        }
    }

    /// Returns the values of a header after the changes, in order.
    pub fn values<'a>(
        &'a self,
        original: &'a HeaderMap,
        name: &'a HeaderName,
    ) -> impl Iterator<Item = &'a HeaderValue> {
        let is_replaced = self.bloom_filter != 0 && self.replaces(name, bloom_bit(name.as_str().as_bytes()));
        let own = (!is_replaced).then(|| original.get_all(name).iter());
        own.into_iter().flatten().chain(self.lines().filter(move |(other, _)| *other == name).map(|(_, value)| value))
    }

    /// Returns the values of a header after the changes, like `values`, but needs no `HeaderMap`.
    #[inline]
    pub fn field_values<'a>(
        &'a self,
        original: HeadFields<'a>,
        name: &'a HeaderName,
    ) -> impl Iterator<Item = &'a [u8]> {
        let bloom_bit = bloom_bit(name.as_str().as_bytes());
        let edits = if self.bloom_filter & bloom_bit == 0 { &[] } else { &self.edits[..] };
        let is_replaced = edits.iter().any(|edit| edit.replaces(name.as_str().as_bytes()));
        let set = edits.iter().filter(move |edit| edit.name == *name).filter_map(|edit| edit.value.as_ref());
        original.values(name).filter(move |_| !is_replaced).chain(set.map(HeaderValue::as_bytes))
    }
}

impl HeaderEdit {
    /// `received`: a name in any letter case.
    fn replaces(&self, received: &[u8]) -> bool {
        let name = self.name.as_str().as_bytes();
        match self.replaces {
            Replaces::None => false,
            Replaces::Name => is_spelling_of(received, name),
            Replaces::AllSpellings => is_any_spelling(received, name),
        }
    }
}

/// Whether `received` differs from `name` at most by its letter case, and by underscores in place of hyphens.
fn is_any_spelling(received: &[u8], name: &[u8]) -> bool {
    let is_same = |(one, other): (&u8, &u8)| one.to_ascii_lowercase() == *other || (*one == b'_' && *other == b'-');
    received.len() == name.len() && received.iter().zip(name).all(is_same)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::header::{ACCEPT, VIA};

    use super::*;

    #[test]
    fn trusted_headers_replace_spellings_with_underscores() {
        let names = ["x-consumer-id", "x_consumer_id", "x-consumer_id", "x-consumer-ip", "x_consumer_i"];
        let names = names.map(HeaderName::from_static);
        let replaced = |edits: &HeaderEdits| {
            names.each_ref().map(|name| edits.replaces(name, bloom_bit(name.as_str().as_bytes())))
        };
        let mut edits = HeaderEdits::default();
        edits.set(&names[0], "1".parse().unwrap());
        assert_eq!(replaced(&edits), [true, false, false, false, false]);
        for value in [Some("1".parse().unwrap()), None] {
            edits.set_trusted(&names[0], value);
            assert_eq!(replaced(&edits), [true, true, true, false, false]);
        }
        edits.set(&names[0], "2".parse().unwrap());
        assert_eq!(replaced(&edits), [true, true, true, false, false]);
    }

    #[test]
    fn the_last_change_of_a_name_wins_and_the_original_is_unchanged() {
        let mut original = HeaderMap::new();
        original.append(VIA, "1".parse().unwrap());
        original.append(VIA, "2".parse().unwrap());
        let mut edits = HeaderEdits::default();
        let seen = |edits: &HeaderEdits| {
            let mut changed = original.clone();
            edits.apply(&mut changed);
            assert!(changed.get_all(&VIA).iter().eq(edits.values(&original, &VIA)));
            let values = edits.values(&original, &VIA).map(|value| value.to_str().unwrap().to_owned());
            values.collect::<Vec<_>>()
        };
        assert_eq!(seen(&edits), ["1", "2"]);
        edits.append(&VIA, "3".parse().unwrap());
        assert_eq!(seen(&edits), ["1", "2", "3"]);
        edits.set(&VIA, "4".parse().unwrap());
        edits.set(&ACCEPT, "5".parse().unwrap());
        assert_eq!(seen(&edits), ["4"]);
        edits.remove(&VIA);
        assert_eq!(seen(&edits), [""; 0]);
        assert_eq!((edits.lines().count(), original.len()), (1, 2));
    }
}
