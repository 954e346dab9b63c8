use serde_json::{Value, json};
use tidegate_openapi::import::{DOCUMENT_BYTES_MAX, ImportOptions, translate};
use tidegate_plugins::bundled;

use crate::cli::config::openapi::tests::outcome::{Outcome, SERVER, plugins_of};

#[test]
fn a_route_matches_exactly_the_paths_of_its_template() {
    for (template, matching, other, warning) in [
        ("/", "/", "/a", ""),
        ("/pets", "/pets", "/pets/", ""),
        ("/pets/", "/pets/", "/pets", ""),
        ("/pets/{id}", "/pets/a%2Fb", "/pets/7/toys", ""),
        ("/{name}.{ext}", "/a.tar.gz", "/readme", ""),
        ("/v1/{name}:cancel", "/v1/job:cancel", "/v1/:cancel", ""),
        ("/a.b+(c)*[d]|^$", "/a.b+(c)*[d]%7C%5E$", "/axb+(c)*[d]%7C%5E$", ""),
        ("/:id/*", "/:id/*", "/7/a", "if it is a parameter, write it as {id}"),
        ("/files/*", "/files/*", "/files/a", "'*' matches only a star"),
        ("/größe/a b", "/gr%C3%B6%C3%9Fe/a%20b", "/grosse/a%20b", ""),
        ("/gr%c3%b6/%41%2f%7Bx%7D%0A", "/grö/A%2F%7Bx%7D%0a", "/grö/A/%7Bx%7D%0a", ""),
        ("/100%/{id}", "/100%25/7", "/100/7", ""),
        ("/{pet-id}/{pet.id}/{1}/{}/{名}/{名}", "/a/b/c/d/e/f", "/a/b/c/d/e", ""),
        ("/a: b/- '\"", "/a:%20b/-%20'%22", "/a", ""),
        ("/pets#list", "/pets", "/pets%23list", "the part from '?' or '#' on"),
        ("/pets?kind={kind}", "/pets", "/pets%3Fkind=a", "the part from '?' or '#' on"),
        ("/pets{?kind}", "/pets", "/petsa", "the part from '?' or '#' on"),
        ("/a//b", "/a//b", "/ab", "without its empty segments"),
        ("/{vault://env/key}", "/a", "/a/b", "a parameter matches no slash"),
    ] {
        let outcome = Outcome::of(&format!("paths: {}", json!({template: {"get": {"operationId": "it"}}})));
        assert_eq!((outcome.find(matching), outcome.find(other)), (Some("it"), None), "{template}");
        outcome.assert_reports(warning);
    }
}

#[test]
fn the_base_path_belongs_to_the_route() {
    let variables = "[{url: '{s}://{h}:{p}/{v}', variables: {s: {default: https}, h: {default: A.test}, \
                     p: {default: 8443}, v: {default: v2/}}}]";
    for (servers, url, service, path) in [
        ("[{url: 'https://a.test/v1/'}, {url: 'https://b.test'}]", None, "https://a.test", "/v1/pets"),
        (variables, None, "https://a.test:8443", "/v2/pets"),
        ("[{url: 'http://[::1]:81'}]", None, "http://[::1]:81", "/pets"),
        ("[{url: 'https://a.test/v1'}]", Some("http://b:1"), "http://b:1", "/v1/pets"),
        ("[{url: 'https://a.test/v1'}]", Some("http://b:1/v2"), "http://b:1", "/v2/pets"),
        ("[{url: 'https://a.test/v1'}]", Some("http://b:1/"), "http://b:1", "/pets"),
        ("[{url: /api/v3}]", Some("http://b"), "http://b", "/api/v3/pets"),
        ("[{url: ./v3}]", Some("http://b"), "http://b", "/v3/pets"),
        ("[{url: '//a.test/v1'}]", Some("http://b"), "http://b", "/v1/pets"),
        ("[{url: '{host}/v1'}]", Some("http://b"), "http://b", "/v1/pets"),
        ("[]", Some("http://b"), "http://b", "/pets"),
    ] {
        let outcome = Outcome::with_url(&format!("servers: {servers}\npaths: {{/pets: {{get: }}}}"), url).unwrap();
        assert_eq!((outcome.services[0]["url"].as_str(), outcome.find(path)), (Some(service), Some("get-pets")));
        assert_eq!(outcome.routes[0]["strip_path"], false);
    }
}

