//! The changes of each part of a request, and templates.

use serde_json::{Value, json};
use tidegate_plugin_kit::decode::content_coding::gzip;

use super::*;
use crate::testing::{ExchangeFixture, build_validated, describe};

/// Runs the plugin and returns the result of `access`.
fn transform(config: Value, fixture: &mut ExchangeFixture) -> String {
    let plugin = build_validated("request-transformer", config).unwrap();
    describe(&plugin.access(&mut fixture.exchange()))
}

#[test]
fn headers_are_removed_renamed_replaced_added_and_appended() {
    let check = |config: Value, expected: [&[&str]; 3]| {
        let mut fixture =
            ExchangeFixture::get("/").with_header("x-a", "1").with_header("x-a", "2").with_header("x-b", "3");
        assert_eq!(transform(config.clone(), &mut fixture), "continue");
        assert_eq!(["x-a", "x-b", "x-c"].map(|name| fixture.header_values(name)), expected, "{config}");
    };
    check(json!({"remove": {"headers": ["X-A", "X-C"]}}), [&[], &["3"], &[]]);
    check(json!({"rename": {"headers": ["X-A:X-B", "X-C:X-D"]}}), [&[], &["1", "2"], &[]]);
    check(json!({"replace": {"headers": ["X-A:n", "X-B:", "X-C:n"]}}), [&["n"], &[], &[]]);
    check(json!({"add": {"headers": ["X-A:n", "X-C:a:b"]}}), [&["1", "2"], &["3"], &["a:b"]]);
    check(json!({"append": {"headers": ["X-B:n", "X-C:n"]}}), [&["1", "2"], &["3", "n"], &["n"]]);
    // Each operation sees the result of those before.
    check(json!({"remove": {"headers": ["X-A"]}, "add": {"headers": ["X-A:n"]}}), [&["n"], &["3"], &[]]);
}

#[test]
fn the_host_can_only_be_replaced() {
    let mut fixture = ExchangeFixture::get("/").with_header("host", "a.test");
    let names = ["Host:b.test"];
    transform(json!({"remove": {"headers": ["Host"]}, "add": {"headers": names}}), &mut fixture);
    assert_eq!((fixture.request_edits.host.take(), fixture.header("host").as_deref()), (None, Some("a.test")));
    transform(json!({"replace": {"headers": names}}), &mut fixture);
    assert_eq!(fixture.request_edits.host.unwrap(), "b.test");
}

#[test]
fn query_arguments_are_changed_and_sorted() {
    let check = |config: Value, query: &str, expected: Option<&str>| {
        let mut fixture = ExchangeFixture::get(&format!("/?{query}"));
        transform(config.clone(), &mut fixture);
        assert_eq!(fixture.request_edits.query.as_deref(), expected, "{config}");
    };
    check(json!({"add": {"headers": ["X-A:1"]}}), "b=1&a", None);
    check(json!({"remove": {"querystring": ["a"]}}), "a=1&z=2&a", Some("z=2"));
    check(json!({"rename": {"querystring": ["a:b", "x:y"]}}), "b=0&a=1&a=2", Some("b=1&b=2"));
    check(json!({"replace": {"querystring": ["a:9", "x:9"]}}), "c&a=1&a=2&b=%20+~", Some("a=9&b=%20%20~&c"));
    check(json!({"add": {"querystring": ["a:9", "x:y z"]}}), "a=1", Some("a=1&x=y%20z"));
    check(json!({"append": {"querystring": ["a:9", "x:9"]}}), "a=1&a-b=2", Some("a-b=2&a=1&a=9&x=9"));
}

