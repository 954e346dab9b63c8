//! Settings, declarative files and certificates as people save them: each gives the result of a clean file, or a message
//! with the cause.

use std::net::TcpStream;

use rcgen::generate_simple_self_signed;
use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

const NO_SETTINGS: [(&str, &str); 0] = [];
const CONFIG: &str = "_format_version: \"3.0\"\nconsumers:\n- username: zoë\n  custom_id: |-\n    a\n    b\n";

fn write(node: &Node, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = node.prefix().join(name);
    std::fs::write(&path, content).unwrap();
    path.display().to_string()
}

/// Returns a text with other encodings and line ends.
fn saved_forms(text: &str) -> Vec<Vec<u8>> {
    let utf16 = |bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect();
    let texts = [text.to_owned(), format!("\u{feff}{text}"), text.replace('\n', "\r\n"), text.replace('\n', "\r")];
    texts.map(String::into_bytes).into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]).collect()
}

fn post(node: &Node, path: &str, media_type: &str, body: &[u8]) -> Response {
    requests::send(node.admin, "POST", path, &[("Content-Type", media_type)], body)
}

fn started_without_database() -> Node {
    Node::started([("database", "off"), ("declarative_config_string", CONFIG)])
}

#[test]
fn a_declarative_file_means_the_same_in_all_forms() {
    let node = started_without_database();
    let json = "{\"_format_version\": \"3.0\",\n\"consumers\": [{\"username\": \"zoë\", \"custom_id\": \"a\\nb\"}]}\n";
    let multipart = |file: &[u8]| {
        let head = b"--b\r\nContent-Disposition: form-data; name=\"config\"; filename=\"kong.yml\"\r\n\r\n";
        [head, file, b"\r\n--b--\r\n"].concat()
    };
    let yaml_files = saved_forms(&format!("{CONFIG}---\n"));
    let requests = (yaml_files.iter().map(|file| ("text/yaml", file.clone())))
        .chain(yaml_files.iter().map(|file| ("multipart/form-data; boundary=b", multipart(file))))
        .chain(saved_forms(json).into_iter().map(|file| ("application/json", file)));
    for (media_type, body) in requests {
        let response = post(&node, "/config", media_type, &body);
        assert_eq!((response.status, response.header("warning")), (201, None), "{}", response.text());
        assert_eq!(node.read("/consumers/zo%C3%AB")["custom_id"], "a\nb");
    }
    let commented = post(&node, "/config", "application/json", b"{\n/* c */\n}");
    assert!(commented.status == 400 && commented.text().contains("line 2 has a comment"), "{}", commented.text());
    let latin1 = b"_format_version: '3.0'\nconsumers: [{username: zo\xeb}]\n";
    for (media_type, body) in [("text/yaml", latin1.to_vec()), ("multipart/form-data; boundary=b", multipart(latin1))] {
        let response = post(&node, "/config", media_type, &body);
        assert!(response.status == 400 && response.text().contains("line 2 is not UTF-8"), "{}", response.text());
    }
}

#[test]
fn errors_in_a_declarative_file_name_the_entity_and_the_line() {
    let node = Node::new(NO_SETTINGS);
    let parse = |text: &str, error: &str| {
        write(&node, "kong.yml", text);
        check(&node, "config parse kong.yml", 1, "", error);
    };
    parse("_format_version: '3.0'\nservices:\n- name: orders\n  hots: a\n", "of 'services': ('orders', line 3)");
    parse("", "the text is empty");
    parse("_format_version: 3.0\n", "write it in quotes");
    parse("_format_version: '3.0'\n_info: {select_tags: [a]}\n", "only decK reads it");
    parse("_format_version: '3.0'\nservices:\n-\u{a0}host: a\n", "line 3 has the no-break space U+00A0");
    parse("{\n// The version.\n\"_format_version\": \"3.0\"}", "line 2 has a comment");
    let template = "consumers:\n- username: a\n  keyauth_credentials:\n  - key: ${{ env \"DECK_KEY\" }}\n";
    parse(&format!("_format_version: '3.0'\n{template}"), "'deck file render' first (line 5)");
    check(&node, "config db_import kong.yml", 1, "", "deck file render");
}

