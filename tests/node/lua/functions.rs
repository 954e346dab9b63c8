//! What Lua functions read from the proxy and change in it: variables, bodies, and the identity of the client.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::curl;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

/// A node whose service responds with the request that it received.
struct Gateway {
    node: Node,
    backend: SocketAddr,
}

impl Gateway {
    fn start() -> Self {
        let backend = Backend::with_handler(|mut stream| {
            let mut reader = BufReader::new(stream.try_clone().unwrap());
            let mut request = String::new();
            while !request.ends_with("\r\n\r\n") && reader.read_line(&mut request).is_ok_and(|read| read > 0) {}
            let length = request.lines().find_map(|line| line.strip_prefix("Content-Length: "));
            let length = length.map_or(0, |length| length.parse().unwrap());
            let _ = reader.take(length).read_to_string(&mut request);
            let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nX-Own: 1\r\nContent-Length: {}", request.len());
            let _ = write!(stream, "{head}\r\n\r\n{request}");
        });
        let node = Node::started([
            ("nginx_proxy_set", "$tenant none; set $other ''"),
            ("proxy_access_log", "/dev/stdout"),
            ("proxy_access_log_format", "$request_uri tenant=$tenant consumer=$consumer"),
        ]);
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": backend.url()}));
        Self { node, backend: backend.address }
    }

    /// Adds the route `/NAME`. `plugins`: the config of each plugin by its name.
    fn route(&self, name: &str, plugins: &Value) {
        self.node.admin_ok("POST", "/services/s/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        for (plugin, config) in plugins.as_object().unwrap() {
            self.node.admin_ok("POST", &format!("/routes/{name}/plugins"), &json!({"name": plugin, "config": config}));
        }
    }

    fn post(&self, target: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let mut client = Client::new(self.node.proxy, false);
        client.call("POST", target, headers, body)
    }
}

#[test]
fn functions_work_with_the_proxy() {
    let gateway = Gateway::start();
    variables_are_those_of_the_access_log(&gateway);
    the_body_is_received_on_demand(&gateway);
    header_filter_replaces_a_buffered_response(&gateway);
    the_token_and_the_credential_are_visible(&gateway);
    a_consumer_that_is_no_entity_lasts_until_the_log(&gateway);
    the_source_distinguishes_a_failure_from_an_exit(&gateway);
}

fn the_source_distinguishes_a_failure_from_an_exit(gateway: &Gateway) {
    let shows_source = "kong.response.exit(200, kong.response.get_source())";
    for (source, access) in [("error", "error('broken')"), ("exit", "kong.response.exit(500)"), ("service", "local _")]
    {
        let name = format!("source-{source}");
        gateway.route(&name, &json!({"pre-function": {"access": [access], "header_filter": [shows_source]}}));
        assert_eq!(gateway.post(&format!("/{name}"), &[], "").text(), source);
    }
}

#[test]
fn functions_see_what_is_forwarded() {
    let gateway = Gateway::start();
    the_uri_is_that_of_nginx(&gateway);
    no_number_of_headers_hides_one(&gateway);
    no_spelling_of_a_removed_header_is_forwarded(&gateway);
    a_refusal_withholds_the_response_of_the_service(&gateway);
}

#[test]
fn settings_raise_the_maximum_of_tables() {
    let node = Node::started([("lua_max_uri_args", "101")]);
    let access = "local all, reason = kong.request.get_query() kong.response.exit(200, #all.a .. tostring(reason))";
    node.admin_ok("POST", "/plugins", &json!({"name": "pre-function", "config": {"rewrite": [access]}}));
    for (count, expected) in [(101, "101nil"), (102, "101truncated")] {
        let target = format!("/?{}", "a&".repeat(count));
        let response = requests::get(node.proxy, &target, &[]);
        assert_eq!(response.text(), expected);
    }
}

fn the_uri_is_that_of_nginx(gateway: &Gateway) {
    let access = "assert(ngx.var.uri == ngx.var.document_uri) kong.response.exit(200, ngx.var.uri)";
    gateway.route("uri", &json!({"pre-function": {"access": [access]}}));
    for (path, uri) in [("/uri/pub/..%2fadm", "/uri/adm"), ("/uri/%2F/b", "/uri/b"), ("/uri/%252e%20", "/uri/%2e ")] {
        assert_eq!(gateway.post(path, &[], "").text(), uri);
    }
}

