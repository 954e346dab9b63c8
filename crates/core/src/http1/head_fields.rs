//! Reads and changes the header fields of a head in either of their forms.
//!
//! The fields of an HTTP/1 head are a `FieldList` until somebody asks for a `HeaderMap`. Those of HTTP/2 arrive as a map.
//! Code that uses these views works with both, and causes no conversion.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::http1::field_list::{FieldLine, FieldList};
use crate::http1::header_name::NameSet;
use crate::http1::hot_name::HotName;

/// The fields of a head.
#[derive(Clone, Copy, Debug)]
pub enum HeadFields<'a> {
    Listed(&'a FieldList),
    Mapped(&'a HeaderMap),
}

/// The fields of a head, for changes.
#[derive(Debug)]
pub enum HeadFieldsMut<'a> {
    Listed(&'a mut FieldList),
    Mapped(&'a mut HeaderMap),
}

impl<'a> HeadFields<'a> {
    /// Returns the number of fields. Repeated ones count one by one.
    #[inline]
    pub fn count(self) -> usize {
        match self {
            Self::Listed(list) => list.len(),
            Self::Mapped(map) => map.len(),
        }
    }

    #[inline]
    pub fn lines(self) -> impl Iterator<Item = FieldLine<'a>> {
        match self {
            Self::Listed(list) => OfForm::Listed(list.lines()),
            Self::Mapped(map) => OfForm::Mapped(map.iter().map(|(name, value)| FieldLine::of(name, value))),
        }
    }

    /// Returns the size in bytes of the fields for which `is_left_out` returns false, in the format of HTTP/1.1.
    #[inline]
    pub fn bytes(self, is_left_out: impl Fn(FieldLine<'_>) -> bool) -> usize {
        if let Self::Listed(list) = self {
            return list.bytes(is_left_out);
        }
        let counted = self.lines().filter(|line| !is_left_out(*line));
        counted.map(|line| line.name.len() + line.value.len() + ": \r\n".len()).sum()
    }

    /// Returns the values of all fields with a name, in their order.
    #[inline(always)]
    pub fn values(self, name: &HeaderName) -> impl Iterator<Item = &'a [u8]> {
        match self {
            Self::Listed(list) => OfForm::Listed(list.values(name.as_str())),
            Self::Mapped(map) => OfForm::Mapped(map.get_all(name).into_iter().map(HeaderValue::as_bytes)),
        }
    }

    /// Returns the value of the first field with a name.
    ///
    /// Always inlined, so that the compiler can precompute the Bloom filter bit of a constant name.
    #[inline(always)]
    pub fn first(self, name: &HeaderName) -> Option<&'a [u8]> {
        match self {
            Self::Listed(list) => list.first(name.as_str()),
            Self::Mapped(map) => first_in_map(map, name),
        }
    }

    #[inline(always)]
    pub fn has(self, name: &HeaderName) -> bool {
        self.first(name).is_some()
    }

    /// Returns the value of the first field with a constant name. Faster than `first`.
    #[inline(always)]
    pub fn first_hot(self, name: HotName) -> Option<&'a [u8]> {
        match self {
            Self::Listed(list) => list.first(name.lower),
            Self::Mapped(map) => first_in_map(map, &(name.header)()),
        }
    }

    #[inline(always)]
    pub fn has_hot(self, name: HotName) -> bool {
        self.first_hot(name).is_some()
    }

    /// Whether several fields have a name.
    #[inline(always)]
    pub fn is_repeated(self, name: &HeaderName) -> bool {
        self.may_repeat(name.as_str()) && self.values(name).nth(1).is_some()
    }

    #[inline(always)]
    pub(super) fn repeats_hot(self, name: HotName) -> bool {
        self.may_repeat(name.lower) && self.values(&(name.header)()).nth(1).is_some()
    }

    #[inline(always)]
    fn may_repeat(self, lower: &str) -> bool {
        match self {
            Self::Listed(list) => list.count_similar(lower) > 1,
            Self::Mapped(map) => map.len() > map.keys_len(),
        }
    }

    /// Whether there may be a field with one of the names. `false` is certain.
    #[inline]
    pub fn may_have_any(self, names: &NameSet) -> bool {
        match self {
            Self::Listed(list) => list.bloom_filter() & names.bloom_filter() != 0,
            Self::Mapped(_) => true,
        }
    }
}

#[inline(never)]
fn first_in_map<'a>(map: &'a HeaderMap, name: &HeaderName) -> Option<&'a [u8]> {
    map.get(name).map(HeaderValue::as_bytes)
}

