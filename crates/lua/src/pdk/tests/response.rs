//! Changing, making and replacing the response, and the logs.

use std::sync::{Arc, Mutex};

use http::header::{CONTENT_ENCODING, SET_COOKIE};
use serde_json::json;
use tidegate_core::http1::response::ResponseHead;
use tidegate_core::plugin::exchange::response_control::ResponseOverride;
use tidegate_core::plugin::{PluginResponse, Step};
use tracing::{Event, Metadata, Subscriber, span};

use crate::pdk::tests::{function, result, step};
use crate::testing::log::proxied_entry;
use crate::testing::{ExchangeFixture, describe};

/// Runs a function as `header_filter` of a response with two cookies.
fn filter(fixture: &mut ExchangeFixture, code: &str) -> ResponseHead {
    let mut head = ResponseHead::default();
    for (name, value) in [(SET_COOKIE, "a=1"), (SET_COOKIE, "b=2"), (CONTENT_ENCODING, "gzip")] {
        head.headers.append(name, value.parse().unwrap());
    }
    function("header_filter", code).header_filter(&mut fixture.exchange(), &mut head);
    head
}

fn values<'h>(head: &'h ResponseHead, name: &str) -> Vec<&'h str> {
    head.headers.get_all(name).iter().map(|value| value.to_str().unwrap()).collect()
}

#[test]
fn a_repeated_header_is_a_list() {
    let code = "local all = ngx.header['Set-Cookie'] for i, one in ipairs(all) do all[i] = one .. '; Secure' end
        ngx.header.set_cookie = all";
    assert_eq!(values(&filter(&mut ExchangeFixture::get("/"), code), "set-cookie"), ["a=1; Secure", "b=2; Secure"]);
}

#[test]
fn raw_response_headers_have_the_usual_spelling() {
    let code = "local raw = ngx.resp.get_headers(0, true)
        local listed = {} for name, value in pairs(raw) do listed[name] = value end
        ngx.header.found = { tostring(listed['Content-Encoding']), tostring(raw['content-encoding']) }";
    assert_eq!(values(&filter(&mut ExchangeFixture::get("/"), code), "found"), ["gzip", "gzip"]);
}

#[test]
fn cookies_of_access_join_those_of_the_upstream() {
    let mut fixture = ExchangeFixture::get("/");
    assert_eq!(result(&mut fixture, "ngx.header['Set-Cookie'] = {'s=1'} return ngx.header.set_cookie"), "s=1");
    assert_eq!(values(&filter(&mut fixture, "return"), "set-cookie"), ["s=1", "a=1", "b=2"]);
}

#[test]
fn headers_of_an_exit_replace_earlier_ones() {
    let mut fixture = ExchangeFixture::get("/");
    step(&mut fixture, "ngx.header.a, ngx.header.b = 1, 1 kong.response.exit(200, nil, {A = 2})");
    let head = filter(&mut fixture, "return");
    assert_eq!((values(&head, "a"), values(&head, "b")), (vec![], vec!["1"]));
}