#[test]
fn each_host_has_a_service_with_the_plugins_of_the_document() {
    let rest = "x-kong-plugin-prometheus:
paths:
  /a: {get: }
  /b:
    servers: [{url: 'https://files.test/up'}]
    get:
    put: {servers: [{url: 'http://app.test/v2'}]}
";
    let outcome = Outcome::of(rest);
    let services = Vec::from_iter(outcome.services.iter().map(|it| format!("{} {}", it["name"], plugins_of(it))));
    assert_eq!(services, ["\"pet-shop\" prometheus", "\"pet-shop_https-files.test\" prometheus"]);
    let paths = Vec::from_iter(outcome.routes.iter().map(|route| route["paths"][0].clone()));
    assert_eq!(paths, ["~/a$", "~/v2/b$", "~/up/b$"]);

    let replaced = Outcome::with_url(rest, Some("http://b")).unwrap();
    assert_eq!((replaced.services.len(), replaced.find("/up/b")), (1, Some("get-b")));
    replaced.assert_reports("--url also replaces the host of these servers");
}

#[test]
fn names_are_valid_unique_and_independent_of_the_order() {
    let mut paths = [
        "/a: {get: {operationId: repos/list}}",
        "/b: {get: {operationId: repos list}}",
        "/c: {get: {operationId: 7}}",
        "/d: {get: {operationId: '${{ env \"A\" }}'}}",
        "'/e/{id}': {get: {operationId: '?'}}",
        "/f: {get: {operationId: a, x-kong-name: listPets}}",
    ];
    let names = |paths: &[&str]| {
        let outcome = Outcome::of(&format!("paths: {{{}}}", paths.join(", ")));
        ["/a", "/b", "/c", "/d", "/e/7", "/f"].map(|path| outcome.find(path).unwrap().to_owned())
    };
    let first = names(&paths);
    assert!(first[0] != first[1] && first[..2].iter().all(|name| name.starts_with("repos-list_")), "{first:?}");
    assert_eq!(first[2..], ["7", "env-A", "get-e-id", "listPets"]);
    paths.reverse();
    assert_eq!(names(&paths), first);
}

#[test]
fn security_is_translated_or_closes_the_operation() {
    const KEY: &str = "key-auth header X-Key";
    const CLOSED: &str = "request-termination";
    for (operation, plugins, warning) in [
        ("", KEY, ""),
        ("security: [{bearer: []}]", CLOSED, "--security bearer=jwt or another plugin"),
        ("security: []", "", ""),
        ("security: [{}]", "", ""),
        ("security: [{key: []}, {}]", "", "credentials are optional"),
        ("security: [{alias: []}]", KEY, ""),
        ("security: [{query: []}]", "key-auth query token", ""),
        ("security: [{key: []}, {second: []}]", "key-auth header X-Key X-Second", ""),
        ("security: [{key: []}, {twin: []}]", "key-auth header query X-Key", ""),
        ("security: [{key: []}, {query: []}]", KEY, "does not accept query (API key in the query 'token')"),
        ("security: [{oauth: [read]}, {key: []}]", KEY, "does not accept oauth (oauth2)"),
        ("security: [{oauth: []}]", CLOSED, "closed: cannot translate oauth (oauth2): say what checks it"),
        ("security: [{bearer: []}, {mtls: []}]", CLOSED, "bearer (http bearer) or mtls (mutualTLS)"),
        ("security: [{cookie: []}]", CLOSED, "API key in the cookie 'id'"),
        ("security: [{odd: []}]", CLOSED, "a name that key-auth does not accept"),
        ("security: [{key: [], second: []}]", CLOSED, "together with second"),
        ("security: [{key: [admin]}]", CLOSED, "with roles"),
        ("security: [{nowhere: []}]", CLOSED, "nowhere (not defined in components.securitySchemes)"),
        ("security: [{bearer: []}], x-kong-plugin-jwt: {}", "jwt", "the plugin jwt stands in for bearer"),
        ("security: [{bearer: []}, {key: []}], x-kong-plugin-jwt: {}", "jwt", "or key (API key"),
        ("security: [{bearer: [], key: []}], x-kong-plugin-jwt: {}", "key-auth header X-Key, jwt", "stands in"),
        ("security: [{bearer: []}], x-kong-plugin-jwt: {enabled: false}", CLOSED, "jwt is disabled"),
        ("security: [{bearer: []}], x-kong-plugin-jwt: {config: {anonymous: a}}", CLOSED, "the anonymous consumer"),
        ("security: [{bearer: []}], x-kong-plugin-request-termination: {config: {trigger: a}}", CLOSED, "closed"),
        ("security: [{bearer: []}], x-kong-plugin-cors: {}", CLOSED, "\n  GET /a\n"),
        ("security: [], x-kong-plugin-jwt: {}", "jwt", "demands no credentials, but its plugin jwt does"),
        ("x-kong-plugin-key-auth: {enabled: false}", KEY, "key-auth is disabled"),
        ("x-kong-plugin-key-auth: {config: {anonymous: a}}", CLOSED, "the anonymous consumer"),
        ("x-kong-plugin-key-auth: {config: {key_in_query: true}}", "key-auth header query X-Key", ""),
        ("x-kong-plugin-acl.a: {config: {deny: [a]}}", "key-auth header X-Key, acl.a", ""),
        ("security: [{bearer: []}], x-kong-plugin-request-termination.a: {}", CLOSED, "closed"),
        ("Security: []", KEY, "OpenAPI has no field 'Security' here"),
    ] {
        let outcome = Outcome::of(&format!("security: [{{key: []}}]\npaths: {{/a: {{get: {{{operation}}}}}}}"));
        assert_eq!(plugins_of(&outcome.routes[0]), plugins, "{operation}");
        outcome.assert_reports(warning);
    }
}

