//! Reading and changing the request, and the variables.

use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use serde_json::json;
use tidegate_core::listen::access_log::UpstreamTry;
use tidegate_core::listen::access_log::values::ExchangeValue;
use tidegate_core::listen::access_log::variable::DeclaredVariables;
use tidegate_core::plugin::exchange::request_edits::{DestinationEdits, TargetEdit};
use tidegate_core::plugin::exchange::variables::VariableEdits;

use crate::pdk::tests::{later, result};
use crate::testing::ExchangeFixture;
use crate::testing::{check, check_error, request};

#[test]
fn functions_return_parts_of_the_request() {
    check("{kong.request.get_header('X-Id'), kong.request.get_header('x_id')}", json!(["1", "1"]));
    check("kong.request.get_header('x-none')", json!(null));
    check("kong.request.get_headers()['X_List']", json!(["2", "3"]));
    check("kong.request.get_query()", json!({"q": "v w", "flag": true, "l": ["1", "2"]}));
    check("kong.request.get_query_arg('l')", json!("1"));
    check("{kong.request.get_path(), kong.request.get_raw_path()}", json!(["/path", "/a%20b"]));
    check("kong.request.get_path_with_query()", json!("/a%20b?q=v%20w&flag&l=1&l=2"));
    check("kong.request.get_method() .. kong.request.get_http_version()", json!("GET1.1"));
    check(
        "{kong.request.get_scheme(), kong.request.get_host(), kong.request.get_port()}",
        json!(["http", "a.test", 8000]),
    );
    check("kong.request.get_raw_body()", json!(r#"{"a":[1,null]}"#));
    check("kong.request.get_body().a[1]", json!(1));
    check("{kong.client.get_ip(), kong.client.get_forwarded_ip()}", json!(["10.0.0.9", "127.0.0.1"]));
    check("kong.client.get_consumer()", json!(null));
    check("kong.node.get_hostname()", json!("node-1"));
    check("{kong.version, kong.version_num, kong.client.get_port()}", json!(["3.9.3", 3_009_003, 40_000]));
}

#[test]
fn absent_values_are_nil_and_not_missing() {
    for call in [
        "kong.request.get_header('x-none')",
        "kong.request.get_header('no name')",
        "kong.request.get_query_arg('none')",
        "kong.request.get_forwarded_prefix()",
        "kong.client.get_consumer()",
        "kong.client.get_credential()",
        "kong.client.load_consumer('none', true)",
        "kong.client.tls.get_full_client_certificate_chain()",
        "kong.router.get_service()",
        "ngx.decode_base64('!')",
        "ngx.parse_http_time('x')",
        "ngx.re.match('a', 'b')",
        "ngx.req.get_body_file()",
    ] {
        check(&format!("tostring({call})"), json!("nil"));
    }
    for call in ["response.get_header('a')", "service.response.get_header('a')", "service.response.get_status()"] {
        assert_eq!(later(&mut request(), "header_filter", &format!("tostring(kong.{call})")), "nil", "{call}");
    }
}

#[test]
fn wrong_arguments_get_the_errors_of_kong() {
    for (code, error) in [
        ("kong.request.get_header(1)", "test.lua:1: header name must be a string"),
        ("kong.request.get_headers(0)", "max_headers must be >= 1"),
        ("kong.request.get_query(1001)", "max_args must be <= 1000"),
        ("kong.request.get_query_arg()", "query argument name must be a string"),
        ("kong.service.request.set_header('A')", "invalid header value for \"A\": got nil, expected array of string"),
        ("kong.service.request.set_header('A', {1})", "invalid header value in array \"A\": got number"),
        ("kong.service.request.set_header(1, 'a')", "invalid header name \"1\": got number, expected string"),
        ("kong.service.request.set_method('get')", "invalid method: get"),
        ("kong.service.request.set_path('a')", "path must start with /"),
        ("kong.service.request.set_query({1})", "arg keys must be strings"),
        ("kong.service.request.set_scheme('ftp')", "invalid scheme: ftp"),
        ("kong.service.set_target('a', 65536)", "port must be an integer between 0 and 65535: given 65536"),
        ("kong.service.set_retries(0.5)", "retries must be an integer"),
        ("kong.response.error(200)", "code must be a number between 400 and 599"),
        ("kong.response.exit(200, 1)", "body must be a nil, string or table"),
        ("kong.client.load_consumer('ann')", "cannot load a consumer with an id that is not a uuid"),
        ("kong.client.authenticate()", "either credential or consumer must be provided"),
    ] {
        check_error(code, error);
    }
}

#[test]
fn a_wrong_phase_gets_an_error_that_names_the_right_ones() {
    check_error("kong.response.get_status()", "cannot be called in access phase (only in: response, header_filter, ");
    check_error("kong.log.serialize()", "function cannot be called in access phase (only in: log)");
    let error = later(&mut request(), "log", "select(2, pcall(kong.service.request.clear_header, 'a'))");
    assert!(error.as_str().unwrap().ends_with("cannot be called in log phase (only in: rewrite, access)"), "{error}");
    let in_timer = "local found, context
        ngx.ctx.a = 1
        ngx.timer.at(0, function() context, found = ngx.ctx.a, select(2, pcall(kong.request.get_path)) end)
        while not found do ngx.sleep(0.001) end
        return {found:match('in timer phase %(only in: rewrite, access'), context}";
    assert_eq!(result(&mut request(), in_timer), json!(["in timer phase (only in: rewrite, access"]));
}

#[test]
fn changes_of_the_request_are_visible_at_once() {
    let code = r"
        local request = kong.service.request
        request.set_header('X-Id', {'a', 'b'})
        request.set_header('Host', 'up.test')
        request.set_header('X-Lines', 'a\r\nb')
        ngx.req.set_header('X-List', '')
        request.clear_query_arg('l')
        request.set_raw_body('new')
        ngx.req.set_method(ngx.HTTP_PUT)
        local header = kong.request.get_header
        return {
            header('x-id'), ngx.var.http_x_id, header('host'), header('x-lines'), tostring(header('x-list')),
            ngx.var.args, kong.request.get_headers().content_length, ngx.var.request_method,
        }";
    let expected = json!(["a", "a, b", "up.test", "a%0D%0Ab", "nil", "q=v%20w&flag", "3", "PUT"]);
    assert_eq!(result(&mut request(), code), expected);
    check(
        "{select(2, kong.request.get_query(2)), select(2, ngx.req.get_headers(1))}",
        json!(["truncated", "truncated"]),
    );
}

#[test]
fn the_host_that_ngx_sets_is_not_that_for_the_upstream() {
    let code =
        "ngx.req.set_header('Host', 'B.test:81') return {kong.request.get_host(), ngx.var.host, ngx.var.http_host}";
    let mut fixture = request();
    assert_eq!(result(&mut fixture, code), json!(["b.test", "b.test", "B.test:81"]));
    assert_eq!(fixture.request_edits.host, None);
}

#[test]
fn forwarded_values_come_only_from_trusted_peers() {
    let code =
        "local r = kong.request return {r.get_forwarded_scheme(), r.get_forwarded_host(), r.get_forwarded_port()}";
    let mut fixture =
        request().with_header("x-forwarded-proto", "HTTPS").with_header("x-forwarded-host", "u@B.test:81");
    assert_eq!(result(&mut fixture, code), json!(["http", "a.test", 8000]));
    fixture.details.is_peer_trusted = true;
    assert_eq!(result(&mut fixture, code), json!(["https", "b.test", 81]));
}

#[test]
fn the_target_of_the_request_is_changed() {
    let expected = DestinationEdits {
        target: Some(TargetEdit::Host { host: "other.test".into(), port: 8443 }),
        uses_tls: Some(true),
        retries: Some(0),
        timeouts_ms: Some([1, 2, 3]),
    };
    let code = "kong.service.set_target('other.test', 8443) kong.service.request.set_scheme('https')
        kong.service.set_retries(0) kong.service.set_timeouts(1, 2, 3)
        return {ngx.var.upstream_host, ngx.var.upstream_scheme}";
    let mut fixture = ExchangeFixture::get("/");
    assert_eq!(result(&mut fixture, code), json!(["other.test", "https"]));
    assert_eq!(fixture.request_edits.destination.as_deref(), Some(&expected));
    assert_eq!(fixture.request_edits.host.take().unwrap(), "other.test");
    result(&mut fixture, "assert(kong.service.set_upstream('up'))");
    assert_eq!(fixture.request_edits.destination.unwrap().target, Some(TargetEdit::Upstream("up".into())));
    check("select(2, kong.service.set_upstream('none'))", json!("could not find an Upstream named 'none'"));
}

#[test]
fn variables_of_the_request_are_read() {
    check("{ngx.var.http_x_id, ngx.var.arg_q, ngx.var.cookie_c}", json!(["1", "v%20w", "d"]));
    check("{ngx.var.remote_addr, ngx.var.SCHEME, ngx.var.uri}", json!(["127.0.0.1", "http", "/path"]));
    check("{ngx.var.remote_port, ngx.var.realip_remote_addr, ngx.var.status}", json!(["40000", "10.0.0.9", "000"]));
    check("{ngx.var.request, ngx.var.upstream_uri}", json!(["GET /a%20b?q=v%20w&flag&l=1&l=2 HTTP/1.1", "/up/path"]));
    check("{#ngx.var.msec, #ngx.var.time_iso8601, type(ngx.var.hostname)}", json!([14, 25, "string"]));
    check("ngx.var.nosuch or ngx.var.upstream_addr", json!(null));
    let mut fixture = ExchangeFixture::get("/").with_header("a_b", "1").with_header("authorization", "Basic YW5uOng=");
    assert_eq!(
        result(&mut fixture, "return {ngx.var.http_a_b, ngx.var.remote_user, ngx.var.args}"),
        json!(["1", "ann"])
    );
}

#[test]
fn variables_of_the_response_are_read_in_all_later_phases() {
    let mut fixture = request();
    let variables = &mut fixture.details.variables;
    let tried = |port, status| UpstreamTry {
        address: ([10, 0, 0, 1], port).into(),
        status,
        duration: Duration::from_millis(5),
    };
    variables.progress.tries = vec![tried(1, 502), tried(2, 200)];
    variables.upstream_headers = Some(HeaderMap::from_iter([(http::header::ETAG, HeaderValue::from_static("e"))]));
    variables.values.push((ExchangeValue::UpstreamHost, b"up.test".to_vec()));
    let expression = "{ngx.var.upstream_addr, ngx.var.upstream_status, ngx.var.upstream_response_time,
        ngx.var.upstream_http_etag, ngx.var.upstream_host, kong.service.response.get_status()}";
    for phase in ["header_filter", "body_filter", "log"] {
        let expected = json!(["10.0.0.1:1, 10.0.0.1:2", "502, 200", "0.005, 0.005", "e", "up.test", 200]);
        assert_eq!(later(&mut fixture, phase, expression), expected, "{phase}");
    }
}

#[test]
fn forwarded_and_declared_variables_are_set() {
    let mut fixture = request();
    fixture.details.variables.declared = DeclaredVariables::parse("$tenant none").unwrap();
    let code = "ngx.var.upstream_x_forwarded_proto = 'https' ngx.var.upstream_x_forwarded_for = nil ngx.var.tenant = 7
        return {ngx.var.upstream_x_forwarded_proto, ngx.var.tenant}";
    assert_eq!(result(&mut fixture, code), json!(["https", "7"]));
    let edits = fixture.exchange().extensions.remove::<VariableEdits>().unwrap();
    assert_eq!(
        edits.added_headers,
        [("x-forwarded-proto", Some(HeaderValue::from_static("https"))), ("x-forwarded-for", None)]
    );
    check_error("ngx.var.host = 'a'", "variable \"host\" not changeable");
    check_error("ngx.var.tenant = 'a'", "not found for writing; declare it with the setting nginx_proxy_set = $tenant");
}

#[test]
fn no_argument_causes_a_panic() {
    // `exit` and `error` would end the loop.
    let code = r"
        local values = {1, -1, 1e300, 0/0, 'a', '\0\255', {}, {1, a = {}}, type, true}
        local count = 0
        for _, functions in ipairs({kong.request, kong.response, kong.service, kong.service.request, kong.client,
            ngx.req, ngx.re, {ngx.print, ngx.http_time, ngx.cookie_time, ngx.encode_args, kong.log.set_serialize_value}}) do
          for name, run in pairs(functions) do
            for i = 0, (name == 'exit' or name == 'error') and -1 or #values do
              pcall(run, values[i], values[i], values[i])
              pcall(run, 'a', values[i], nil, values[i], values[i])
              count = count + 1
            end
          end
        end
        return count > 700";
    assert_eq!(result(&mut request(), code), true);
}
