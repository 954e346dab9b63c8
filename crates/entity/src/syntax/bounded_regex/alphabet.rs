//! Makes the program of a pattern with Unicode classes small, without changing what it matches.
//!
//! `\w` has 800 ranges of characters, and takes 50 kB each time that a program contains it. But a pattern can tell only
//! a few *groups* of characters apart: those that are in the same classes of the pattern. So one *substitute* stands for
//! each group, the classes keep only their ASCII characters and the substitutes, and a search reads the substitute of
//! each character that is not ASCII. The characters of a group have the same length in UTF-8, so positions stay valid.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;

use regex_syntax::hir::{Capture, Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind};
use tidegate_base::memory::CompiledMemory;

use crate::syntax::compiled_texts;

/// A class with at most this many ranges beyond ASCII, such as `.` or `[^/]`, is small as it is.
const SMALL_CLASS_RANGES: usize = 4;
/// The code points at which the length in UTF-8 changes, at which the surrogates begin and end, and the end of Unicode.
const FIXED_BOUNDS: [u32; 6] = [0x80, 0x800, 0xD800, 0xE000, 0x1_0000, 0x11_0000];

/// The substitutes for one set of classes. All patterns with these classes share it.
pub(super) struct Alphabet {
    /// The first code point of each run of characters in one group, in ascending order, and the group's substitute.
    runs: Box<[(u32, char)]>,
    /// ASCII and the substitutes.
    characters: ClassUnicode,
    _memory: CompiledMemory,
}

/// The code points of a class beyond ASCII, as ranges that exclude their end.
type WideRanges = Vec<[u32; 2]>;

impl Alphabet {
    /// Returns `None` if the pattern is small as it is, or if it can match single bytes of a character.
    pub(super) fn of(pattern: &Hir) -> Option<Arc<Self>> {
        let mut classes = BTreeSet::new();
        collect_classes(pattern, &mut classes)?;
        if classes.iter().all(|class| class.len() <= SMALL_CLASS_RANGES) {
            return None;
        }
        // A word boundary tells word characters from others, whatever the classes of the pattern are.
        if pattern.properties().look_set().contains_word_unicode() {
            collect_classes(&regex_syntax::parse(r"\w").ok()?, &mut classes)?;
        }

        let mut key = Vec::new();
        for class in &classes {
            for bound in class.as_flattened().iter().chain(&[0]) {
                key.extend_from_slice(&bound.to_le_bytes());
            }
        }
        compiled_texts::shared(&key, 0, || Ok::<_, Infallible>(Self::new(&classes))).ok()
    }

    fn new(classes: &BTreeSet<WideRanges>) -> Self {
        let bounds = BTreeSet::from_iter(classes.iter().flatten().flatten().chain(&FIXED_BOUNDS).copied());
        let bounds = Vec::from_iter(bounds);
        let groups = groups_between(&bounds, classes);

        // With many trailing zeros, substitutes end with the same bytes, and so share states of the program.
        let mut substitutes = BTreeMap::<usize, char>::new();
        for (&[start, end], group) in bounds.array_windows().zip(&groups) {
            let Some(candidate) = char::from_u32(roundest(start, end)) else { continue };
            let best = substitutes.entry(*group).or_insert(candidate);
            if u32::from(candidate).trailing_zeros() > u32::from(*best).trailing_zeros() {
                *best = candidate;
            }
        }

        let runs = bounds.iter().zip(&groups).filter_map(|(start, group)| Some((*start, *substitutes.get(group)?)));
        let runs: Box<[_]> = runs.collect();
        let single = substitutes.values().map(|substitute| ClassUnicodeRange::new(*substitute, *substitute));
        let characters = ClassUnicode::new(single.chain([ClassUnicodeRange::new('\0', '\x7f')]));
        let memory = CompiledMemory::beside_schemas(size_of_val(&*runs) + size_of_val(characters.ranges()));
        Self { runs, characters, _memory: memory }
    }