#[test]
fn what_is_accepted_without_effect_is_named() {
    let text = "_format_version: '3.0'
services:
- {name: calls, url: 'grpc://127.0.0.1:1', tags: ['http-version:3'], routes: [{name: sockets, protocols: [tcp], destinations: [{port: 1}]}]}
- {url: 'http://127.0.0.1:1', routes: [{name: rpc, protocols: [grpc], paths: [/]}]}
- {url: 'tcp://127.0.0.1:1', routes: [{name: web, paths: [/web]}]}
upstreams:
- {name: pool, tags: ['slowstart:30s', 'probes:own'], healthchecks: {active: {type: tcp, healthy: {interval: 1}}}}
plugins:
- {name: pre-function, config: {access: [\"require 'cjson'\"]}}
- {name: statsd, protocols: [tcp]}
- {name: opentelemetry, config: {traces_endpoint: 'http://127.0.0.1:1'}}
consumers:
- {username: \u{a0}bob}
- {username: ann, keyauth_credentials: [{key: $ANON_KEY}], jwt_secrets: [{algorithm: ES256, rsa_public_key: none}]}
";
    let expected = [
        "services 'calls': the tag http-version must have",
        "routes 'sockets': this node has no listener for tcp, tls and udp routes",
        "upstreams 'pool': the tag 'slowstart:30s' has no effect",
        "upstreams 'pool': the tag probes must have",
        "upstreams 'pool': active health checks have no effect",
        "plugins 'pre-function': require 'cjson' fails",
        "routes 'rpc': a grpc route with an http or https service",
        "routes 'web': the requests of this route fail, because its service is for streams",
        "plugins 'statsd': this plugin has no effect on tcp, tls and udp streams",
        "plugins 'opentelemetry': no traces are sent",
        "has the no-break space U+00A0",
        "key looks like a variable that was not replaced",
        "rsa_public_key is not a key for the algorithm",
    ];
    let node = started_without_database();
    write(&node, "kong.yml", text);
    let checked = Node::new([("database", "off"), ("declarative_config_string", text)]);
    let response = post(&node, "/config", "text/yaml", text.as_bytes());
    for warning in expected {
        check(&node, "config parse kong.yml", 0, "parse successful", warning);
        check(&checked, "check", 0, "is valid", warning);
        assert!(response.header("warning").unwrap_or_default().contains(warning), "{warning}: {:?}", response.headers);
    }

    let node = Node::started([("database", "embedded")]);
    let service = json!({"url": "https://127.0.0.1:1", "tags": ["http-version:3"]});
    let batch = json!([{"method": "POST", "path": "/services", "body": service}]);
    for (path, body) in [("/services", &service), ("/schemas/services/validate", &service), ("/batch", &batch)] {
        let response = node.admin("POST", path, body).unwrap();
        assert!(response.header("warning").unwrap_or_default().contains("tag http-version"), "{path}");
    }
}

#[test]
fn writes_warn_of_hashed_placeholders_and_of_routes_that_do_not_fit_their_service() {
    let node = Node::started([("tracing_instrumentations", "all")]);
    let warning = |method: &str, path: &str, body: Value| {
        let response = node.admin(method, path, &body).unwrap();
        assert!(response.status < 300, "{path}: {}", response.text());
        response.header("warning").unwrap_or_default().to_owned()
    };
    let consumer = json!({"id": node.admin_ok("POST", "/consumers", &json!({"username": "ann"}))["id"]});
    let login = json!({"username": "ann", "password": "${PASSWORD}", "consumer": consumer});
    let client = |is_hashed: bool| json!({"name": "app", "client_secret": "$SECRET", "hash_secret": is_hashed});
    for (method, path, body) in [
        ("POST", "/consumers/ann/basic-auth", login.clone()),
        ("PATCH", "/consumers/ann/basic-auth/ann", login.clone()),
        ("PUT", "/basic-auths/ann", login.clone()),
        ("POST", "/schemas/basicauth_credentials/validate", login),
        ("POST", "/consumers/ann/oauth2", client(true)),
        ("POST", "/consumers/ann/oauth2", client(false)),
    ] {
        assert_eq!(warning(method, path, body).matches("looks like a variable").count(), 1, "{method} {path}");
    }
    assert_eq!(warning("PATCH", "/consumers/ann/basic-auth/ann", json!({"password": "hush"})), "");

    assert_eq!(warning("PUT", "/services/s", json!({"host": "127.0.0.1"})), "");
    assert_eq!(warning("POST", "/services/s/routes", json!({"name": "grpc", "paths": ["/a"]})), "");
    assert!(
        warning("POST", "/services/s/routes", json!({"protocols": ["grpcs"], "paths": ["/"]})).contains("grpc route")
    );
    assert!(warning("PATCH", "/services/s", json!({"protocol": "https"})).contains("grpc route"));
    assert_eq!(warning("PATCH", "/services/s", json!({"tags": ["http-version:2"]})), "");
    let traces = json!({"name": "opentelemetry", "config": {"traces_endpoint": "http://127.0.0.1:1"}});
    assert_eq!(warning("POST", "/schemas/plugins/validate", traces), "");
}

#[test]
fn a_plugin_for_streams_does_not_run_for_http() {
    let node = Node::started(NO_SETTINGS);
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    // Without the plugin, the status is 503, because the route has no service.
    for (protocols, status) in [(json!(["tcp", "tls"]), 503), (json!(["tcp", "https"]), 403)] {
        let plugin = json!({"name": "ip-restriction", "protocols": protocols, "config": {"deny": ["127.0.0.1"]}});
        node.admin_ok("PUT", "/plugins/deny", &plugin);
        assert_eq!(node.status_of("/"), status, "{protocols}");
    }
}

#[test]
fn check_tries_logs_and_the_hosts_file_without_creating_files() {
    check(&Node::new([("dns_hostsfile", "nope")]), "check", 1, "", "cannot read nope");
    let files = Node::new(NO_SETTINGS);
    let log = files.prefix().join("new/folder/access.log").display().to_string();
    check(&Node::new([("admin_access_log", log)]), "check", 0, "is valid", "");
    assert_eq!(std::fs::read_dir(files.prefix()).unwrap().count(), 0);
}

#[test]
fn check_finds_the_files_with_which_start_fails() {
    let pair = generate_simple_self_signed(["a.test".to_owned()]).unwrap();
    let files = Node::new(NO_SETTINGS);
    let certificate = write(&files, "cert.pem", pair.cert.pem());
    let conf = write(&files, "a.conf", "admin_tokn = T\n");
    for (settings, error) in [
        (vec![("ssl_cert", "nope.pem"), ("ssl_cert_key", "nope.key")], "failed loading certificate from nope.pem"),
        (vec![("ssl_cert", &certificate), ("ssl_cert_key", &certificate)], "contains no private key"),
        (vec![("lua_ssl_trusted_certificate", &conf)], "contains no certificate"),
        (vec![("database", "off"), ("declarative_config", "nope.yml")], "nope.yml"),
        (vec![("proxy_access_log", "/dev/null/a.log")], "cannot open the log file /dev/null/a.log"),
        (vec![("proxy_error_log", ".")], "cannot open the log file"),
        (vec![("admin_key", "T")], "the Admin API would be open: TIDEGATE_ADMIN_KEY"),
        (vec![("admin_token_file", "/dev/null")], "/dev/null is empty, which would turn off admin_token"),
        (vec![("nginx_proxy_ssl_verify_client", "on")], "nginx_proxy_ssl_verify_client = on restricts access"),
    ] {
        let node = Node::new(settings);
        check(&node, "check", 1, "", error);
        check(&node, "start", 1, "", error);
    }
    check(&files, "check -c a.conf", 1, "", "a.conf, line 1: unknown setting 'admin_tokn': did you mean 'admin_token'");
    check(&files, "check", 0, "there is no configuration file", "");
    check(&Node::new([("pg_host", "db")]), "check --strict", 1, "", "pg_host is set but database is not");
}

#[test]
fn a_token_file_with_a_byte_order_mark_protects_the_admin_api() {
    let files = Node::new(NO_SETTINGS);
    let node = Node::started([("admin_token_file", write(&files, "token", "\u{feff}T\r\n"))]);
    let status = |token: &str| requests::get(node.admin, "/services", &[("Kong-Admin-Token", token)]).status;
    assert_eq!((status("T"), status("other")), (200, 401));
}

#[test]
fn key_and_certificate_can_be_one_untidy_text() {
    let pair = generate_simple_self_signed(["a.test".to_owned()]).unwrap();
    let text = format!("\u{feff}{}{}", pair.signing_key.serialize_pem(), pair.cert.pem()).replace('\n', " \r\n  ");
    let files = Node::new(NO_SETTINGS);
    let path = write(&files, "both.pem", &text);
    let node = Node::started([("ssl_cert", &path), ("ssl_cert_key", &path), ("lua_ssl_trusted_certificate", &path)]);
    node.admin_ok("POST", "/certificates", &json!({"cert": text, "key": text, "snis": ["a.test"]}));
    for server_name in [None, Some("a.test".to_owned())] {
        let mut client = Client::new(node.proxytls, true);
        client.set_server_name(server_name);
        assert_eq!(client.call("GET", "/", &[], "").status, 404);
    }
}

#[test]
fn an_empty_configuration_without_a_database_is_served() {
    for text in ["", "_format_version: '3.0'", "{_format_version: '3.0', services: []}"] {
        let mut node = Node::new([("database", "off"), ("declarative_config_string", text)]);
        node.start();
        node.wait_for("the proxy did not open", START_LIMIT, |node| TcpStream::connect(node.proxy).is_ok());
        assert_eq!(node.status_of("/"), 404);
        assert_eq!(node.get(node.status, "/status/ready").unwrap().status, 503);
        check(&node, "health", 0, "is healthy", "");
        assert_eq!(post(&node, "/config", "text/yaml", CONFIG.as_bytes()).status, 201);
        node.wait_ready(START_LIMIT);
    }
}

#[test]
fn a_directive_of_nginx_selects_the_address_that_plugins_see() {
    let node = Node::started([("trusted_ips", "127.0.0.1"), ("nginx_proxy_real_ip_header", "X-Forwarded-For")]);
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &json!({"name": "ip-restriction", "config": {"deny": ["203.0.113.7"]}}));
    assert_eq!(requests::get(node.proxy, "/", &[("X-Forwarded-For", "203.0.113.7")]).status, 403);
}
