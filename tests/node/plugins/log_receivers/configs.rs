//! Unusual configs of plugins that call servers, and unusual responses of these servers.

use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::sync::mpsc::channel;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};
use crate::harness::process::Node;
use crate::harness::time_limits::scaled;
use crate::plugins::log_receivers::recorder::Recorder;
use crate::scenario::client::Client;

/// Starts a node. Each plugin has a route, whose path is the position of the plugin. `environment`: a shell command that
/// sets variables for the node.
fn node_with(plugins: &[(&str, Value)], environment: Option<String>) -> Node {
    let route =
        |(at, (name, config))| json!({"paths": [format!("/{at}")], "plugins": [{"name": name, "config": config}]});
    let routes: Vec<_> = plugins.iter().cloned().enumerate().map(route).collect();
    let service = json!({"name": "s", "url": Backend::responding_ok().url(), "routes": routes});
    let configuration = json!({"_format_version": "3.0", "services": [service]}).to_string();
    let mut node = Node::new([
        ("database", "off"),
        ("declarative_config_string", &configuration),
        ("tracing_instrumentations", "request"),
        ("log_level", "debug"),
    ]);
    node.limits = environment;
    node.start_ready();
    node
}

fn request(node: &Node, path: &str) {
    assert_eq!(node.status_of(path), 200, "{}", node.log());
}

/// Returns the plugins that send a request to `url` for each exchange, with time limits of 0.
fn http_plugins(url: &str) -> [(&'static str, Value); 3] {
    let queue = json!({"max_batch_size": 1});
    [
        ("http-log", json!({"http_endpoint": url, "timeout": 0, "keepalive": 0})),
        (
            "zipkin",
            json!({"http_endpoint": url, "sample_ratio": 1, "connect_timeout": 0, "send_timeout": 0, "read_timeout": 0}),
        ),
        ("opentelemetry", json!({"traces_endpoint": url, "sampling_rate": 1, "queue": queue, "connect_timeout": 0})),
    ]
}

#[test]
fn passwords_and_tokens_in_urls_are_sent_and_not_logged() {
    let (recorder, password) = (Recorder::start(), "SECRET^|\u{e4} #/@");
    let url = format!("http://me:{password}@{}/in?token=SECRET", recorder.backend.address);
    let unusable = http_plugins("http://me:SECRET@127.0.0.1:99999/SECRET?SECRET");
    let node = node_with(&[http_plugins(&url), unusable].concat(), None);
    for at in 0..3 {
        recorder.respond(503, "", format!("error {at} for /in?token=SECRET").as_bytes());
        request(&node, &format!("/{at}"));
        for head in [recorder.next_request().head, recorder.next_request().head] {
            assert!(head.starts_with("POST /in?token=SECRET HTTP/1.1\r\n"), "{head}");
            assert!(head.contains(&BASE64_STANDARD.encode(format!("me:{password}"))), "{head}");
        }
        node.wait_for_log(&format!("error {at} for "));
        request(&node, &format!("/{}", at + 3));
    }
    for plugin in ["http-log", "zipkin", "opentelemetry"] {
        node.wait_for_log(&format!("its port is not a number below 65,536 queue=\"{plugin} "));
    }
    assert!(!node.log().contains("SECRET"), "{}", node.log());
}

#[test]
fn text_of_servers_and_clients_stays_in_its_line_of_the_error_log() {
    let recorder = Recorder::start();
    recorder.respond(500, "", b"no\r\n2026/01/01 00:00:00 [error] forged by a server");
    let mut plugins = vec![("http-log", json!({"http_endpoint": recorder.backend.url()}))];
    if cfg!(feature = "lua") {
        plugins.push(("pre-function", json!({"access": ["kong.log.err(kong.request.get_query_arg('a'))"]})));
    }
    let node = node_with(&plugins, None);
    request(&node, "/0");
    node.wait_for_log(r"no\r\n2026/01/01 00:00:00 [error] forged by a server");
    if cfg!(feature = "lua") {
        request(&node, "/1?a=x%0Aforged+by+a+client");
        node.wait_for_log(r"x\nforged by a client");
    }
}

#[test]
fn zero_sets_no_limit_on_keepalive_and_does_not_end_calls() {
    let (recorder, udp, (sender, lines)) = (Recorder::start(), UdpSocket::bind("127.0.0.1:0").unwrap(), channel());
    let limit = scaled(Duration::from_secs(30));
    udp.set_read_timeout(Some(limit)).unwrap();
    let tcp = Backend::with_handler(move |stream| {
        let port = stream.peer_addr().unwrap().port();
        BufReader::new(stream).lines().map_while(Result::ok).for_each(|_| sender.send(port).unwrap());
    });
    let node = node_with(
        &[
            ("http-log", json!({"http_endpoint": recorder.backend.url(), "timeout": 0, "keepalive": 0})),
            ("tcp-log", json!({"host": "127.0.0.1", "port": tcp.address.port(), "timeout": 0, "keepalive": 0})),
            ("udp-log", json!({"host": "127.0.0.1", "port": udp.local_addr().unwrap().port(), "timeout": 0})),
        ],
        None,
    );
    let ports = [(); 5].map(|()| {
        ["/0", "/1", "/2"].into_iter().for_each(|path| request(&node, path));
        udp.recv(&mut [0; 8_192]).unwrap();
        (recorder.next_request().port, lines.recv_timeout(limit).unwrap())
    });
    assert_eq!(ports, [ports[0]; 5]);
    assert!(!node.log().contains("could not process"), "{}", node.log());
}

#[test]
fn lambda_gets_credentials_from_a_metadata_service_that_withholds_its_token() {
    // As with a hop limit of 1, the request for the token gets no response.
    let metadata = Backend::answering(|request| match request.target().rsplit('/').next().unwrap() {
        "token" => String::new(),
        "role" => response(200, "", r#"{"AccessKeyId": "INSTANCE", "SecretAccessKey": "s"}"#),
        _ => response(200, "", "role"),
    });
    let function = Recorder::start();
    let config = json!({"aws_region": "eu-west-1", "function_name": "f", "host": "127.0.0.1",
        "port": function.backend.address.port(), "disable_https": true, "timeout": 0});
    // The node gets no other source of credentials from this machine.
    let inherited =
        std::env::vars().map(|(name, _)| name).filter(|name| name.starts_with("AWS_") || name.starts_with("AMAZON_"));
    let inherited: Vec<_> = inherited.collect();
    let environment =
        format!("unset HOME {}; export AWS_EC2_METADATA_SERVICE_ENDPOINT={}", inherited.join(" "), metadata.url());
    let node = node_with(&[("aws-lambda", config)], Some(environment));
    let response = Client::new(node.proxy, false).request("GET", "/0", &[], b"", scaled(Duration::from_secs(30)));
    assert_eq!(response.unwrap().status, 200, "{}", node.log());
    assert!(function.next_request().head.contains("Credential=INSTANCE/"));
}
