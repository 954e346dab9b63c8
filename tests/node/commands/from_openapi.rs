//! `tidegate config from-openapi`: a node without a database serves its output.

use std::fs::File;
use std::time::Duration;

use crate::commands::command::check;
use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::scenario::client::Client;

const DOCUMENT: &str = "openapi: 3.0.3
info: {title: Shop}
servers: [{url: /v1}]
security: [{key: []}]
components:
  securitySchemes:
    key: {type: apiKey, in: header, name: X-Key}
    login: {type: oauth2}
paths:
  /users/{id}: {get: {security: []}}
  /users/me: {get: {}}
  /users/{id}/orders: {get: {}}
  /files/{name}: {get: {}}
  /files/logo: {get: {security: []}}
  /users/{id}:export: {get: {security: [{login: [admin]}]}}
  /größe/{name}.{ext}: {put: {}}
";
const CONSUMERS: &str = "consumers: [{username: ann, keyauth_credentials: [{key: ann-key}]}]\n";

#[test]
fn requests_reach_the_service_as_the_document_allows() {
    let backend = Backend::responding_ok();
    let mut node = Node::new([("database", "off")]);
    let document = node.prefix().join("openapi.yaml");
    std::fs::write(&document, DOCUMENT).unwrap();
    check(&node, "config from-openapi openapi.yaml", 1, "", "at #/servers/0: '/v1' is relative");

    let mut command = node.command(&format!("config from-openapi - --url {}", backend.url()));
    let output = command.stdin(File::open(&document).unwrap()).output().unwrap();
    let report = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && report.contains("\n  GET /users/{id}:export\n"), "{report}");
    let config = String::from_utf8(output.stdout).unwrap() + CONSUMERS;
    std::fs::write(node.prefix().join("tidegate.yml"), &config).unwrap();
    check(&node, "config parse --strict tidegate.yml", 0, "parse successful", "");
    check(&node, "routes tidegate.yml --check", 0, "a tag says that this is intended", "");

    node.change_setting("declarative_config_string", &config);
    let node = node.into_ready();
    let key = [("X-Key".to_owned(), "ann-key".to_owned())];
    for (method, path, without_key, with_key) in [
        ("GET", "/v1/users/7", 200, 200),
        ("GET", "/v1/users/ann%40example.test", 200, 200),
        ("GET", "/v1/users/me", 401, 200),
        ("GET", "/v1/files/logo", 200, 200),
        ("GET", "/v1/files/plan", 401, 200),
        ("GET", "/v1/users/me?X-Key=ann-key", 401, 200),
        ("PUT", "/v1/gr%C3%B6%C3%9Fe/a%20b.png", 401, 200),
        ("GET", "/v1/users/7:export", 403, 403),
        ("POST", "/v1/users/7", 404, 404),
        ("GET", "/v1/users/me/", 404, 404),
        // A service may read these paths of the open operation as those of the others.
        ("GET", "/v1/users/7%2Forders", 400, 400),
        ("GET", "/v1/users/me;a", 400, 400),
        ("GET", "/v1/users/7%3Aexport", 400, 400),
    ] {
        for (headers, status) in [(&key[..0], without_key), (&key[..], with_key)] {
            let before = backend.request_count();
            let response =
                Client::new(node.proxy, false).request(method, path, headers, b"", Duration::from_secs(60)).unwrap();
            assert_eq!(response.status, status, "{method} {path}");
            assert_eq!(backend.request_count() - before, usize::from(status == 200), "{method} {path}");
            assert!(status != 200 || backend.last_head().starts_with(&format!("{method} {path} HTTP/1.1")), "{path}");
        }
    }
}

#[test]
fn an_operation_without_security_is_not_public_on_purpose() {
    let node = Node::new([("database", "off")]);
    std::fs::write(node.prefix().join("openapi.yaml"), DOCUMENT.replace("\nsecurity: [{key: []}]", "")).unwrap();
    let mut command = node.command("config from-openapi - --url http://app.test");
    let output = command.stdin(File::open(node.prefix().join("openapi.yaml")).unwrap()).output().unwrap();
    std::fs::write(node.prefix().join("tidegate.yml"), output.stdout).unwrap();
    check(&node, "routes tidegate.yml --check", 1, "OPEN", "routes that are or may be open");
}

#[test]
fn a_validated_document_refuses_strangers_before_it_validates() {
    let document = "openapi: 3.1.0
components: {securitySchemes: {token: {type: http, scheme: bearer}}}
paths:
  /a:
    parameters: [{name: n, in: query, required: true, schema: {type: integer}}]
    get: {}
    put: {security: [{token: []}], x-kong-plugin-cors: {}}
    delete: {security: [{undecided: []}]}";
    let service = Backend::responding_ok();
    let mut node = Node::new([("database", "off")]);
    std::fs::write(node.prefix().join("openapi.yaml"), document).unwrap();
    let options = format!("--url {} --name shop --security token=key-auth --validate", service.url());
    let mut command = node.command(&format!("config from-openapi - {options}"));
    let output = command.stdin(File::open(node.prefix().join("openapi.yaml")).unwrap()).output().unwrap();
    let consumers = "consumers: [{username: ann, keyauth_credentials: [{key: ann}]}]";
    let configuration = String::from_utf8(output.stdout).unwrap() + consumers;
    std::fs::write(node.prefix().join("tidegate.yml"), &configuration).unwrap();
    check(&node, "routes tidegate.yml --check", 0, "shop_get-a", "");
    node.change_setting("declarative_config_string", &configuration);
    let node = node.into_ready();

    let key = [("Authorization", "Bearer ann")];
    let preflight = |method| [("Origin", "https://web.test"), ("Access-Control-Request-Method", method)];
    for (method, target, headers, status) in [
        ("GET", "/a?n=1", &[][..], 200),
        ("GET", "/a", &[], 400),
        ("PUT", "/a", &[], 401),
        ("PUT", "/a", &key, 400),
        ("PUT", "/a?n=1", &key, 200),
        ("DELETE", "/a", &key, 403),
        ("OPTIONS", "/a", &preflight("PUT"), 200),
        ("OPTIONS", "/a", &preflight("DELETE"), 404),
        ("OPTIONS", "/a", &[], 404),
    ] {
        assert_eq!(requests::send(node.proxy, method, target, headers, b"").status, status, "{method} {target}");
    }
}