#[test]
fn the_most_specific_plugin_that_runs_applies() {
    let outcome = Outcome::of(
        "x-acl: {config: {allow: [path]}}
x-kong-plugin-acl: {config: {allow: [document]}}
x-kong-route-defaults: {hosts: [a.test]}
x-item: {x-kong-plugin-acl: {$ref: '#/x-acl'}, get: , put: }
paths:
  /a:
    $ref: '#/x-item'
    put: {x-kong-plugin-acl: {config: {allow: [operation]}}}
    post: {x-kong-plugin-acl: {enabled: false, config: {allow: [nobody]}}}
",
    );
    let group = |entity: &Value| entity["plugins"][0]["config"]["allow"][0].clone();
    assert_eq!(group(&outcome.services[0]), "document");
    assert_eq!(Vec::from_iter(outcome.routes.iter().map(group)), ["operation", "path", "path"]);
    outcome.assert_reports("turns no other instance off\n  #/paths/~1a/post/x-kong-plugin-acl\n");
    outcome.assert_reports("x-kong-route-defaults is not translated");
}

#[test]
fn a_plugin_that_serves_requests_is_named_and_skips_closed_routes() {
    let outcome = Outcome::of(
        "x-kong-plugin-aws-lambda: {config: {function_name: f, aws_key: k, aws_secret: '{vault://env/secret}'}}
x-kong-plugin-file-log: {config: {path: /dev/stdout}}
paths: {/a: {get: , put: {security: [{oauth: []}]}}}",
    );
    assert_eq!(plugins_of(&outcome.services[0]), "file-log");
    assert_eq!(Vec::from_iter(outcome.routes.iter().map(plugins_of)), ["aws-lambda", "request-termination"]);
    outcome.assert_reports("the plugin file-log uses files of the node");
    outcome.assert_reports("the plugin aws-lambda refers to secrets of the node");
}

