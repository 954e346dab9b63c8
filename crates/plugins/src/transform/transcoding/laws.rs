//! Random messages, frames, paths and `.proto` texts.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message;
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};
use tidegate_core::testing::{any_bytes, damaged, pieces, replace_value, seeds, text_of};

use crate::transform::transcoding::frames::{Frame, FramePosition};
use crate::transform::transcoding::json_dialect::JsonDialect;
use crate::transform::transcoding::json_reader::{parse_json, read_message};
use crate::transform::transcoding::json_writer::write_message;
use crate::transform::transcoding::lenient_syntax::rewrite;
use crate::transform::transcoding::path_template::PathTemplate;
use crate::transform::transcoding::tests::{frame, message_with};

/// Types, each with a value that both dialects accept.
const FIELDS: [(&str, &str); 16] = [
    ("int32", "-7"),
    ("uint64", r#""18446744073709551615""#),
    ("sint64", "-9223372036854775808"),
    ("float", "0.1"),
    ("double", r#""NaN""#),
    ("bool", "true"),
    ("string", r#""ä""#),
    ("bytes", r#""YWI=""#),
    ("repeated E", r#"["B",0,7]"#),
    ("map<int32, M>", r#"{"-1":{"f1":1}}"#),
    ("repeated M", r#"[{"f7":"a"},{"f11":[{}]}]"#),
    ("protobuf.Timestamp", r#""2023-01-02T04:04:05.5+01:00""#),
    ("protobuf.Duration", r#""-1.5s""#),
    ("protobuf.Int64Value", "7"),
    ("protobuf.FieldMask", r#""a,bC""#),
    ("protobuf.Struct", r#"{"k":[true,null,{"a":1.5}]}"#),
];

#[test]
fn the_json_of_an_accepted_message_is_read_as_the_same() {
    let fields = (1..).zip(FIELDS).map(|(number, (kind, _))| format!("{kind} f{number} = {number};"));
    let descriptor = message_with("proto3", &fields.collect::<Vec<_>>().concat());
    for ref mut random in seeds(2_000) {
        let dialect = random.pick(&[JsonDialect::Kong, JsonDialect::Standard]);
        let read = |text: &[u8]| parse_json(text).and_then(|json| read_message(&descriptor, &json, dialect)).ok();
        let write = |bytes: &[u8]| {
            let message = DynamicMessage::decode(descriptor.clone(), bytes).ok()?;
            Some(serde_json::from_slice::<Value>(&write_message(&message, None, dialect).ok()?).unwrap())
        };
        let at = random.below(FIELDS.len());
        let mut sent = json!({format!("f{}", at + 1): FIELDS[at].1.parse::<Value>().unwrap()});
        let valid = read(sent.to_string().as_bytes()).unwrap().encode_to_vec();
        // Whatever a service sends becomes JSON or an error.
        write(&damaged(random, &valid));

        let text = if random.chance(0.5) {
            replace_value(random, &mut sent);
            sent.to_string().into_bytes()
        } else {
            damaged(random, sent.to_string().as_bytes())
        };
        let Some(message) = read(&text) else { continue };
        let text = String::from_utf8_lossy(&text);
        let first = write(&message.encode_to_vec()).expect(&text);
        let second = read(first.to_string().as_bytes()).and_then(|message| write(&message.encode_to_vec()));
        assert_eq!(second, Some(first), "{text} in {dialect:?}");
    }
}

#[test]
fn both_readers_of_frames_find_the_same_ends() {
    for ref mut random in seeds(500) {
        let frames = (0..random.below(5)).flat_map(|_| frame(random.pick(&[0, 1, 0x80]), &any_bytes(random, 20)));
        let body = Vec::from_iter(frames);
        let body = damaged(random, &body);
        let mut position = FramePosition::default();
        for piece in pieces(random, &body) {
            position.advance(piece);
        }

        let mut rest = &body[..];
        let mut written = Vec::new();
        while let Ok(Some(frame)) = Frame::take(&mut rest) {
            frame.write(&mut written);
        }
        assert_eq!([&written, rest].concat(), body);
        assert_eq!(position.is_between_frames(), rest.is_empty());
    }
}

#[test]
fn a_template_captures_the_values_that_were_put_into_it() {
    for ref mut random in seeds(100) {
        let literal = text_of(random, &["v1", ".", "(", "+", "$", "/a"], 3);
        let template = format!("/{literal}/{{a}}/x/{{b.c=*}}:go");
        let [a, c] = [(); 2].map(|()| "v".to_owned() + &text_of(random, &["a", "/x/", "%2F", ":go", "\n", "ä"], 4));
        let [first, second] = [&a, &c].map(|value| utf8_percent_encode(value, NON_ALPHANUMERIC));
        let path = format!("/{literal}/{first}/x/{second}:go");

        let parsed = PathTemplate::parse(&template).unwrap();
        assert_eq!(parsed.capture(path.as_bytes()), Some(vec![("a", a), ("b.c", c)]), "{template}");
        assert_eq!(parsed.capture(format!("{path}/more").as_bytes()), None);

        if let Ok(other) = PathTemplate::parse(&String::from_utf8_lossy(&damaged(random, template.as_bytes()))) {
            assert!(other.capture(path.as_bytes()).is_none_or(|values| values.len() == other.fields().count()));
        }
    }
}

#[test]
fn a_rewritten_file_keeps_its_lines_and_needs_no_second_pass() {
    let statements = ["syntax = 'proto3';", " import 'a/b';", " option (a) = {", " required\nM m =", "'}'", "/* { */"];
    let words = [&statements[..], &["{", "}", ";", "\n", "//", "ä"]].concat();
    for ref mut random in seeds(300) {
        let text = text_of(random, &words, 20);
        let rewritten = rewrite(&text);
        assert_eq!(rewritten.lines().count(), text.lines().count(), "{text}");
        assert_eq!(rewrite(&rewritten), rewritten, "{text}");
    }
}
