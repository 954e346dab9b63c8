use std::sync::mpsc;
use std::task::{Context, Waker};

use tidegate_base::turns::request_threads::LONG_WORK;
use tidegate_plugin_kit::decode::content_coding::gzip;

use crate::plugins::tests::calls::{JSON, TestedPlugin, assert_outcome};

const FORM: &str = "Content-Type: application/x-www-form-urlencoded";
const MULTIPART: &str = "Content-Type: multipart/form-data; boundary=x";

fn shop() -> TestedPlugin {
    let rest = "paths:
  /:
    post:
      requestBody:
        required: true
        content:
          application/json: {schema: &order {$ref: '#/components/schemas/Order'}}
          application/x-www-form-urlencoded: {schema: *order, encoding: {tags: {explode: false}}}
          multipart/form-data: {schema: *order}
          application/xml: {schema: *order}
    put: {requestBody: {content: {'*/*': {schema: *order}}}}
components:
  schemas:
    Order:
      type: object
      required: [count]
      properties:
        count: {type: integer, maximum: 9}
        tags: {type: array, items: {type: string, maxLength: 1}}
        photo: {type: string, format: binary, maxLength: 3}
        next: {$ref: '#/components/schemas/Order'}";
    TestedPlugin::of_document("3.0.3", rest).unwrap()
}

fn multipart(parts: &[(&str, &str, &str)]) -> String {
    let part = |(name, header, value): &(&str, &str, &str)| {
        format!("--x\r\nContent-Disposition: form-data; name=\"{name}\"\r\n{header}\r\n{value}\r\n")
    };
    parts.iter().map(part).collect::<String>() + "--x--\r\n"
}

