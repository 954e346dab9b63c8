use proptest::prelude::*;
use serde_json::json;

use super::field::ConditionField::{self, Header, HeaderList, Method, Path, Query, Shared, SourceIp, SourcePort};
use super::value::ConditionValue::{self, Address, Bool, Int, Map, Null, Text};
use super::*;
use crate::stored::known_fields::KnownFields;
use crate::{Entity, Kind};

fn texts(texts: &[&'static str]) -> ConditionValue<'static> {
    ConditionValue::list_or_null(texts.iter().copied().map(ConditionValue::text))
}

fn request() -> KnownFields<'static> {
    KnownFields::default()
        .without_login()
        .with(Method, ConditionValue::text("GET"))
        .with(Path, ConditionValue::text("/api/v2/caf\u{e9}"))
        .with(SourceIp, Address("2001:db8::7".parse().unwrap()))
        .with(SourcePort, Int(5000))
        .with(Header("x_role".into()), texts(&["reader", "editor"]))
        .with(HeaderList("x_role".into()), texts(&["reader", "editor"]))
        .with(Header("absent".into()), Null)
        .with(Shared("user".into()), Map([(b"is_admin".to_vec(), Bool(true))].into()))
        .with(Shared("absent".into()), Null)
}

fn value(text: &str, known: &KnownFields<'_>) -> Result<bool, Undecided> {
    PluginCondition::parse(text).unwrap().holds(known, &ConditionBudget::default())
}

fn protects(text: &str, field: ConditionField, value: ConditionValue<'static>) -> Result<bool, Undecided> {
    let known = request().with(field, value);
    PluginCondition::parse(text).unwrap().holds_in_any_reading(&known, &ConditionBudget::default())
}

#[test]
fn operators_and_functions_follow_cel() {
    for text in [
        "http.method in ['GET', 'HEAD'] && 'POST' != http.method",
        "http.path.startsWith('/api/') && http.path.endsWith('\u{e9}') && http.path.contains('v2')",
        r"http.path.matches('v\\d') && !http.path.matches(r'^v\d')",
        "http.path_segments[size(http.path_segments) - 1].size() == 4",
        "http.method + ' ' + http.path_segments[0] == 'GET api'",
        "net.src.port > 1024 && net.src.port <= 5000.0 && -net.src.port < 0",
        "net.src.ip == '2001:DB8:0::7' && net.src.ip.startsWith('2001:db8:')",
        "cidr('2001:db8::/32').containsIP(ip(net.src.ip)) && !cidr('0.0.0.0/0').containsIP(net.src.ip)",
        "http.headers['X-Role'] == 'reader' && 'editor' in http.headers_list.x_role",
        "http.headers.absent == null && !has(http.headers.absent) && 'x_role' in http.headers",
        "http.headers_list.x_role.all(r, http.path_segments.exists(s, size(s) < size(r)))",
        "http.path_segments.filter(http, http != 'api').map(s, size(s)) == [2, 4]",
        "kong.ctx.shared.user.is_admin && !has(kong.ctx.shared.user.name) && !has(kong.ctx.shared.absent)",
        "consumer.id == null ? true : 'vip' in consumer.tags",
        "'vip' in consumer.tags || true",
    ] {
        assert_eq!(value(text, &request()), Ok(true), "{text}");
        assert_eq!(value(&format!("!({text})"), &request()), Ok(false), "{text}");
    }
}

#[test]
fn an_error_names_its_cause_unless_default_replaces_it() {
    for (text, reason) in [
        ("kong.ctx.shared.absent == 1", "No such key: absent"),
        ("kong.ctx.shared.user.name == 1", "No such key: name"),
        ("kong.ctx.shared.user", "expected a boolean, but got a map (kong.ctx.shared.user)"),
        ("true && 'vip' in consumer.tags", "cannot apply `in` to a text and null (consumer.tags)"),
        ("http.path_segments[3] == ''", "the list has no such index"),
        ("9223372036854775807 + 1 > 0", "cannot apply `+` to a number and a number"),
    ] {
        assert_eq!(value(text, &request()), Err(Undecided::Failed(reason.into())));
        for fallback in [false, true] {
            assert_eq!(value(&format!("default({text}, {fallback})"), &request()), Ok(fallback));
        }
    }
}

#[test]
fn a_route_decides_what_no_request_can_change() {
    let doc = json!({"id": uuid::Uuid::nil(), "name": "health", "tags": ["public", "a\"b"]});
    let route = Entity::from_doc(Kind::ROUTES, doc.as_object().unwrap()).unwrap();
    for (text, expected) in [
        ("http.method != 'OPTIONS' && route.name != 'health'", Ok(false)),
        ("http.method != 'OPTIONS' || 'a\"b' in route.tags", Ok(true)),
        ("http.method != 'OPTIONS' && service.name == null", Err(Undecided::Unknown)),
        ("default('a' in service.tags || http.method == 'GET', false)", Err(Undecided::Unknown)),
    ] {
        assert_eq!(value(text, &KnownFields::of_route(&route, None)), expected, "{text}");
    }
}

#[test]
fn a_protection_runs_if_any_reading_asks_for_it() {
    for (text, path) in [
        ("http.path.startsWith('/admin/')", &b"/admin%2Fusers"[..]),
        ("'admin' in http.path_segments", b"/admin;a/users"),
        ("!http.path.endsWith('.css')", b"/account;.css"),
        ("http.path.matches('^/users/.*/edit$')", b"/users/a\nb/edit"),
        ("http.path.matches('^/users/.*/edit$')", b"/users/a\nb%2Fedit"),
        ("http.path.matches('^/users/.*/edit$')", b"/users/\xff/edit"),
    ] {
        assert_eq!(protects(text, Path, Text(path.into())), Ok(true), "{text}");
        assert_eq!(protects(text, Path, ConditionValue::text("/a%2Fb.css")), Ok(false), "{text}");
    }
    for (text, expected) in [
        ("http.queries.a == '2' && http.headers.x_role == 'reader'", true),
        ("http.queries.a == '1' && http.headers.x_role == 'reader, editor'", true),
        ("http.queries.a == '3' || !('editor' in http.headers_list.x_role)", false),
    ] {
        assert_eq!(protects(text, Query("a".into()), texts(&["1", "2"])), Ok(expected), "{text}");
    }
}

#[test]
fn nothing_hides_that_the_budget_is_used_up() {
    for text in [
        "default(http.path_segments.exists(a, http.path_segments.exists(b, a != b)), false)",
        "http.path.matches('[a/]{400}b') && false",
    ] {
        assert_eq!(protects(text, Path, ConditionValue::text("/a".repeat(4000))), Err(Undecided::TooCostly));
        assert_eq!(protects(text, Path, ConditionValue::text("/a".repeat(40))), Ok(false));
    }
}

#[test]
fn a_mistake_is_refused_with_its_place_and_its_fix() {
    let mut wrong = Vec::new();
    for (text, place, fix) in [
        ("http.path ^= \"/api\"", "character 11 (`^= ", "startsWith"),
        ("http.path =^ \".json\"", "character 11", "endsWith"),
        ("http.path ~ r#\"^/a\"#", "character 11", "matches"),
        ("http.path contains \"a\"", "character 11", "http.path.contains("),
        ("http.path.segments.0 == \"a\"", "character 19", "http.path_segments[0]"),
        ("net.src.ip in 10.0.0.0/8", "character 19", "containsIP"),
        ("net.src.ip in '10.0.0.0/8'", "character 1 ", "containsIP"),
        ("'\u{e9}' == 'a' ||\n '\u{e9}' = 'b'", "character 20 (`= 'b'`)", "compare with =="),
        ("'\u{e9}' == http.pth", "character 8 (`http.pth`)", "did you mean http.path?"),
        ("true and false", "character 6", "&&"),
        ("http.path != /health", "character 14", "quotes"),
        ("request.path != '/a'", "character 1 ", "did you mean http.path?"),
        ("route.name != health", "character 15", "quotes"),
        ("route.name != \u{201c}a\u{201d}", "character 15", "straight"),
        ("route.name != 'a", "character 15", "closing quote"),
        ("(true", "the end", "closing bracket"),
        (" ", "the end", "missing"),
        ("http.header.accept == 'a'", "character 1 ", "did you mean http.headers.accept?"),
        ("http.headers.x-api-key == 'a'", "character 1 ", "http.headers.x_key"),
        ("size(http.headers) > 1", "character 6", "fixed key"),
        ("http.path.startswith('/')", "character 11", "did you mean startsWith?"),
        ("lower(http.path) == 'a'", "character 1 ", "unknown function lower"),
        ("http.path", "character 1 ", "expected a boolean"),
        ("!http.path == '/a'", "character 2", "!(http.path"),
        ("net.dst.port == '443'", "character 1 ", "a number and a text"),
        ("route.tags.contains('a')", "character 1 ", "'vip' in"),
        ("http.path.matches('(')", "character 19", "unclosed group"),
        ("cidr('10.0.0.1').containsIP(net.src.ip)", "character 1 ", "length of its prefix"),
        ("true && default(true, false)", "character 9", "whole condition"),
        ("has(principal.metadata.team)", "character 5", "does not support principal.metadata.team"),
        ("plugins.key_auth.is_matched", "character 1 ", "does not support plugins.key_auth.is_matched"),
        (&format!("'{}' == ''", "\u{e9}".repeat(1017)), "most 1024", "1025"),
    ] {
        let message = PluginCondition::parse(text).unwrap_err();
        if !message.contains(&format!("at {place}")) || !message.contains(fix) {
            wrong.push((text.to_owned(), message));
        }
    }
    assert_eq!(wrong, []);
}

#[test]
fn deep_nesting_is_refused_and_long_chains_are_not() {
    for (open, close) in [("(", ")"), ("[", "]"), ("f(", ")"), ("{1:", "}"), ("a?b:", ""), ("", ".a"), ("", "+1")] {
        let count = 1000 / (open.len() + close.len());
        let text = format!("{}true{}", open.repeat(count), close.repeat(count));
        assert!(PluginCondition::parse(&text).unwrap_err().contains("nesting"), "{text}");
    }
    assert_eq!(value(&format!("{}true", "1>2||".repeat(200)), &request()), Ok(true));
    assert_eq!(value(&format!("{}true", "!".repeat(1000)), &request()), Ok(true));
}

#[test]
fn only_a_trap_gets_a_warning() {
    for (text, expected) in [
        ("!('public' in route.tags)", Some("test route.tags != null")),
        ("kong.ctx.shared.flag == 1", Some("test has(kong.ctx.shared.flag)")),
        ("http.method in ['GET', 'post']", Some("never 'post'")),
        ("http.host != 'a.test:8000'", Some("without a port")),
        ("net.src.ip != '10.0.0.0/8'", Some("containsIP")),
        ("http.path != '/a' || http.path != '/b'", Some("always true")),
        ("route.name == 'a' && route.name == 'b'", Some("never true")),
        (r"http.path.matches('(?i)bot\b')", Some(r#"r"…""#)),
        (r"http.path_segments.exists(s, s.matches('\bbot'))", Some("backspace")),
        (r#"http.path.matches(r"bot\b") || http.path.matches('bot\\b')"#, None),
        ("http.path != '/a' || http.method != 'GET'", None),
        ("route.tags == null || !('public' in route.tags)", None),
        ("default(!('public' in route.tags), true)", None),
        ("http.headers.a in ['b'] && net.src.ip != '10.0.0.1'", None),
    ] {
        let warnings = PluginCondition::parse(text).unwrap().warnings();
        assert_eq!(warnings.len(), usize::from(expected.is_some()), "{text}");
        assert!(warnings.concat().contains(expected.unwrap_or_default()), "{warnings:?}");
    }
}

const TOKENS: &str = r#"http.path http.headers .a route.tags kong.ctx.shared.user ( ) [ ] { } , . ? : ! - + == < && || in 1 1.5 1u
    0x 99999999999999999999 'a' "\u12" '\400' b'a' ' """ ` \ é // null true has size .exists(x, .matches( x default( cidr("#;

proptest! {
    #[test]
    fn any_text_is_refused_with_a_place_or_evaluated(
        tokens in prop::collection::vec(prop::sample::select(Vec::from_iter(TOKENS.split_whitespace())), 0..10),
    ) {
        match PluginCondition::parse(&tokens.join(" ")) {
            Ok(condition) => prop_assert_ne!(value(condition.text(), &request()), Err(Undecided::TooCostly)),
            Err(message) => prop_assert!(message.starts_with("at ")),
        }
    }

    #[test]
    fn a_text_is_written_as_a_literal_of_itself(text in "(?s).{0,20}") {
        let text = ConditionValue::text(text);
        prop_assert_eq!(value(&format!("http.method == {text}"), &request().with(Method, text)), Ok(true));
    }
}