fn no_number_of_headers_hides_one(gateway: &Gateway) {
    let access = "local first, reason = kong.request.get_headers()
        kong.response.exit(200, {first['x-debug'] or reason, kong.request.get_header('x-debug'), ngx.var.http_x_debug,
            kong.request.get_headers(1000)['x-debug'], ngx.req.get_headers(0)['x-debug'], ngx.var.cookie_debug,
            ngx.req.raw_header():match('x%-debug: (%d)')})";
    gateway.route("many", &json!({"pre-function": {"access": [access]}}));
    let names: Vec<_> = (0..150).map(|number| format!("f{number}")).collect();
    let fillers = names.iter().map(|name| (name.as_str(), "0"));
    let headers: Vec<_> = fillers.chain([("X-Debug", "1"), ("Cookie", "debug=1")]).collect();
    assert_eq!(gateway.post("/many", &headers, "").text(), r#"["truncated","1","1","1","1","1","1"]"#);
}

fn no_spelling_of_a_removed_header_is_forwarded(gateway: &Gateway) {
    let access = "if kong.request.get_header('x-role') then kong.response.exit(403) end
        kong.service.request.clear_header('X-Tenant')
        kong.service.request.set_headers({['X-User'] = 'ann', ['https://ex.test/roles'] = 'staff'})";
    gateway.route("spellings", &json!({"pre-function": {"access": [access]}}));
    assert_eq!(gateway.post("/spellings", &[("X_Role", "adm")], "").status, 403);
    let response = gateway.post("/spellings", &[("X_Tenant", "forged"), ("X_User", "forged")], "");
    let sent = response.text().to_lowercase();
    assert!(sent.contains("https%3a%2f%2fex.test%2froles: staff\r\n") && !sent.contains("forged"), "{sent}");
}

fn a_refusal_withholds_the_response_of_the_service(gateway: &Gateway) {
    let access = "if ngx.var.arg_early then ngx.status = 403 ngx.exit(ngx.OK) end";
    let config = json!({"access": [access], "header_filter": ["if not ngx.var.arg_early then ngx.exit(403) end"]});
    gateway.route("withheld", &json!({"post-function": config, "cors": {}}));
    for (target, status) in [("/withheld?early=1", 500), ("/withheld", 403)] {
        let response = gateway.post(target, &[("Origin", "http://a.test")], "");
        let headers = [response.header("x-own"), response.header("access-control-allow-origin")];
        assert_eq!((response.status, headers), (status, [None, Some("*")]));
        assert!(!response.text().contains("POST"), "{}", response.text());
    }
}

fn variables_are_those_of_the_access_log(gateway: &Gateway) {
    let access = "local var = ngx.var
        var.upstream_x_forwarded_proto, var.upstream_x_forwarded_port = 'https', nil
        var.tenant = var.tenant .. kong.request.get_forwarded_prefix()";
    let header_filter = "local var = ngx.var
        ngx.header.seen = table.concat({var.upstream_addr, var.upstream_status, var.upstream_http_x_own,
            var.upstream_host, var.upstream_uri, var.request_body, type(ngx.ctx.KONG_PROXY_LATENCY)}, ' ')";
    gateway.route("variables", &json!({"post-function": {"access": [access], "header_filter": [header_filter]}}));
    let response = gateway.post("/variables/a?b", &[], "text");
    let (sent, backend) = (response.text(), gateway.backend);
    assert!(sent.contains("X-Forwarded-Proto: https\r\n") && !sent.contains("X-Forwarded-Port"), "{sent}");
    assert_eq!(response.header("seen").unwrap(), format!("{backend} 200 1 {backend} /a?b text number"));
    gateway.node.wait_for_log("/variables/a?b tenant=none/variables");
}

fn the_body_is_received_on_demand(gateway: &Gateway) {
    let access = "if not ngx.var.arg_keep then
        local body = kong.request.get_body()
        body.padding = nil
        kong.service.request.set_body(body)
    end";
    gateway.route("bodies", &json!({"pre-function": {"access": [access]}}));
    let json = [("Content-Type", "application/json")];
    let body = format!(r#"{{"list":[],"padding":"{}"}}"#, "x".repeat(200_000));
    assert!(gateway.post("/bodies", &json, &body).text().ends_with("\r\n\r\n{\"list\":[]}"));
    assert!(gateway.post("/bodies?keep=1", &json, &body).text().ends_with(&body));
    let url = format!("https://{}/bodies", gateway.node.proxytls);
    let sent = curl::fetch(&url, &["-k", "--http2", "-F", "a=1", "-F", "padding=2"]);
    let sent = sent.text();
    assert!(sent.contains("name=\"a\"\r\n\r\n1\r\n") && !sent.contains("padding"), "{sent}");
}

fn header_filter_replaces_a_buffered_response(gateway: &Gateway) {
    let header_filter = "kong.response.exit(503, kong.service.response.get_raw_body():sub(1, 4), {['X-Out'] = '1'})";
    let config = json!({"access": ["kong.service.request.enable_buffering()"], "header_filter": [header_filter]});
    gateway.route("replaced", &json!({"pre-function": config}));
    let response = gateway.post("/replaced", &[], "");
    assert_eq!((response.status, response.header("x-out"), &*response.text()), (503, Some("1"), "POST"));
}

fn the_token_and_the_credential_are_visible(gateway: &Gateway) {
    gateway.node.admin_ok("POST", "/consumers", &json!({"username": "app"}));
    gateway.node.admin_ok("POST", "/consumers/app/jwt", &json!({"key": "issuer", "secret": "secret"}));
    let access = "kong.response.exit(200, {kong.ctx.shared.authenticated_jwt_token, kong.client.get_credential().key,
        ngx.ctx.authenticated_consumer.username, ngx.ctx.route.name, ngx.ctx.service.name})";
    gateway.route("token", &json!({"jwt": {}, "post-function": {"access": [access]}}));
    let signed =
        [r#"{"alg":"HS256"}"#, r#"{"iss":"issuer"}"#].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part)).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, b"secret"), signed.as_bytes());
    let token = format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature));
    let in_header = gateway.post("/token", &[("Authorization", &format!("Bearer {token}"))], "");
    for response in [in_header, gateway.post(&format!("/token?jwt={token}"), &[], "")] {
        assert_eq!(response.text(), json!([token, "issuer", "app", "token", "s"]).to_string());
    }
}

