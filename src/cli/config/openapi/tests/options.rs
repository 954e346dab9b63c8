use serde_json::{Value, json};
use tidegate_openapi::import::{ImportOptions, translate};
use tidegate_plugins::bundled;

use crate::cli::config::openapi::tests::outcome::{Outcome, SERVER, plugins_of};

const CLOSED: &str = "request-termination";

#[test]
fn an_option_decides_a_scheme_and_opens_nothing_that_nobody_checks() {
    for (security, choices, plugins, warning) in [
        ("[{bearer: []}]", "bearer=jwt", "jwt", ""),
        ("[{bearer: []}]", "bearer=key-auth", "key-auth header Authorization", ""),
        ("[{bearer: []}]", r#"bearer=key-auth:{"key_names":["a"]}"#, "key-auth header a", ""),
        ("[{bearer: []}]", "bearer=app", "", "1 checked by the app"),
        ("[{nowhere: []}]", "nowhere=basic-auth", "basic-auth", ""),
        ("[{key: []}]", "key=app", "", ""),
        ("[{key: []}]", "bearer=jwt", "key-auth header X-Key", "no operation demands bearer"),
        ("[{oauth: []}]", "bearer=jwt", CLOSED, "--security oauth=jwt"),
        ("[{oauth: [admin]}]", "oauth=jwt", "jwt", "does not compare the scopes"),
        ("[{bearer: []}, {oauth: []}]", "bearer=jwt oauth=jwt", "jwt", ""),
        ("[{bearer: []}, {oauth: []}]", "bearer=app oauth=jwt", "jwt", "does not accept bearer"),
        ("[{bearer: []}, {oauth: []}]", "bearer=app", CLOSED, "cannot translate oauth"),
        ("[{bearer: []}, {key: []}]", "bearer=app", "key-auth header X-Key", "does not accept bearer"),
        ("[{bearer: [], key: []}]", "bearer=jwt", "jwt, key-auth header X-Key", ""),
        ("[{bearer: [], key: []}]", "bearer=app", "key-auth header X-Key", ""),
        ("[{bearer: [], key: []}]", "bearer=key-auth", CLOSED, "one instance of a plugin"),
        ("[{bearer: [], oauth: []}]", "bearer=jwt", CLOSED, "--security oauth=jwt"),
        ("[{bearer: []}], x-kong-plugin-jwt: {config: {anonymous: a}}", "bearer=jwt", "jwt", ""),
    ] {
        let rest = format!("paths: {{/a: {{get: {{security: {security}}}}}}}");
        let outcome = Outcome::with_security(&rest, choices).unwrap();
        assert_eq!(plugins_of(&outcome.routes[0]), plugins, "{security} {choices}");
        assert!(!outcome.routes[0].to_string().contains("anonymous"));
        outcome.assert_reports(warning);
    }
}

#[test]
fn only_operations_that_demand_a_scheme_get_its_plugin() {
    let paths = "paths: {/login: {post: }, /me: {get: {security: [{bearer: []}]}}}";
    let [login, me] = &Outcome::with_security(paths, "bearer=jwt").unwrap().routes[..] else { panic!() };
    assert_eq!((plugins_of(login).as_str(), &login["tags"]), ("", &json!(["intent:public"])));
    assert_eq!((&me["plugins"][0]["config"]["claims_to_verify"], &me["tags"]), (&json!(["exp"]), &Value::Null));

    let locked = Outcome::of(&format!("x-kong-plugin-jwt: {{}}\n{paths}"));
    locked.assert_reports("replace it by --security SCHEME=jwt\n  POST /login\n");
    assert_eq!(locked.routes[0]["tags"], Value::Null);
    assert_eq!(Outcome::of("paths: {/login: {post: }}").routes[0]["tags"], Value::Null);
}

#[test]
fn a_wrong_option_names_the_way_out() {
    for (choices, expected) in [
        ("bearer", "write SCHEME=PLUGIN or SCHEME=app"),
        ("beaver=jwt", "the scheme 'beaver', which it lacks: it has key, alias"),
        ("bearer=jwt bearer=app", "twice"),
        ("bearer=jtw", "correct --security bearer=jtw"),
        ("bearer=cors", "this plugin checks no credentials"),
        ("bearer=jwt:anonymous", "is no JSON object"),
        (r#"bearer=jwt:{"anonymous":"a"}"#, "tighten its config"),
    ] {
        let error = Outcome::with_security("paths: {/a: {get: {security: [{bearer: []}]}}}", choices).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_default_title_needs_a_name() {
    let file = format!("openapi: 3.1.0\ninfo: {{title: FastAPI}}\n{SERVER}\npaths: {{/a: {{get: }}}}");
    let mut options = ImportOptions::default();
    let unnamed = translate(file.as_bytes(), &options, &bundled::declarations()).unwrap();
    assert!(unnamed.report.contains("give --name"), "{}", unnamed.report);

    assert!(options.set_name("my shop").is_err());
    options.set_name("shop").unwrap();
    let named = translate(file.as_bytes(), &options, &bundled::declarations()).unwrap();
    assert!(named.yaml.contains("shop_get-a") && !named.report.contains("warning"), "{}", named.yaml);
}

#[test]
fn openapi_3_2_has_further_methods() {
    let item = "{query: {security: [{a: []}]}, additionalOperations: {LINK: {security: [{a: []}]}}}";
    let file = format!("openapi: 3.2.0\ninfo: {{title: A}}\n{SERVER}\npaths: {{/a: {item}}}");
    let translated = translate(file.as_bytes(), &ImportOptions::default(), &bundled::declarations()).unwrap();
    assert!(translated.report.contains("\n  LINK /a\n  QUERY /a\n") && translated.report.contains("2 closed"));
}

#[test]
fn cors_gets_the_preflights_of_its_operations() {
    let outcome = Outcome::of(
        "paths:
  /a: {x-kong-plugin-cors: {}, get: , put: , post: {security: [{oauth: []}]}}
  /b: {get: }
  /c: {x-kong-plugin-cors: {}, get: , options: }",
    );
    let preflights = Vec::from_iter(outcome.routes.iter().filter(|route| route.get("headers").is_some()));
    let [route] = preflights[..] else { panic!("{preflights:?}") };
    assert_eq!((&route["paths"], &route["methods"]), (&json!(["~/a$"]), &json!(["OPTIONS"])));
    assert_eq!(route["headers"]["access-control-request-method"], json!(["GET", "PUT"]));
    assert_eq!(plugins_of(route), "cors, request-termination");
}

#[test]
fn the_validation_gets_the_document_without_its_plugins() {
    let mut options = ImportOptions::default();
    options.set_url("http://app.test/v2").unwrap();
    options.set_validate(r#"{"verbose_response": true}"#).unwrap();
    let rest = "x-kong-plugin-acl: {config: {allow: [hunter2]}}\npaths: {/a: {get: {summary: '${{ env \"A\" }}'}}}";
    let config = &Outcome::with(rest, &options).unwrap().services[0]["plugins"][1]["config"];
    assert_eq!((&config["verbose_response"], &config["custom_base_path"]), (&json!(true), &json!("/v2")));

    let document: Value = serde_json::from_str(config["api_spec"].as_str().unwrap()).unwrap();
    assert_eq!(document["paths"]["/a"]["get"]["summary"], "${{ env \"A\" }}");
    assert!(!config.to_string().contains("hunter2"));
}
