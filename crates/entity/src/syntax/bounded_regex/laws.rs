//! Compares the searches with those of the crate `regex`, which compiles all characters of each Unicode class.

use std::ops::Range;

use proptest::prelude::*;
use proptest::sample::select;
use regex::bytes::RegexBuilder;
use regex_syntax::ParserBuilder;

use crate::syntax::bounded_regex::program::{Program, SearchGoal};
use crate::syntax::bounded_regex::{BoundedRegex, SearchBudget};

const ATOMS: &str = r"a k / 1 é ß я 中 𝐀 Ѐ 耀 \w \w \W \d \D \s \S . (?s:.) [^/] [\w-] [^\w/] [a-я] [é中] \pL \p{Greek} \p{Lu}
    (?i:k) (?i:é) (?i:[a-zß]) (?-u:\w) (?-u:.) (?-u:[\x80-\xbf]) (?-u:\xc3) (?-u:\xff) ^ $ (?m:^) (?m:$) \b \B
    (?-u:\b) (?-u:\B) \b{start} \b{end-half} (?:) [a&&b]";
const REPETITIONS: &[&str] = &["?", "*", "+", "*?", "+?", "{2}", "{1,3}", "{0}"];
/// Members of many groups, substitutes, and the characters at which the length of the encoding changes.
const CHARACTERS: &str = "aakK/-_1 \néÉßẞяЯЀλ٣×\u{a0}\u{212a}\u{2003}中耀€𝐀𝟗😀\u{7f}\u{80}\u{7ff}\u{800}\u{d7ff}\u{e000}\u{ffff}\u{10000}\u{10ffff}";
const INVALID: &[&[u8]] = &[b"\xff", b"\x80", b"\xc3", b"\xe4\xb8", b"\xed\xa0\x80", b"\xc0\xaf", b"\xf4\x90\x80\x80"];

fn patterns() -> impl Strategy<Value = String> {
    let atom = select(Vec::from_iter(ATOMS.split_whitespace())).prop_map(String::from);
    atom.prop_recursive(3, 10, 4, |part| {
        prop_oneof![
            3 => prop::collection::vec(part.clone(), 2..4).prop_map(|parts| parts.concat()),
            1 => prop::collection::vec(part.clone(), 2..4).prop_map(|parts| format!("(?:{})", parts.join("|"))),
            2 => (part.clone(), select(REPETITIONS)).prop_map(|(part, repetition)| format!("(?:{part}){repetition}")),
            2 => part.prop_map(|part| format!("({part})")),
        ]
    })
}

fn texts() -> impl Strategy<Value = Vec<u8>> {
    let piece = prop_oneof![
        8 => select(Vec::from_iter(CHARACTERS.chars())).prop_map(|it| it.to_string().into_bytes()),
        1 => any::<char>().prop_map(|it| it.to_string().into_bytes()),
        1 => select(INVALID).prop_map(<[u8]>::to_vec),
    ];
    prop::collection::vec(piece, 0..8).prop_map(|pieces| pieces.concat())
}

fn check(pattern: &str, texts: &[Vec<u8>]) {
    let full = RegexBuilder::new(pattern).size_limit(usize::MAX).build().unwrap();
    let parsed = ParserBuilder::new().utf8(false).build().parse(pattern).unwrap();
    for goal in [SearchGoal::Test, SearchGoal::Positions, SearchGoal::Iteration] {
        let program = Program::new(&parsed, goal).unwrap();
        assert!(program.group_names().eq(full.capture_names()), "{pattern}");

        for text in texts {
            let case = format!("{pattern} on {:.200}", text.escape_ascii().to_string());
            assert_eq!(program.is_match(text), full.is_match(text), "{case}");
            assert_eq!(program.find(text), full.find(text).map(|found| found.range()), "{case}");
            for start in 0..=text.len().min(3) {
                let expected: Option<Vec<Option<Range<usize>>>> =
                    full.captures_at(text, start).map(|found| found.iter().map(|it| Some(it?.range())).collect());
                assert_eq!(program.groups_at(text, start), expected, "{case} from {start}");
            }
        }
    }
}

proptest! {
    #[test]
    fn a_program_finds_what_the_full_regex_finds(
        anchor in select(&["", "^"][..]),
        pattern in patterns(),
        texts in prop::collection::vec(texts(), 16),
    ) {
        check(&format!("{anchor}{pattern}"), &texts);
    }
}

#[test]
fn each_character_keeps_its_classes() {
    let pattern = r"^(?:(\d)|(\p{Greek})|(é)|(\w)|(\s))$";
    let points = (0..0x3100).chain((0x3100..0x11_0000).step_by(251));
    check(pattern, &Vec::from_iter(points.filter_map(char::from_u32).map(|it| it.to_string().into_bytes())));
}

#[test]
fn long_texts_match_where_the_faster_engines_give_up() {
    let mut random = tidegate_base::random::Random(1);
    let noise = String::from_iter((0..6_000).map(|_| random.pick(&['é', '1', '٣', 'a'])));
    let texts = [format!("{noise}/1{}/", "é".repeat(14)).into_bytes(), noise.into_bytes()];
    for pattern in [r"(\w*)\d(\w{14})/", r"\b(\w+)/(\d)", r"^(\w*)(\d\w*)/"] {
        check(pattern, &texts);
    }
}

#[test]
fn unicode_classes_take_little_memory() {
    for (pattern, bytes_max) in
        [(r"\w+", 4_000), (r"(?<id>[\w-]+)", 4_000), (r"\w{32}", 10_000), (r"[\w-]{1,64}", 19_000)]
    {
        let regex = BoundedRegex::compile(&format!("/a1/{pattern}$")).unwrap();
        assert!(regex.is_match(format!("/a1/{}", "é".repeat(32)).as_bytes(), &SearchBudget::default()));
        assert!(regex.heap_bytes() <= bytes_max, "{pattern}: {}", regex.heap_bytes());
    }
}

/// A member with an earlier release must be able to compile each route that this one accepts.
#[test]
fn the_size_limit_applies_to_the_pattern_as_it_is_written() {
    for pattern in
        [r"^\w{6}", r"^\w{10}", r"^\w{11}", r"^\pL{14}", r"^\d{90}", r"^\d{120}", "^.{400}", "^.{600}", "^a{17000}"]
    {
        let full = RegexBuilder::new(pattern).size_limit((10 << 20) / 20).build();
        assert_eq!(BoundedRegex::compile_one_of(20, pattern).is_ok(), full.is_ok(), "{pattern}");
    }
}
