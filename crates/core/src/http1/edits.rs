//! Changes that plugins make to the request headers that go to the upstream.
//!
//! The changes are kept apart from the received headers, because later plugin phases read those unchanged.
//!
//! A change that replaces or removes a header also drops the received headers that have underscores in place of its
//! hyphens. CGI and WSGI servers do not distinguish the two, so a client could otherwise undo the change.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use smallvec::SmallVec;

use crate::http1::head_fields::HeadFields;
use crate::http1::header_name::bloom_bit;
use crate::http1::spelled_name::SpelledName;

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
pub(super) struct HeaderEdit {
    pub(super) name: SpelledName,
    /// New value; `None` removes the header.
    pub(super) value: Option<HeaderValue>,
    effect: EditEffect,
    /// Whether the name is written as in the received header that this one replaces, if there is one.
    pub(super) keeps_received_spelling: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EditEffect {
    /// The received headers of this name stay.
    Appends,
    /// They are dropped.
    Replaces,
    /// As `Replaces`, with a value that only identifies the request.
    SetsRequestId,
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

    /// Replaces all headers of this name. As in nginx, a header that exists keeps its spelling.
    #[inline]
    pub fn set_spelled(&mut self, name: impl Into<SpelledName>, value: HeaderValue) {
        self.overwrite(name.into(), value, EditEffect::Replaces);
    }

    /// Replaces all headers of this name, or removes them if there is no value. The client has no influence on the
    /// spelling, with which it could hide the header from a service that looks it up exactly.
    #[inline(always)]
    pub fn set_trusted_spelled(&mut self, name: impl Into<SpelledName>, value: Option<HeaderValue>) {
        self.push_replacing(name.into(), value, EditEffect::Replaces, false);
    }

    /// As `set_spelled`, for a generated id of the request, on which no response depends.
    pub fn set_spelled_request_id(&mut self, name: impl Into<SpelledName>, id: HeaderValue) {
        self.overwrite(name.into(), id, EditEffect::SetsRequestId);
    }

    /// Adds a header and keeps existing ones of the same name.
    pub fn append_spelled(&mut self, name: impl Into<SpelledName>, value: HeaderValue) {
        let name = name.into();
        self.bloom_filter |= name.bloom_bit();
        let effect = EditEffect::Appends;
        self.edits.push(HeaderEdit { name, value: Some(value), effect, keeps_received_spelling: false });
    }

    /// Removes all headers of this name.
    #[inline]
    pub fn remove(&mut self, name: &HeaderName) {
        self.set_trusted(name, None);
    }

    /// Removes the values of a header that the client sent, in all spellings. Values that plugins have set remain.
    #[cold]
    pub fn remove_received(&mut self, name: &HeaderName) {
        let own = self.spelled_lines().filter(|(other, _)| other.header() == name);
        let own = Vec::from_iter(own.map(|(spelled, value)| (spelled.clone(), value.clone())));
        self.remove(name);
        for (name, value) in own {
            self.append_spelled(name, value);
        }
    }

    /// As `set_spelled`, with the name in lower case.
    #[inline]
    pub fn set(&mut self, name: &HeaderName, value: HeaderValue) {
        self.set_spelled(name.clone(), value);
    }

    /// As `set_trusted_spelled`, with the name in lower case.
    pub fn set_trusted(&mut self, name: &HeaderName, value: Option<HeaderValue>) {
        self.set_trusted_spelled(name.clone(), value);
    }

    /// A released name of `set_trusted`.
    #[doc(hidden)]
    pub fn set_static(&mut self, name: &'static HeaderName, value: Option<HeaderValue>) {
        self.set_trusted(name, value);
    }

    /// As `set_spelled_request_id`, with the name in lower case.
    #[doc(hidden)]
    pub fn set_request_id(&mut self, name: &HeaderName, id: HeaderValue) {
        self.set_spelled_request_id(name.clone(), id);
    }

    /// As `append_spelled`, with the name in lower case.
    pub fn append(&mut self, name: &HeaderName, value: HeaderValue) {
        self.append_spelled(name.clone(), value);
    }

    fn overwrite(&mut self, mut name: SpelledName, value: HeaderValue, effect: EditEffect) {
        let mut keeps_received_spelling = true;
        if self.bloom_filter & name.bloom_bit() != 0 {
            let earlier = || self.edits.iter().filter(|edit| edit.name == *name);
            keeps_received_spelling =
                earlier().all(|edit| edit.effect == EditEffect::Appends || edit.keeps_received_spelling);
            let existing = earlier().find(|edit| edit.value.is_some()).map(|edit| edit.name.clone());
            name = existing.unwrap_or(name);
        }
        self.push_replacing(name, Some(value), effect, keeps_received_spelling);
    }

    #[inline(always)]
    fn push_replacing(
        &mut self,
        name: SpelledName,
        value: Option<HeaderValue>,
        effect: EditEffect,
        keeps_received_spelling: bool,
    ) {
        let bloom_bit = name.bloom_bit();
        if self.bloom_filter & bloom_bit != 0 {
            self.drop_edits_of(&name);
        }
        self.bloom_filter |= bloom_bit;
        self.edits.push(HeaderEdit { name, value, effect, keeps_received_spelling });
    }

    #[inline(never)]
    fn drop_edits_of(&mut self, name: &HeaderName) {
        self.edits.retain(|edit| *edit.name != *name);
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
        self.edits.iter().filter_map(|edit| Some((&*edit.name, edit.value.as_ref()?)))
    }

    /// As `lines`, with the spelling that plugins have given the names.
    pub fn spelled_lines(&self) -> impl Iterator<Item = (&SpelledName, &HeaderValue)> {
        self.edits.iter().filter_map(|edit| Some((&edit.name, edit.value.as_ref()?)))
    }

    #[inline]
    pub(super) fn all(&self) -> &[HeaderEdit] {
        &self.edits
    }

    /// As `lines`, without those of `set_spelled_request_id`.
    pub fn lines_without_ids(&self) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
        let edits = self.edits.iter().filter(|edit| edit.effect != EditEffect::SetsRequestId);
        edits.filter_map(|edit| Some((&*edit.name, edit.value.as_ref()?)))
    }