impl HeadFieldsMut<'_> {
    #[inline]
    pub fn get(&self) -> HeadFields<'_> {
        match self {
            Self::Listed(list) => HeadFields::Listed(list),
            Self::Mapped(map) => HeadFields::Mapped(map),
        }
    }

    /// Makes `value` the only value of a name.
    pub fn set(&mut self, name: &HeaderName, value: &HeaderValue) {
        match self {
            Self::Listed(list) => list.set(name.as_str(), value),
            Self::Mapped(map) => drop(map.insert(name, value.clone())),
        }
    }

    /// Replaces the value of the first field with a name, if there is one.
    #[inline(always)]
    pub fn set_first(&mut self, name: &HeaderName, value: &HeaderValue) {
        match self {
            Self::Listed(list) => list.set_first(name.as_str(), value),
            Self::Mapped(map) => map.get_mut(name).into_iter().for_each(|old| *old = value.clone()),
        }
    }

    /// Replaces the value of the first field with a constant name, if there is one. Faster than `set_first`.
    #[inline(always)]
    pub fn set_first_hot(&mut self, name: HotName, value: &HeaderValue) {
        match self {
            Self::Listed(list) => list.set_first(name.lower, value),
            Self::Mapped(_) => self.set_first(&(name.header)(), value),
        }
    }

    /// Removes all fields with a name.
    pub fn remove(&mut self, name: &HeaderName) {
        match self {
            Self::Listed(list) => list.remove_if(|line| line.is(name.as_str())),
            Self::Mapped(map) => drop(map.remove(name)),
        }
    }

    /// Removes the fields for which `is_removed` returns true. Its result must depend on the name only.
    #[inline]
    pub fn remove_if(&mut self, is_removed: impl Fn(FieldLine<'_>) -> bool) {
        match self {
            Self::Listed(list) => list.remove_if(is_removed),
            Self::Mapped(map) => {
                let removed = map.iter().filter(|(name, value)| is_removed(FieldLine::of(name, value)));
                for name in removed.map(|(name, _)| name.clone()).collect::<SmallVec<[HeaderName; 4]>>() {
                    map.remove(name);
                }
            }
        }
    }
}

/// An iterator over one of the two forms. Its loops choose the form once, instead of once for each item.
enum OfForm<L, M> {
    Listed(L),
    Mapped(M),
}

impl<L: Iterator, M: Iterator<Item = L::Item>> Iterator for OfForm<L, M> {
    type Item = L::Item;

    /// Always inlined: a call would cost more than the step in a list.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::Listed(lines) => lines.next(),
            Self::Mapped(lines) => lines.next(),
        }
    }

    #[inline]
    fn any<F: FnMut(Self::Item) -> bool>(&mut self, is_wanted: F) -> bool {
        match self {
            Self::Listed(lines) => lines.any(is_wanted),
            Self::Mapped(lines) => lines.any(is_wanted),
        }
    }

    #[inline]
    fn fold<B, F: FnMut(B, Self::Item) -> B>(self, initial: B, step: F) -> B {
        match self {
            Self::Listed(lines) => lines.fold(initial, step),
            Self::Mapped(lines) => lines.fold(initial, step),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Among them are names with the same bit in Bloom filters.
    const NAMES: [&str; 6] = ["Te", "HOST", "host", "Hxst", "X-Forwarded-Port", "x-forwarded-path"];

    fn list_of(text: &[u8]) -> Option<FieldList> {
        let (mut lines, mut list) = ([httparse::EMPTY_HEADER; 16], FieldList::default());
        let httparse::Status::Complete((_, lines)) = httparse::parse_headers(text, &mut lines).ok()? else {
            return None;
        };
        list.read(text, lines).map(|()| list)
    }

    fn name(number: usize) -> HeaderName {
        NAMES[number].parse().unwrap()
    }

    #[test]
    fn a_map_accepts_every_field_that_a_list_has() {
        for byte in 0..=255 {
            for text in [[b"a", &[byte][..], b"b: 1\r\n\r\n"].concat(), [b"a: 1", &[byte][..], b"2\r\n\r\n"].concat()] {
                if let Some(list) = list_of(&text) {
                    assert_eq!(list.to_map().len(), list.len(), "{byte}");
                }
            }
        }
    }

    #[test]
    fn lines_are_written_with_one_blank_and_cr_lf() {
        let (list, mut out) = (list_of(b"A: 1\r\nb:2\nC:\t3 \r\nD:\r\nE: \r\nF:  4\n\n").unwrap(), Vec::new());
        list.write(&mut out, |_| false);
        assert_eq!(out, b"A: 1\r\nb: 2\r\nC: 3\r\nD: \r\nE: \r\nF: 4\r\n");
    }

    proptest! {
        #[test]
        fn both_forms_have_the_same_fields_after_the_same_changes(
            lines in prop::collection::vec((0..NAMES.len(), "[a-c]{0,3}"), 0..8),
            changes in prop::collection::vec((0..4, 0..NAMES.len(), "[x-z]{0,3}"), 0..6),
        ) {
            let text: Vec<_> = lines.iter().map(|(name, value)| format!("{}: {value}\r\n", NAMES[*name])).collect();
            let mut list = list_of((text.concat() + "\r\n").as_bytes()).unwrap();
            let mut map = list.to_map();
            for (change, number, value) in changes {
                let (name, value) = (name(number), value.parse().unwrap());
                for mut fields in [HeadFieldsMut::Listed(&mut list), HeadFieldsMut::Mapped(&mut map)] {
                    match change {
                        0 => fields.set(&name, &value),
                        1 => fields.set_first(&name, &value),
                        2 => fields.remove(&name),
                        _ => fields.remove_if(|line| line.begins_with(&name.as_str()[..2])),
                    }
                }
            }
            prop_assert_eq!(&list.to_map(), &map);
            let (listed, mapped) = (HeadFields::Listed(&list), HeadFields::Mapped(&map));
            for name in (0..NAMES.len()).map(name) {
                prop_assert!(listed.values(&name).eq(mapped.values(&name)));
                prop_assert_eq!(listed.is_repeated(&name), mapped.is_repeated(&name));
            }
        }
    }
}
