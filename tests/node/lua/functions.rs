//! What Lua functions read from the proxy and change in it: variables, bodies, and the identity of the client.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::curl;
use crate::harness::process::Node;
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
            let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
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
        let headers: Vec<_> = headers.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let mut client = Client::new(self.node.proxy, false);
        client.request("POST", target, &headers, body.as_bytes(), Duration::from_secs(30)).unwrap()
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
    assert!(sent.contains("x-forwarded-proto: https\r\n") && !sent.contains("x-forwarded-port"), "{sent}");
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
    if curl::command().is_some() {
        let url = format!("https://{}/bodies", gateway.node.proxytls);
        let sent = curl::fetch(&url, &["-k", "--http2", "-F", "a=1", "-F", "padding=2"]);
        let sent = sent.text();
        assert!(sent.contains("name=\"a\"\r\n\r\n1\r\n") && !sent.contains("padding"), "{sent}");
    }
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