#[test]
fn errors_name_the_place_and_the_way_out() {
    let paths = |paths: &str| format!("{SERVER}\npaths: {paths}");
    let get = |operation: &str| paths(&format!("{{/a: {{get: {{{operation}}}}}}}"));
    let servers = |servers: &str| format!("servers: {servers}\npaths: {{/a: {{get: }}}}");
    let bomb: String =
        (1..12).map(|at| format!("x-{at}: &a{at} [{}]\n", format!("*a{}, ", at - 1).repeat(9))).collect();
    let repeated: String = (0..300).map(|at| format!("/{at}: {{$ref: '#/x-item'}}, ")).collect();
    let large_item = format!("x-item: {{? x-{} : 1}}", "a".repeat(1 << 20));
    for (rest, expected) in [
        (paths("{}"), "at #/paths: the document has no operations"),
        (paths("[]"), "at #/paths: expected an object"),
        (paths("{pets: {get: }}"), "at #/paths/pets: a path must begin with a slash"),
        (paths("{'/{a': {get: }}"), "at #/paths/~1{a/get: the braces of the path are not in pairs"),
        (paths("{'/{a}/../b': {get: }}"), "no request can have this path"),
        (paths("{/a%FF: {get: }}"), "no request can have this path"),
        (paths("{/a: {$ref: a.yaml}}"), "at #/paths/~1a/$ref: 'a.yaml' is outside of this document"),
        (paths("{/a: {$ref: '#/b'}}"), "at #/paths/~1a/$ref: the document has nothing at '#/b'"),
        (paths("{/a: {$ref: '#/paths/~1b'}, /b: {$ref: '#/paths/~1a'}}"), "at #/paths/~1b/$ref: the references form"),
        (format!("{large_item}\n{}", paths(&format!("{{{repeated}}}"))), "too large once its references"),
        (get("$ref: get.yaml"), "at #/paths/~1a/get/$ref: 'get.yaml' is outside"),
        (get("security: [{remote: []}]"), "at #/components/securitySchemes/remote/$ref:"),
        (get("security: {key: []}"), "at #/paths/~1a/get/security: expected a list"),
        (get("security: ~"), "at #/paths/~1a/get/security: it has no value"),
        (format!("security:\n{}", get("")), "at #/security: it has no value"),
        (paths("{/a: {security: [{key: []}], get: }}"), "at #/paths/~1a/security: a path cannot have 'security'"),
        (get("security: [~]"), "at #/paths/~1a/get/security/0: expected an object"),
        (get("security: [{key: []}], security: []"), "the key 'security' occurs twice"),
        (get("x-kong-plugin-nope: {}"), "at #/paths/~1a/get/x-kong-plugin-nope: correct or remove this plugin"),
        (get("x-kong-plugin-cors: {config: {origin: a}}"), "in 'origin': unknown field"),
        (get("x-kong-plugin-cors: {name: jwt}"), "the extension is for the plugin cors"),
        (get("x-kong-plugin-cors: {consumer: ann}"), "cannot have the field consumer"),
        (servers("[]"), "at #/servers: the document names no server: give the address of your service with --url"),
        (servers("[{url: /v1}]"), "at #/servers/0: '/v1' is relative"),
        (servers("[{url: a.test}]"), "'a.test' is no address"),
        (servers("[{url: 'http://a:99999'}]"), "is no address"),
        (servers("[{url: 'https://{host}'}]"), "a variable without a default"),
        (servers("[{url: 'https://ann:secret@a'}]"), "at #/servers/0: the URL has a user or a password"),
        (servers("[{url: 'http://a/{v}', variables: {v: {default: 1.10}}}]"), "write the value in quotes"),
        (format!("x-0: &a0 [a]\n{bomb}"), "24:25: YAML document too large"),
        (format!("x-deep: {}", "[".repeat(100)), "19:"),
    ] {
        let error = Outcome::with_url(&rest, None).err().unwrap_or_else(|| panic!("no error: {expected}"));
        assert!(error.contains(expected), "{expected}: {error}");
    }
}

#[test]
fn files_are_read_as_people_save_them() {
    let yaml_of = |file: &[u8]| {
        translate(file, &ImportOptions::default(), &bundled::declarations()).map(|translated| translated.yaml)
    };
    let text = format!("openapi: 3.0\n{SERVER}\npaths:\n  /zoë:\n    get:\n      responses:\n        200: {{}}\n");
    let json = r#"{"openapi": "3.0.3", "servers": [{"url": "http://app.test"}], "paths": {"\/zo\u00eb": {"get": {}}}}"#;
    let utf16 = Vec::from_iter(format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes));
    let expected = yaml_of(text.as_bytes()).unwrap();
    for file in [format!("\u{feff}{}", text.replace('\n', "\r\n")).as_bytes(), json.as_bytes(), &utf16] {
        assert_eq!(yaml_of(file).as_ref(), Ok(&expected));
    }

    for (file, expected) in [
        (&b""[..], "the text is empty"),
        (b"{\n\"paths\": {", "the JSON is cut off in line 2"),
        (b"<html></html>", "cannot be read as YAML or JSON"),
        (b"swagger: '2.0'", "at #/swagger: this is Swagger 2: convert it"),
        (b"openapi: 3.3.0", "version 3.3.0 is not supported"),
        (b"_format_version: '3.0'", "no field 'openapi'"),
        (b"{\"paths\": {\"/a\": {},\n\"/a\": {}}}", "at line 2"),
        (&vec![0; DOCUMENT_BYTES_MAX + 1], "larger than 64 MiB"),
    ] {
        let error = yaml_of(file).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