    /// Applies the changes to `headers`.
    pub fn apply(&self, headers: &mut HeaderMap) {
        let is_dropped = |name: &&HeaderName| self.replaces(name, bloom_bit(name.as_str().as_bytes()));
        let dropped: SmallVec<[HeaderName; 2]> = headers.keys().filter(is_dropped).cloned().collect();
        for name in dropped {
            headers.remove(name);
        }
        for (name, value) in self.lines() {
            headers.append(name, value.clone());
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
        let set = edits.iter().filter(move |edit| *edit.name == *name).filter_map(|edit| edit.value.as_ref());
        original.values(name).filter(move |_| !is_replaced).chain(set.map(HeaderValue::as_bytes))
    }
}

impl HeaderEdit {
    /// `received`: a name in any letter case.
    fn replaces(&self, received: &[u8]) -> bool {
        self.effect != EditEffect::Appends && is_any_spelling(received, self.name.as_str().as_bytes())
    }
}

/// Whether `received` differs from `name` at most by its letter case, and by underscores in place of hyphens.
fn is_any_spelling(received: &[u8], name: &[u8]) -> bool {
    let is_same = |one: u8, other: u8| one.to_ascii_lowercase() == other || (one == b'_' && other == b'-');
    received.len() == name.len() && (0..name.len()).all(|at| is_same(received[at], name[at]))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http::header::{ACCEPT, VIA};

    use super::*;

    #[test]
    fn changes_drop_spellings_with_underscores() {
        let names = ["x-consumer-id", "x_consumer_id", "x-consumer_id", "x-consumer-ip", "x_consumer_i"];
        let names = names.map(HeaderName::from_static);
        let replaced = |edits: &HeaderEdits| {
            names.each_ref().map(|name| edits.replaces(name, bloom_bit(name.as_str().as_bytes())))
        };
        let mut edits = HeaderEdits::default();
        edits.append(&names[0], "1".parse().unwrap());
        assert_eq!(replaced(&edits), [false; 5]);
        edits.set(&names[0], "2".parse().unwrap());
        assert_eq!(replaced(&edits), [true, true, true, false, false]);
        edits.remove(&names[0]);
        let mut headers: HeaderMap = names.iter().map(|name| (name.clone(), HeaderValue::from(1))).collect();
        edits.apply(&mut headers);
        assert_eq!(names.each_ref().map(|name| headers.contains_key(name)), [false, false, false, true, true]);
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