fn a_consumer_that_is_no_entity_lasts_until_the_log(gateway: &Gateway) {
    let access = "local user = ngx.var.arg_user
        kong.client.authenticate({id = 'idp|' .. user, username = user})
        ngx.ctx.authenticated_groups = {user == 'eve' and 'guests' or 'staff'}";
    let plugins =
        json!({"pre-function": {"access": [access]}, "acl": {"allow": ["staff"]}, "rate-limiting": {"year": 1}});
    gateway.route("users", &plugins);
    let statuses =
        ["ann", "bob", "ann", "eve"].map(|user| gateway.post(&format!("/users?user={user}"), &[], "").status);
    assert_eq!(statuses, [200, 200, 429, 403]);
    gateway.node.wait_for_log("/users?user=bob tenant=none consumer=bob");
}

#[test]
fn a_call_of_a_function_that_kong_lacks_too_gets_a_warning_and_fails_when_it_runs() {
    let node = Node::started([("database", "embedded")]);
    let call = "kong.json.decode('1')";
    for (name, code, status) in [
        ("guarded", format!("pcall(function() {call} end) kong.response.exit(204)"), 204),
        ("bare", format!("{call} kong.response.exit(204)"), 500),
    ] {
        node.admin_ok("POST", "/routes", &json!({"name": name, "paths": [format!("/{name}")]}));
        let plugin = json!({"name": "pre-function", "config": {"access": [code]}});
        let written = node.admin("POST", &format!("/routes/{name}/plugins"), &plugin).unwrap();
        let warning = written.header("warning").unwrap_or_default();
        assert!(warning.contains("kong.json.decode does not exist, in Kong either"), "{}", written.text());
        assert_eq!(node.status_of(&format!("/{name}")), status);
    }
}