#[test]
fn bodies_are_changed_in_their_format() {
    let check = |config: Value, content_type: &str, body: &str, expected: Option<&str>| {
        let mut fixture = ExchangeFixture::get("/").with_body(content_type, body);
        transform(config.clone(), &mut fixture);
        let changed = fixture.request_edits.body.map(|body| String::from_utf8(body.to_vec()).unwrap());
        assert_eq!(changed.as_deref(), expected, "{config} {body}");
    };
    let all = json!({
        "remove": {"body": ["gone"]}, "rename": {"body": ["old:new"]}, "replace": {"body": ["rep:R"]},
        "add": {"body": ["add:A", "has:B"]}, "append": {"body": ["app:2"]}
    });
    let before = r#"{"gone":1,"old":"o","rep":1,"has":0,"app":"1"}"#;
    let after = r#"{"rep":"R","has":0,"app":["1","2"],"new":"o","add":"A"}"#;
    check(all.clone(), "application/json; charset=utf-8", before, Some(after));
    check(all.clone(), "application/json", "", Some(r#"{"add":"A","has":"B","app":["2"]}"#));
    check(all.clone(), "application/json", "{broken", None);
    check(all.clone(), "text/plain", "a=1", None);
    let form = "application/x-www-form-urlencoded";
    check(all, form, "gone=1&old=a+b&rep=1&has=0&app=1", Some("add=A&new=a%20b&rep=R&has=0&app=1&app=2"));
    let remove = json!({"remove": {"body": ["a"]}});
    check(remove.clone(), form, "b=~", None);
    check(remove, form, "", None);
}

/// Returns the body that the upstream receives, or the status of the refusal. `body` is `None` if it is too long.
fn forwarded(config: &Value, headers: &[(&'static str, &str)], body: Option<&[u8]>) -> Result<Vec<u8>, String> {
    let mut fixture = headers.iter().fold(ExchangeFixture::get("/"), |all, (name, value)| all.with_header(name, value));
    fixture.body = body.map(|body| body.to_vec().into());
    match transform(config.clone(), &mut fixture).as_str() {
        "continue" => {}
        refusal => return Err(refusal[..3].to_owned()),
    }
    assert!(fixture.request_edits.body.is_none() || fixture.header("content-encoding").is_none());
    Ok(fixture.request_edits.body.or(fixture.body).unwrap_or_default().to_vec())
}

const JSON: (&str, &str) = ("content-type", "application/json");
const FORM: (&str, &str) = ("content-type", "application/x-www-form-urlencoded");

#[test]
fn a_member_is_restricted_whatever_else_the_body_contains() {
    let deep = ["[".repeat(130), "]".repeat(130)].concat();
    for (config, start) in [
        (json!({"remove": {"body": ["admin"]}}), &b"{"[..]),
        (json!({"replace": {"body": ["admin:no"]}}), br#"{"admin":"no","#),
        (json!({"rename": {"body": ["admin:x"]}, "remove": {"body": ["admin"]}}), b"{"),
    ] {
        for value in [deep.as_bytes(), br#""\ud83d""#, b"1e400", b"\"\xe9\"", b"18446744073709551616123", b"NaN"] {
            let body = [b"\xef\xbb\xbf", &br#"{"admin":true,"\u0061dmin":false,"x":"#[..], value, b"}"].concat();
            let expected = [start, br#""x":"#, value, b"}"].concat();
            assert_eq!(forwarded(&config, &[JSON], Some(&body)), Ok(expected), "{config}");
        }
    }
}

#[test]
fn a_body_with_a_restricted_member_is_edited_or_refused() {
    let (remove, add) = (json!({"remove": {"body": ["admin"]}}), json!({"add": {"body": ["a:1"]}}));
    let edits = |headers: &[(&'static str, &str)], body: &[u8], expected: &[u8]| {
        assert_eq!(forwarded(&remove, headers, Some(body)).as_deref(), Ok(expected), "{headers:?}");
    };
    let (admin, gzipped) = (&br#"{"admin":true}"#[..], ("content-encoding", "GZIP"));
    edits(&[JSON, gzipped], &gzip(admin), b"{}");
    edits(&[FORM, gzipped], &gzip(b"admin=1&a=2"), b"a=2");
    edits(&[("content-type", "application/merge-patch+json")], admin, b"{}");
    edits(&[("content-type", "application/json; a=\u{e4}; charset=\"UTF-8\"")], admin, b"{}");
    edits(&[("content-type", "application/x-www-form-urlencoded; a=application/json")], b"admin=1", b"");
    edits(&[("content-type", "text/plain; charset=utf-16")], admin, admin);
    edits(&[JSON], b"{broken", b"{broken");
    assert!(forwarded(&remove, &[("content-type", "image/png")], None).is_ok());

    let refuses = |headers: &[(&'static str, &str)], body: Option<&[u8]>, status: &str| {
        assert_eq!(forwarded(&remove, headers, body), Err(status.to_owned()), "{headers:?}");
        assert!(forwarded(&add, headers, body).is_ok(), "{headers:?}");
    };
    refuses(&[JSON], None, "413");
    refuses(&[FORM], None, "413");
    refuses(&[JSON, gzipped], Some(&gzip(&vec![b' '; BODY_BYTES_MAX + 1])), "413");
    refuses(&[JSON, gzipped], Some(admin), "400");
    refuses(&[JSON, ("content-encoding", "br")], Some(admin), "415");
    refuses(&[("content-type", "application/json; charset=utf-7")], Some(br#"{"+AGE-dmin":true}"#), "415");
    refuses(&[JSON], Some(br#"{"admin":true,}"#), "400");
    refuses(&[("content-type", "text/plain"), JSON], Some(admin), "400");
    let multipart = [("content-type", "multipart/form-data; boundary=b")];
    for (names, end) in [("name=admin", ""), ("name=a; name=admin", "--b--"), ("name=a; name*=utf-8''admin", "--b--")] {
        let body = format!("--b\r\nContent-Disposition: form-data; {names}\r\n\r\n1\r\n{end}");
        refuses(&multipart, Some(body.as_bytes()), "400");
    }
}

#[test]
fn a_repeated_multipart_field_does_not_survive_its_renaming() {
    let part = |name: &str| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n1\r\n");
    let (config, body) = (json!({"rename": {"body": ["admin:a"]}}), part("admin").repeat(2) + "--b--\r\n");
    let found = forwarded(&config, &[("content-type", "multipart/form-data; boundary=b")], Some(body.as_bytes()));
    assert_eq!(found, Ok((part("a") + "--b--\r\n").into_bytes()));
}

#[test]
fn multipart_bodies_keep_their_other_parts() {
    let part =
        |name: &str, value: &str| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n");
    let config = json!({
        "remove": {"body": ["a"]}, "rename": {"body": ["b:c"]}, "replace": {"body": ["d:D"]}, "add": {"body": ["e:E"]}
    });
    let body =
        [part("a", "1"), part("b", "2\r\n"), part("d", "4"), part("f", "x\r\ny"), "--b--\r\n".to_owned()].concat();
    let mut fixture = ExchangeFixture::get("/").with_body("multipart/form-data; boundary=b", &body);
    transform(config, &mut fixture);
    let expected =
        [part("f", "x\r\ny"), part("c", "2\r\n"), part("d", "D"), part("e", "E"), "--b--\r\n".to_owned()].concat();
    assert_eq!(fixture.request_edits.body.unwrap(), expected);
}

#[test]
fn a_form_is_sent_in_the_query_if_the_new_method_has_no_body() {
    let check = |config: Value, expected: Option<&str>| {
        let mut fixture = ExchangeFixture::get("/?b=1").with_body("application/x-www-form-urlencoded", "a=2&b=3");
        transform(config, &mut fixture);
        assert_eq!(fixture.request_edits.query.as_deref(), expected);
    };
    check(json!({"http_method": "GET"}), Some("a=2&b=1&b=3"));
    check(json!({"http_method": "GET", "remove": {"body": ["a"]}, "add": {"body": ["c:4"]}}), Some("b=1&b=3"));
    check(json!({"http_method": "PUT"}), None);
}

/// Returns the value that a template has in a header.
fn render(template: &str) -> Result<String, String> {
    let mut fixture = ExchangeFixture::get("/u/ann/7?q=v%20w&flag&l=1&l=2")
        .with_header("host", "a.test")
        .with_header("x-one", "1")
        .with_header("x-two", "2")
        .with_header("x-two", "3")
        .with_route_path("~/u/(?<user>\\w+)/(\\d+)(?<rest>/x)?", "/u/ann/7");
    let config = json!({"replace": {"headers": ["X-One:"]}, "add": {"headers": [format!("X-New:a{template}b")]}});
    let result = transform(config, &mut fixture);
    fixture.header("x-new").map(|value| value[1..value.len() - 1].to_owned()).ok_or(result)
}

#[test]
fn templates_read_the_original_request() {
    for (template, expected) in [
        ("$(headers.x_one)", "1"),
        ("$(headers['X-One'])-$(headers[\"x-none\"])", "1-"),
        ("$(headers.host)", "a.test"),
        ("$(headers['x-two'])", "2, 3"),
        ("$(headers['x-two'][2])", "3"),
        ("$(type(headers['x-two']) == nil", "$(type(headers['x-two']) == nil"),
        ("$(type(headers['x-two']))", "table"),
        ("$(query_params.q)", "v w"),
        ("$(query_params.flag)$(query_params.l)", "true1, 2"),
        ("$(uri_captures.user)/$(uri_captures[2])/$(uri_captures[3])", "ann/7/"),
        ("$(uri_captures[0])", "/u/ann/7"),
        ("$(uri_captures[0]:upper())", "/U/ANN/7"),
        ("$(uri_captures[3] or 'd')$(uri_captures.rest or 'd')$((uri_captures[3] or 'd'))", "ddd"),
        ("$(uri_captures.none or 'no\\'ne')", "no'ne"),
        ("$(query_params.none and 1 or (headers.none or [[x]]))", "x"),
        ("$(not headers.none)", "true"),
        ("$(shared.x or 4.50)", "4.5"),
        ("$('$(x)')", "$(x)"),
        ("$(headers.host:upper() .. #headers.x_one)", "A.TEST1"),
    ] {
        assert_eq!(render(template).as_deref(), Ok(expected), "{template}");
    }
}

#[test]
fn a_failing_template_fails_the_request() {
    for template in ["$(nosuch.thing)", "$(headers.a.b.c)", "$(headers)", "$(if)"] {
        assert_eq!(render(template), Err("fail".to_owned()), "{template}");
    }
}

#[test]
fn the_path_is_replaced_and_encoded() {
    let check = |template: &str, expected: Result<&str, &str>| {
        let mut fixture = ExchangeFixture::get("/").with_route_path("~/(?<id>.+)", "/a b#\u{e4}");
        let result = transform(json!({"replace": {"uri": template}}), &mut fixture);
        let path = fixture.request_edits.path.map(|path| String::from_utf8(path).unwrap());
        assert_eq!(path.as_deref().ok_or(&*result), expected);
    };
    check("/items/$(uri_captures.id)/x", Ok("/items/a%20b%23%C3%A4/x"));
    check("$(uri_captures.id)", Err("fail"));
}

#[test]
fn the_client_cannot_choose_another_reading_of_the_body() {
    let remove = json!({"remove": {"body": ["admin"]}});
    let check = |headers: &[(&'static str, &str)], body: &[u8], expected: Result<&[u8], &str>| {
        let found = forwarded(&remove, headers, Some(body));
        assert_eq!(found.as_deref().map_err(String::as_str), expected, "{headers:?} {}", body.escape_ascii());
    };
    let (admin, text) = (&br#"{"admin":true}"#[..], ("content-type", "text/plain"));
    check(&[], admin, Ok(b"{}"));
    check(&[], b"\x89PNG", Ok(b"\x89PNG"));
    check(&[("content-type", "text/x-json")], admin, Ok(b"{}"));
    check(&[FORM], b"a=1;admin=1", Ok(b"a=1%3Badmin%3D1"));
    check(&[FORM], b"a=1;b=2", Ok(b"a=1;b=2"));
    check(&[FORM], b"admin[]=1&admin%5Bx%5D=1&[admin]=1&+admin=1&admins=1", Ok(b"admins=1"));
    check(&[text, ("connection", "content-type")], admin, Err("400"));
    check(&[text, ("content_type", "application/json")], admin, Err("400"));
    check(&[FORM, ("content_encoding", "gzip")], &gzip(b"admin=1"), Err("400"));
    check(&[("content-type", "application/x-www-form-urlencoded, application/json")], admin, Err("400"));

    let multipart = [("content-type", "multipart/form-data; boundary=b")];
    let part = |rest: &[u8]| [b"--b\r\nContent-Disposition: form-data", rest, b"\r\n\r\n1\r\n--b--\r\n"].concat();
    for rest in [&b";\r\n name=admin"[..], b"; name = \"admin\"", b"; name='admin'", b"; name=admin; filename=\"\xe9\""]
    {
        check(&multipart, &part(rest), Ok(b"--b--\r\n"));
    }
    for rest in [
        &b"; name=a\r\n ; name=admin"[..],
        b"; name=a; x; name=admin",
        b"; name=a\n\n; name=admin",
        b"; name=a\r\nX: \xff\r\nContent-Disposition: form-data; name=admin",
        b"; name=a\r\n\r\n1\n--b--\r\n--b\r\nContent-Disposition: form-data; name=admin",
    ] {
        check(&multipart, &part(rest), Err("400"));
    }
    check(&[("content-type", "multipart/form-data; boundary=b; boundary=c")], &part(b"; name=a"), Err("400"));
}

#[test]
fn a_value_of_the_client_cannot_lead_the_path_upwards() {
    let check = |template: &str, id: &str, expected: &str| {
        let result = transform(json!({"replace": {"uri": template}}), &mut ExchangeFixture::get(&format!("/?id={id}")));
        assert!(result.starts_with(expected), "{template} {id}: {result}");
    };
    for id in ["..", "../adm", "a/%252e%252e%252Fadm", "..%5Cadm", "..;/adm"] {
        check("/items/$(query_params.id)", id, "400");
    }
    check("/items/$(query_params.id)", "a..b/c", "continue");
    check("/a/../$(query_params.id)", "b", "continue");
}

proptest::proptest! {
    #[test]
    fn fields_have_the_same_value_with_and_without_lua(
        field in "headers|query_params|uri_captures",
        member in "\\.(host|x_one|X_Two|q|flag|l|user|none)|\\['(x-one|X-Two|x_two|l|user)'\\]",
        default in "| or 'd'",
    ) {
        let code = format!("{field}{member}{default}");
        // The parentheses make Lua necessary.
        proptest::prop_assert_eq!(render(&format!("$({code})")), render(&format!("$(({code}))")), "{}", code);
    }

    #[test]
    fn any_template_is_rendered_or_fails(
        code in "[a-c .\\[\\]()'\"=$1or\u{1}-\u{ff}]{0,20}",
        known in "(headers|query_params)(\\.a|\\['b'\\]|\\[1\\]| or | and |\\)|\\()*",
    ) {
        for code in [&code, &known] {
            let mut fixture = ExchangeFixture::get("/?a=1&b").with_header("a", "1");
            transform(json!({"replace": {"uri": format!("/$({code})")}}), &mut fixture);
        }
    }

    #[test]
    fn arbitrary_requests_do_not_panic(
        query in "[ab&=%+\u{21}-\u{7e}]{0,20}",
        body in proptest::collection::vec(0u8..=255, 0..40),
        form in "[ab&=%+]{0,20}",
        content_type in "application/json|multipart/form-data; boundary=-|application/x-www-form-urlencoded",
    ) {
        let pairs = ["a:$(query_params.b)", "b:a"];
        let parts = json!({"body": pairs, "querystring": pairs});
        let names = json!({"body": ["b"], "querystring": ["b"]});
        let config = json!({"remove": names, "rename": parts, "replace": parts, "add": parts, "append": parts});
        let target = format!("/?{}", query.replace('#', ""));
        for body in [String::from_utf8_lossy(&body).into_owned(), form, "--\r\n\r\n".to_owned()] {
            let mut fixture = ExchangeFixture::get(&target).with_body(&content_type, &body);
            transform(config.clone(), &mut fixture);
        }
    }
}

#[test]
fn a_body_with_the_coding_none_is_edited() {
    let mut fixture =
        ExchangeFixture::get("/").with_body("application/json", r#"{"a":1}"#).with_header("content-encoding", "none");
    assert_eq!(transform(json!({"remove": {"body": ["a"]}}), &mut fixture), "continue");
    assert_eq!(fixture.request_edits.body.unwrap(), "{}");
}