    /// Returns the pattern for texts whose characters are replaced by their substitutes.
    pub(super) fn narrow(&self, pattern: &Hir) -> Hir {
        let narrow_all = |parts: &[Hir]| parts.iter().map(|part| self.narrow(part)).collect();
        match pattern.kind() {
            HirKind::Class(Class::Unicode(class)) => {
                let mut narrow = self.characters.clone();
                narrow.intersect(class);
                Hir::class(Class::Unicode(narrow))
            }
            HirKind::Repetition(repetition) => Hir::repetition(repetition.with(self.narrow(&repetition.sub))),
            HirKind::Capture(Capture { index, name, sub }) => {
                Hir::capture(Capture { index: *index, name: name.clone(), sub: self.narrow(sub).into() })
            }
            HirKind::Concat(parts) => Hir::concat(narrow_all(parts)),
            HirKind::Alternation(parts) => Hir::alternation(narrow_all(parts)),
            // Each character of a literal is a group of its own.
            HirKind::Empty | HirKind::Look(_) | HirKind::Literal(_) | HirKind::Class(Class::Bytes(_)) => {
                pattern.clone()
            }
        }
    }

    /// Returns the text with the substitutes of its characters.
    pub(super) fn substitute<'t>(&self, text: &'t [u8]) -> Cow<'t, [u8]> {
        if text.is_ascii() {
            return text.into();
        }
        let mut replaced = Vec::with_capacity(text.len());
        while replaced.len() < text.len() {
            replaced.extend_from_slice(self.substitute_first(&text[replaced.len()..], &mut [0; 4]));
        }
        replaced.into()
    }

    /// Returns the substitute of the first character. ASCII, and a byte that begins no valid character, stay as they are.
    #[inline]
    pub(super) fn substitute_first<'b>(&self, text: &'b [u8], buffer: &'b mut [u8; 4]) -> &'b [u8] {
        let Some(first) = text.first() else { return text };
        let encoded = text.get(..first.leading_ones() as usize).and_then(|bytes| str::from_utf8(bytes).ok());
        let Some(character) = encoded.and_then(|encoded| encoded.chars().next()) else { return &text[..1] };

        let following = self.runs.partition_point(|(start, _)| *start <= u32::from(character));
        let substitute = self.runs[..following].last().map_or(character, |(_, substitute)| *substitute);
        substitute.encode_utf8(buffer).as_bytes()
    }
}

/// Adds the classes of a pattern, and a class for each character of its literals. Returns `None` if the pattern can
/// match single bytes of a character.
fn collect_classes(pattern: &Hir, classes: &mut BTreeSet<WideRanges>) -> Option<()> {
    match pattern.kind() {
        HirKind::Class(Class::Bytes(class)) if !class.is_ascii() => return None,
        HirKind::Class(Class::Unicode(class)) if !class.is_ascii() => {
            let wide = class.iter().filter(|range| !range.end().is_ascii());
            classes.insert(wide.map(|it| [u32::from(it.start()).max(0x80), u32::from(it.end()) + 1]).collect());
        }
        HirKind::Literal(literal) => {
            let wide = str::from_utf8(&literal.0).ok()?.chars().filter(|character| !character.is_ascii());
            classes.extend(wide.map(u32::from).map(|point| vec![[point, point + 1]]));
        }
        other => {
            for part in other.subs() {
                collect_classes(part, classes)?;
            }
        }
    }
    Some(())
}

/// Returns the number of the group of the characters between each two neighbours in `bounds`.
fn groups_between(bounds: &[u32], classes: &BTreeSet<WideRanges>) -> Vec<usize> {
    let by_length = bounds.array_windows().map(|&[start, _]| char::from_u32(start).map_or(0, char::len_utf8));
    let mut groups = Vec::from_iter(by_length);
    let mut last_group = char::MAX.len_utf8();

    // Each class splits each group into the characters that it contains and the others.
    let position = |bound: u32| bounds.partition_point(|other| *other < bound);
    for class in classes {
        let mut contained = BTreeMap::new();
        for [start, end] in class {
            for group in &mut groups[position(*start)..position(*end)] {
                *group = *contained.entry(*group).or_insert_with(|| {
                    last_group += 1;
                    last_group
                });
            }
        }
    }
    groups
}

/// Returns the number in `start..end` that has the most trailing zeros.
fn roundest(start: u32, end: u32) -> u32 {
    let last = end - 1;
    let zeros = ((start - 1) ^ last).ilog2();
    last >> zeros << zeros
}
