//! What the regex of a route's path says about the paths that it matches.

use std::collections::BTreeMap;

use regex_syntax::ParserBuilder;
use regex_syntax::hir::literal::Extractor;
use regex_syntax::hir::{Class, Hir, HirKind, Look, Repetition};
use tidegate_entity::syntax::bounded_regex::template::RegexTemplate;

/// Maximum number of beginnings of one regex. With more, the extractor shortens them.
const BEGINNINGS_MAX: usize = 32;
/// Maximum number of steps in the search for one sample. It also bounds the length of the sample.
const STEPS_MAX: usize = 5_000;
/// For each of the samples, the characters that it takes from a class, by preference.
const ALPHABETS: [&str; 2] = ["a1A-_./", "z9Z_-./"];

/// The paths that the first parts of a regex match. The key is the number of bytes that a path has of the wanted
/// beginning. The value is what follows the whole beginning.
type PartialPaths = BTreeMap<usize, Vec<u8>>;

struct SampleSearch<'a> {
    beginning: &'a [u8],
    alphabet: &'a str,
    steps: usize,
}

/// Returns texts of which one begins each matching path. Each begins with `literal`, which the router has found.
pub(super) fn beginnings(regex: &str, literal: &[u8]) -> Vec<Vec<u8>> {
    // A parameter can begin with too many characters to list them.
    if RegexTemplate::parse(regex).is_some() {
        return vec![literal.to_vec()];
    }
    // An alternative without the anchor can match anywhere in a path.
    let anchored = parse(regex).filter(|hir| hir.properties().look_set_prefix().contains(Look::Start));
    let extracted = anchored.map(|hir| Extractor::new().limit_total(BEGINNINGS_MAX).extract(&hir));
    let texts = extracted.as_ref().and_then(|all| all.literals()).unwrap_or_default();
    if texts.is_empty() || !texts.iter().all(|text| text.as_bytes().starts_with(literal)) {
        return vec![literal.to_vec()];
    }
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

/// Returns paths that the regex probably matches, and that have this beginning. There are two, because
/// another route may get the first.
pub(super) fn samples(regex: &str, beginning: &[u8]) -> Vec<String> {
    let Some(hir) = parse(regex) else { return Vec::new() };
    let sample = |alphabet| {
        let mut search = SampleSearch { beginning, alphabet, steps: 0 };
        let (_, end) = search.extend(PartialPaths::from([(0, Vec::new())]), &hir).pop_last()?;
        String::from_utf8([beginning, end.as_slice()].concat()).ok()
    };
    ALPHABETS.into_iter().filter_map(sample).collect()
}

/// `None` for a pattern that needs PCRE.
fn parse(regex: &str) -> Option<Hir> {
    ParserBuilder::new().utf8(false).build().parse(&format!("^{regex}")).ok()
}

impl SampleSearch<'_> {
    fn extend(&mut self, mut paths: PartialPaths, part: &Hir) -> PartialPaths {
        self.steps += paths.len();
        if paths.is_empty() || self.steps > STEPS_MAX {
            return PartialPaths::new();
        }
        match part.kind() {
            HirKind::Look(Look::End) => paths.split_off(&self.beginning.len()),
            HirKind::Empty | HirKind::Look(_) => paths,
            HirKind::Literal(text) => {
                text.0.iter().fold(paths, |paths, byte| self.add_byte(paths, |it| it == *byte, Some(*byte)))
            }
            HirKind::Class(class) => {
                let preferred = self.alphabet.bytes().chain(b'!'..=b'~').find(|byte| has(class, *byte));
                self.add_byte(paths, |byte| has(class, byte), preferred)
            }
            HirKind::Repetition(repetition) => self.repeat(paths, repetition),
            HirKind::Capture(capture) => self.extend(paths, &capture.sub),
            HirKind::Concat(parts) => parts.iter().fold(paths, |paths, part| self.extend(paths, part)),
            HirKind::Alternation(branches) => {
                // The paths of an earlier branch overwrite those of a later one.
                branches.iter().rev().flat_map(|branch| self.extend(paths.clone(), branch)).collect()
            }
        }
    }

    fn repeat(&mut self, mut latest: PartialPaths, repetition: &Repetition) -> PartialPaths {
        let mut all = PartialPaths::new();
        for count in 0..=repetition.max.unwrap_or(u32::MAX) {
            if count >= repetition.min {
                latest.retain(|len, _| !all.contains_key(len));
                all.extend(latest.clone());
            }
            if latest.is_empty() {
                break;
            }
            latest = self.extend(latest, &repetition.sub);
        }
        all
    }

    /// Adds the next byte of the beginning if that `fits`, and `preferred` after the beginning.
    fn add_byte(&self, paths: PartialPaths, fits: impl Fn(u8) -> bool, preferred: Option<u8>) -> PartialPaths {
        let add = |(len, mut end): (usize, Vec<u8>)| match self.beginning.get(len) {
            Some(byte) => fits(*byte).then_some((len + 1, end)),
            None => {
                end.push(preferred?);
                Some((len, end))
            }
        };
        // Of two paths with the whole beginning, the shorter one remains.
        let mut longer = PartialPaths::new();
        longer.extend(paths.into_iter().rev().filter_map(add));
        longer
    }
}

fn has(class: &Class, byte: u8) -> bool {
    match class {
        Class::Unicode(class) => class.ranges().iter().any(|it| (it.start()..=it.end()).contains(&char::from(byte))),
        Class::Bytes(class) => class.ranges().iter().any(|it| (it.start()..=it.end()).contains(&byte)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(regex: &str, literal: &str, expected: &[&str]) {
        let found = beginnings(regex, literal.as_bytes()).into_iter().map(|text| String::from_utf8(text).unwrap());
        assert_eq!(Vec::from_iter(found), expected, "{regex}");
    }

    #[test]
    fn each_match_has_one_of_the_beginnings() {
        check("/(en|de)/docs", "/", &["/en/docs", "/de/docs"]);
        check("/v[12]/.+", "/v", &["/v1/", "/v2/"]);
        check("/[a-z]+/admin", "/", &["/"]);
        check("(?i)/a/.+", "/", &["/A/", "/a/"]);
        check("/en|/de", "", &[""]);
        check("/(?!api)(en|de)", "", &[""]);
    }

    #[test]
    fn a_sample_follows_its_beginning() {
        assert_eq!(samples("/(en|de)/docs/\\d{2}$", b"/de/docs"), ["/de/docs/11", "/de/docs/99"]);
        assert_eq!(samples("/[^/]+/admin", b"/"), ["/a/admin", "/z/admin"]);
        assert_eq!(samples("/r/[^/]+/info$", b"/r/admin"), ["/r/admin/info"; 2]);
        assert_eq!(samples("/.*[.](png|css)$", b"/r/admin/x"), ["/r/admin/x.png"; 2]);
        assert_eq!(samples("/r/[^/]+$", b"/r/admin/x"), [""; 0]);
    }
}