#[test]
fn header_filter_replaces_the_response() {
    let mut fixture = ExchangeFixture::get("/");
    let head = filter(&mut fixture, "kong.response.exit(503, {a = 1}, {['X-Out'] = '1'}) ngx.header.after = 1");
    assert_eq!((head.status.as_u16(), values(&head, "x-out"), values(&head, "after")), (503, vec!["1"], vec!["1"]));
    assert!(values(&head, "content-encoding").is_empty());
    let replaced = fixture.exchange().extensions.remove();
    assert!(matches!(&replaced, Some(ResponseOverride::Body(body)) if body == r#"{"a":1}"#), "{replaced:?}");
}

#[test]
fn nginx_exit_in_header_filter_drops_what_the_service_sent() {
    for status in [200, 204, 302, 403] {
        let mut fixture = ExchangeFixture::get("/");
        let sent = filter(&mut fixture, "return").headers;
        fixture.details.variables.upstream_headers = Some(sent);
        let code = format!("ngx.header.renamed, ngx.header.own = 'a=1', 1 ngx.exit({status})");
        let head = filter(&mut fixture, &code);
        let names: Vec<_> = head.headers.keys().filter(|name| *name != "content-type").collect();
        assert_eq!((head.status.as_u16(), format!("{names:?}")), (status, r#"["own"]"#.to_owned()));
        assert!(matches!(fixture.exchange().extensions.find(), Some(ResponseOverride::Body(_))), "{status}");
    }
    // Such as a cached response.
    assert!(values(&filter(&mut ExchangeFixture::get("/"), "ngx.exit(403)"), "set-cookie").is_empty());
    assert_eq!(values(&filter(&mut ExchangeFixture::get("/"), "ngx.exit(ngx.OK)"), "set-cookie").len(), 2);
}

#[test]
fn a_response_that_was_broken_off_remains_so() {
    for code in
        ["error('a')", "ngx.exit(ngx.ERROR)", "pcall(ngx.exit, ngx.DONE)", "pcall(kong.response.exit, 403, {type})"]
    {
        let mut fixture = ExchangeFixture::get("/");
        filter(&mut fixture, code);
        filter(&mut fixture, "kong.response.exit(200, 'later')");
        assert!(matches!(fixture.exchange().extensions.find(), Some(ResponseOverride::Abort)), "{code}");
    }
}

#[test]
fn response_headers_are_found_and_removed_in_all_spellings() {
    let filtered = |fixture: &mut ExchangeFixture, code: &str| {
        let mut head = ResponseHead::default();
        head.headers.insert("x_secret-key", "1".parse().unwrap());
        function("header_filter", code).header_filter(&mut fixture.exchange(), &mut head);
        format!("{:?}", head.headers)
    };
    let reads = "ngx.header.found = kong.response.get_header('x-secret-key') .. ngx.header['X-Secret-Key']
        .. kong.response.get_headers()['x-secret-key']";
    for clears in ["kong.response.clear_header('x_secret-key')", "ngx.header['X-Secret-Key'] = nil"] {
        assert_eq!(filtered(&mut ExchangeFixture::get("/"), &format!("{reads} {clears}")), r#"{"found": "111"}"#);
        let mut fixture = ExchangeFixture::get("/");
        result(&mut fixture, clears);
        assert_eq!(filtered(&mut fixture, "return"), "{}");
    }
}

#[test]
fn names_of_response_headers_are_percent_encoded() {
    let code = "kong.response.set_header('a b', 1) kong.response.add_header('a b', 2) ngx.header['c:'] = 3
        kong.response.set_headers({['d/'] = 4, [''] = 5}) kong.response.exit(403, '', {['e\\n'] = 6})";
    let head = filter(&mut ExchangeFixture::get("/"), code);
    assert_eq!(["a%20b", "c%3a", "d%2f", "e%0a"].map(|name| values(&head, name).concat()), ["12", "3", "4", "6"]);
}

#[test]
fn output_ends_the_request_however_the_code_ends() {
    for end in ["", "ngx.exit(ngx.OK)", "ngx.exit(ngx.HTTP_OK)", "ngx.sleep(0.001) ngx.exit(401)"] {
        let code = format!("ngx.status = 401 ngx.say('a', {{1, {{ngx.null}}}}, nil) assert(ngx.headers_sent) {end}");
        let Step::Respond(PluginResponse::Exit { status, body, .. }) = step(&mut ExchangeFixture::get("/"), &code)
        else {
            panic!("{code}")
        };
        assert_eq!((status.as_u16(), &body[..]), (401, &b"a1nullnil\n"[..]), "{code}");
    }
    assert_eq!(describe(&step(&mut ExchangeFixture::get("/"), "ngx.exit(ngx.ERROR)")), "444 ");
    assert_eq!(describe(&step(&mut ExchangeFixture::get("/"), "local t = {} t[1] = t ngx.print(t)")), "fail");
}

#[test]
fn output_of_code_that_failed_does_not_replace_the_error() {
    let mut fixture = ExchangeFixture::get("/");
    assert_eq!(describe(&step(&mut fixture, "ngx.say('a') error('b')")), "fail");
    filter(&mut fixture, "return");
    assert!(fixture.exchange().extensions.find::<ResponseOverride>().is_none());
}

#[test]
fn log_members_are_added_or_replaced_on_condition() {
    let mut fixture = ExchangeFixture::get("/");
    let code = "for _, mode in ipairs({'add', 'replace'}) do
        kong.log.set_serialize_value('response.status', mode, {mode = mode})
        kong.log.set_serialize_value(mode, 1, {mode = mode})
    end";
    result(&mut fixture, code);
    let mut entry = Arc::new(proxied_entry());
    function("log", "return").log(&mut fixture.exchange(), &mut entry);
    let members = json!([entry.member("response")["status"], entry.member("add"), entry.member("replace")]);
    assert_eq!(members, json!(["replace", 1, null]));
}

/// Collects the level and the message of each event.
struct Lines(Arc<Mutex<Vec<String>>>);

impl Subscriber for Lines {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
            if field.name() == "message" {
                self.0.lock().unwrap().push(format!("{} {value:?}", event.metadata().level()));
            }
        });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[test]
fn log_lines_name_the_file_the_line_and_the_plugin() {
    let lines = Arc::default();
    let code = "kong.log.err('a%1', 1, nil)\nkong.log.inspect({1, b = {}, a = 'x\\n'})\nngx.log(ngx.WARN, ngx.null)
        kong.log.new('own')('c')";
    // With a single subscriber, `tracing` decides by that of the thread that first reaches an event.
    let _second = tracing::Dispatch::new(Lines(Arc::default()));
    tracing::subscriber::with_default(Lines(Arc::clone(&lines)), || result(&mut ExchangeFixture::get("/"), code));
    let expected = [
        "ERROR [kong] test.lua:1 [test] a%11nil",
        r#"INFO [kong] test.lua:2 [test] { 1, a = "x\n", b = {} }"#,
        "WARN [lua] test.lua:3: null",
        "INFO [kong] test.lua:4 [own] c",
    ];
    assert_eq!(*lines.lock().unwrap(), expected);
}
