//! The phases of custom plugins: their order, their errors, and the buffered response.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::backend::{Backend, read_head};
use crate::harness::process::{Node, free_address};
use crate::lua::plugin_folder::{PluginFolder, add_route};
use crate::scenario::client::Response;

fn get(node: &Node, path: &str) -> Response {
    node.get(node.proxy, path).unwrap()
}

#[test]
fn handlers_start_on_each_worker_and_run_in_one_order_with_bundled_plugins() {
    let life = "function Handler:init_worker() self.starts = (self.starts or 0) + 1 kong.log.notice('life starts') end
        function Handler:configure(configs) self.configs = configs end
        function Handler:access(config)
          local known = self.configs[1] == config or self.configs[2] == config
          kong.response.exit(200, { self.starts, #self.configs, known, config.secret })
        end";
    let mark = |priority: i32| {
        format!(
            "Handler.PRIORITY = {priority}
             function Handler:access()
               kong.response.add_header('x-order', '{priority}:' .. tostring(kong.request.get_header('x-added')))
             end"
        )
    };
    let folder = PluginFolder::new()
        .with("life", life, "{ secret = { type = 'string', referenceable = true } }")
        .with("early", &mark(802), "")
        .with("late", &mark(800), "")
        .with(
            "broken",
            "function Handler:init_worker() error('no start') end function Handler:configure() error('no') end",
            "",
        )
        .with("cors", "function Handler:access() kong.response.exit(200, 'patched') end", "");
    let backend = Backend::responding_ok();
    let node = folder.start(&[("plugins", "bundled,life,early,late,broken"), ("region", "from-vault")]);
    node.wait_for_log(" serves");
    node.wait_for_log("broken/handler.lua:2: no start");
    node.wait_for_log("cors/handler.lua replaces the bundled one");
    assert_eq!(node.log().matches("life starts").count(), 2, "once on each worker");

    add_route(&node, "a", &backend.url(), &[("life", json!({"secret": "{vault://env/tidegate-region}"}))]);
    assert_eq!(get(&node, "/a").json(), Some(json!([1, 1, true, "from-vault"])));
    add_route(&node, "b", &backend.url(), &[("life", json!({}))]);
    assert_eq!(get(&node, "/b").json(), Some(json!([1, 2, true])));

    let between = ("request-transformer", json!({"add": {"headers": ["x-added:yes"]}}));
    add_route(&node, "order", &backend.url(), &[("late", json!({})), between, ("early", json!({}))]);
    assert_eq!(get(&node, "/order").header("x-order"), Some("802:nil, 800:yes"));

    add_route(&node, "patched", &backend.url(), &[("cors", json!({}))]);
    assert_eq!(get(&node, "/patched").text(), "patched");
}

#[test]
fn an_error_in_any_phase_fails_one_request_and_is_logged_once() {
    let failing = |phases: &str| {
        format!(
            "for phase in ('{phases}'):gmatch('%S+') do Handler[phase] = function()
               if kong.request.get_query_arg('in') == phase then error('failure in ' .. phase) end
             end end"
        )
    };
    let folder = PluginFolder::new()
        .with("filters", &failing("rewrite access header_filter body_filter log"), "")
        .with("whole", &failing("response"), "");
    let (backend, node) = (Backend::responding_ok(), folder.start(&[]));
    add_route(&node, "r", &backend.url(), &[("whole", json!({}))]);
    node.admin_ok("POST", "/plugins", &json!({"name": "filters"}));
    let rows = [
        ("rewrite", Some(500)),
        ("access", Some(500)),
        ("response", Some(500)),
        ("header_filter", None),
        ("body_filter", None),
        ("log", Some(200)),
    ];
    for (phase, status) in rows {
        let response = node.get(node.proxy, &format!("/r?in={phase}"));
        assert_eq!(response.ok().map(|response| response.status), status, "{phase}");
        let line = format!("handler.lua:3: failure in {phase}");
        node.wait_for_log(&line);
        assert_eq!((get(&node, "/r").text().as_str(), node.log().matches(&line).count()), ("ok", 1), "{phase}");
    }
}

/// Starts a backend that sends as many MiB as its path says, in chunks, or a body that breaks off for `/broken`.
fn chunking_backend() -> Backend {
    Backend::with_handler(|mut stream| {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        while let Some(head) = read_head(&mut reader) {
            let path = head.text.split(' ').nth(1).unwrap().trim_start_matches('/');
            let _ =
                stream.write_all(b"HTTP/1.1 201 Created\r\nX-Up: 1\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n");
            let Ok(mebibytes) = path.split('?').next().unwrap().parse() else { return };
            for _ in 0..mebibytes {
                let _ = stream.write_all(&[b"100000\r\n".as_slice(), &vec![b'x'; 1 << 20], b"\r\n"].concat());
            }
            let _ = stream.write_all(b"1\r\nc\r\n0\r\n\r\n");
        }
    })
}

#[test]
fn the_response_is_buffered_for_the_plugins_that_ask_for_it() {
    let whole = "function Handler:response()
          ngx.sleep(0.001)
          local body = kong.service.response.get_raw_body()
          kong.response.set_header('x-length', #body)
          if kong.request.get_query_arg('empty') then kong.response.set_status(204) end
          if kong.request.get_query_arg('exit') then kong.response.exit(202, body:upper() .. '!') end
        end";
    let filter = "function Handler:access() kong.service.request.enable_buffering() end
        function Handler:header_filter()
          if kong.request.get_query_arg('exit') then
            return kong.response.exit(203, kong.service.response.get_raw_body():rep(2))
          end
        end";
    let folder = PluginFolder::new().with("whole", whole, "").with("filter", filter, "");
    let (backend, node) = (chunking_backend(), folder.start(&[]));
    add_route(&node, "whole", &backend.url(), &[("whole", json!({}))]);
    add_route(&node, "filter", &backend.url(), &[("filter", json!({}))]);
    let seen = |path: &str| {
        let response = get(&node, path);
        let headers = ["x-up", "x-length"].map(|name| response.header(name).map(str::to_owned));
        json!([response.status, headers, response.text()])
    };
    assert_eq!(seen("/whole/0"), json!([201, ["1", "3"], "abc"]));
    assert_eq!(seen("/whole/0?exit=1"), json!([202, ["1", "3"], "ABC!"]));
    assert_eq!(seen("/filter/0?exit=1"), json!([203, ["1", null], "abcabc"]));
    assert_eq!(get(&node, "/whole/2").body.len(), (2 << 20) + 3);
    assert_eq!(get(&node, "/whole/broken").status, 502);
    let (mut stream, mut received) = (TcpStream::connect(node.proxy).unwrap(), String::new());
    stream.write_all(b"GET /whole/0?empty=1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut received).unwrap();
    assert!(received.starts_with("HTTP/1.1 204") && received.ends_with("\r\n\r\n"), "{received}");

    assert_eq!(get(&node, "/whole/17").status, 502, "the response must not bypass the phase");
    let streamed = get(&node, "/filter/17").body;
    assert!(streamed.len() == (17 << 20) + 3 && streamed.starts_with(b"abx") && streamed.ends_with(b"xc"));
}

#[test]
fn streams_run_preread_and_log() {
    let methods = "function Handler:access() error('not for streams') end
        function Handler:preread(config) if config.refuses then kong.response.exit(403) end end
        function Handler:log() kong.log.notice('stream of ', kong.client.get_ip()) end";
    let folder = PluginFolder::new().with("gate", methods, "{ refuses = { type = 'boolean' } }");
    let (listen, backend) = (free_address(), Backend::with_handler(|mut stream| drop(stream.write_all(b"hello"))));
    let node = folder.start(&[("stream_listen", &listen.to_string())]);
    node.admin_ok("POST", "/services", &json!({"name": "s", "url": format!("tcp://{}", backend.address)}));
    node.admin_ok(
        "POST",
        "/services/s/routes",
        &json!({"protocols": ["tcp"], "destinations": [{"port": listen.port()}]}),
    );
    for (refuses, expected) in [(Value::Null, "hello"), (true.into(), "")] {
        node.admin_ok(
            "PUT",
            "/plugins/g",
            &json!({"name": "gate", "protocols": ["tcp"], "config": {"refuses": refuses}}),
        );
        let mut received = String::new();
        let _ = TcpStream::connect(listen).unwrap().read_to_string(&mut received);
        assert_eq!(received, expected);
    }
    node.wait_for_log("stream of 127.0.0.1");
}