#[test]
fn json_and_forms_follow_one_schema() {
    let shop = shop();
    let valid = multipart(&[("count", "", "1")]);
    let field = "Content-Disposition: form-data; name=\"count\"\r\n\r\n20\r\n";
    for (header, body, expected) in [
        (JSON, r#"{"count": 1, "next": {"count": 2}}"#, ""),
        (JSON, r#"{"count": 1, "next": {"count": 20}}"#, "the body at /next/count must be at most 9"),
        (JSON, r#"{"tags": ["ab"]}"#, "/count is required"),
        (JSON, "", "400 request body doesn't conform to schema: the body is required"),
        (JSON, "{", "is not valid JSON at byte 1"),
        (FORM, "", "the body at /count is required"),
        (MULTIPART, &multipart(&[("count", "", "1"), ("", "", "other")]), ""),
        (FORM, "count=1&tags=a,b&next[count]=2", ""),
        (FORM, "count=1&tags=%01,%22,%5C,%C3%A9&%22%01=%22", ""),
        (JSON, "{\"count\": 1, \"a\": \"\u{1}1:x}", "is not valid JSON"),
        (FORM, "count=1&next={%22%015:count:2}", "/next must"),
        (FORM, "count=1&tags=a,bc", "/tags/1 must have at most 1 character"),
        (FORM, "count=1&next[count]=20", "/next/count must be at most 9"),
        (MULTIPART, &multipart(&[("count", "", "1"), ("photo", "", "abc"), ("next", "", r#"{"count":2}"#)]), ""),
        (MULTIPART, &multipart(&[("count", "", "1"), ("photo", "", "abcd")]), "/photo must have at most 3"),
        (MULTIPART, "count=1", "is not valid multipart"),
        (MULTIPART, &format!("A preamble.\r\n{valid}An epilogue."), ""),
        (MULTIPART, &format!("{field}{valid}"), "is not valid multipart"),
        (MULTIPART, &format!("{valid}{field}"), "is not valid multipart"),
        ("Content-Type: application/xml", "<unchecked/>", ""),
        ("Content-Type: text/csv", "a", "400 specified Content-Type is not allowed"),
    ] {
        assert_outcome(&shop.send("POST /", &[header], body), expected, body);
    }
}

#[test]
fn no_other_spelling_of_an_invalid_body_passes() {
    let shop = shop();
    let invalid = r#"{"count": 20}"#;
    let utf16 = Vec::from_iter(invalid.encode_utf16().flat_map(u16::to_le_bytes));
    let quoted = multipart(&[("count", "Content-Transfer-Encoding: quoted-printable\r\n", "1")]);
    for (line, headers, body, expected) in [
        ("POST /", &[JSON][..], &br#"{"count": 20, "c\u006funt": 1}"#[..], "repeats a name"),
        ("POST /", &[JSON], br#"{"count": 1} {"count": 20}"#, "not valid JSON"),
        ("POST /", &[JSON], &utf16, "not valid JSON"),
        ("POST /", &["Content-Type: application/json; charset=utf-7"], b"{}", "charset must be UTF-8"),
        ("POST /", &["Content-Type: Application/JSON; charset=UTF-8"], invalid.as_bytes(), "at most 9"),
        ("POST /", &[JSON, "Content-Encoding: gzip"], &gzip(br#"{"count": 1}"#), ""),
        ("POST /", &[JSON, "Content-Encoding: gzip"], &gzip(invalid.as_bytes()), "at most 9"),
        ("POST /", &[JSON, "Content-Encoding: gzip"], &gzip(&vec![b' '; 9 << 20]), "413"),
        ("POST /", &[JSON, "Content-Encoding: br"], br#"{"count": 1}"#, "gzip or deflate"),
        ("POST /", &[FORM, "Content-Encoding: gzip"], &gzip(b"count=1"), "only a JSON body"),
        ("POST /", &[FORM], b"count=20&count=1", "may occur only once"),
        ("POST /", &[MULTIPART], quoted.as_bytes(), "transfer encoding"),
        ("POST /", &[], invalid.as_bytes(), "Content-Type"),
        ("POST /", &["Content-Type: application/xml", JSON], invalid.as_bytes(), "one Content-Type"),
        ("POST /", &["Content-Type: application/xml;, application/json"], invalid.as_bytes(), "one Content-Type"),
        ("POST /", &["Content-Type: application/xml", "Connection: content-type"], b"{}", "one Content-Type"),
        ("PUT /", &["Content-Type: image/png"], invalid.as_bytes(), "at most 9"),
        ("PUT /", &[], invalid.as_bytes(), "at most 9"),
        ("PUT /", &[], b"", ""),
        ("POST /", &[JSON], &vec![b' '; (8 << 20) + 1], "413 request is too large"),
        ("POST /", &[JSON], "[".repeat(65).as_bytes(), "more than 64 levels"),
    ] {
        assert_outcome(&shop.send(line, headers, body), expected, &headers.join(", "));
    }
}

#[test]
fn a_refusal_has_few_errors_and_nothing_of_the_request() {
    let schema =
        "{properties: {a: {enum: [1]}, b: {additionalProperties: false}}, additionalProperties: {pattern: '^a'}}";
    let plugin = TestedPlugin::of_schema("3.1.0", schema, "{}").unwrap();
    let refusal = plugin.post(r#"{"a": "secret", "b": {"secret": 1}, "secret": "secret"}"#);
    assert!(refusal.contains("at /* must match the pattern ^a") && !refusal.contains("secret"), "{refusal}");

    let list = TestedPlugin::of_schema("3.1.0", "{items: {type: string}}", "{}").unwrap();
    assert_eq!(list.post("[1, 2, 3, 4, 5, 6, 7]").matches("must be a string").count(), 5);
}

#[test]
fn a_short_check_waits_for_no_long_one() {
    let plugin = TestedPlugin::of_schema("3.1.0", "{items: {type: integer}}", "{}").unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();

    // Occupies each thread for long work with a job that blocks until its sender is dropped.
    let mut running = Vec::new();
    for _ in 0..std::thread::available_parallelism().unwrap().get() {
        let _context = runtime.enter();
        let (sender, receiver) = mpsc::channel::<()>();
        let mut work = Box::pin(LONG_WORK.run([192, 0, 2, 1].into(), move || receiver.recv()));
        assert!(work.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        running.push((sender, work));
    }

    let blanks = " ".repeat(100 << 10);
    assert_eq!(plugin.post(&format!("[{blanks}1]")), "continue");
    let compressed = gzip(format!("[{blanks}true]").as_bytes());
    assert!(plugin.send("POST /", &[JSON, "Content-Encoding: gzip"], compressed).contains("must be an integer"));
}

#[test]
fn a_check_without_end_is_refused() {
    let twice = "{A: {allOf: [{items: {$ref: '#/components/schemas/A'}}, {items: {$ref: '#/components/schemas/A'}}]}}";
    let schema = "{items: {anyOf: [{not: {$ref: '#/components/schemas/A'}}, {uniqueItems: true}]}}";
    let plugin = TestedPlugin::of_schema("3.1.0", schema, twice).unwrap();
    let outcome = plugin.post(&format!("{}{}", "[".repeat(60), "]".repeat(60)));
    assert!(outcome == "continue" || outcome.contains("would take too long"), "{outcome}");
}
