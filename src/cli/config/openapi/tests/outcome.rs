//! Translates a document, and routes requests by the result.

use std::sync::Arc;

use http::HeaderMap;
use serde_json::Value;
use tidegate_core::router::compiled::compile;
use tidegate_core::router::{RouteQuery, RouteRule, Router};
use tidegate_entity::declarative::{self, Outline};
use tidegate_entity::syntax::path_readings::request_path;
use tidegate_openapi::import::{ImportOptions, translate};
use tidegate_plugins::bundled;
use uuid::Uuid;

const HEAD: &str = "openapi: 3.1.0
info: {title: Pet Shop}
components:
  securitySchemes:
    key: {type: apiKey, in: header, name: X-Key}
    alias: {$ref: '#/components/securitySchemes/key'}
    second: {type: apiKey, in: header, name: X-Second}
    query: {type: apiKey, in: query, name: token}
    twin: {type: apiKey, in: query, name: X-Key}
    cookie: {type: apiKey, in: cookie, name: id}
    odd: {type: apiKey, in: query, name: '{vault://env/key}'}
    bearer: {type: http, scheme: bearer}
    oauth: {type: oauth2}
    mtls: {type: mutualTLS}
    remote: {$ref: 'schemes.yaml#/key'}
  schemas:
    Pet: {$ref: 'https://example.test/pet.json'}
    Loop: {$ref: '#/components/schemas/Loop'}
";
pub(super) const SERVER: &str = "servers: [{url: 'http://app.test'}]";

/// A translation, with the router for its routes.
pub(super) struct Outcome {
    pub(super) services: Vec<Value>,
    pub(super) routes: Vec<Value>,
    router: Router,
    report: String,
}

impl Outcome {
    pub(super) fn of(rest: &str) -> Self {
        Self::with_url(&format!("{SERVER}\n{rest}"), None).unwrap()
    }

    pub(super) fn with_url(rest: &str, url: Option<&str>) -> Result<Self, String> {
        let mut options = ImportOptions::default();
        url.iter().try_for_each(|url| options.set_url(url))?;
        Self::with(rest, &options)
    }

    pub(super) fn with_security(rest: &str, choices: &str) -> Result<Self, String> {
        let mut options = ImportOptions::default();
        choices.split(' ').try_for_each(|choice| options.add_security(choice))?;
        Self::with(&format!("{SERVER}\n{rest}"), &options)
    }

    pub(super) fn with(rest: &str, options: &ImportOptions) -> Result<Self, String> {
        let plugins = bundled::declarations();
        let translated = translate(format!("{HEAD}{rest}").as_bytes(), options, &plugins)?;
        let file = translated.yaml.as_bytes();
        Outline::of_file(file).unwrap().check(&plugins, 1).unwrap();

        let services = declarative::parse(file).unwrap()["services"].as_array().unwrap().clone();
        let routes = Vec::from_iter(services.iter().flat_map(|it| it["routes"].as_array().unwrap().clone()));
        let rules = routes.iter().enumerate().map(|(at, route)| {
            let rule = RouteRule {
                id: Uuid::from_u128(at as u128),
                methods: vec![route["methods"][0].as_str().unwrap().to_owned()],
                paths: vec![route["paths"][0].as_str().unwrap().to_owned()],
                regex_priority: route["regex_priority"].as_i64().unwrap_or(0),
                ..RouteRule::default()
            };
            (at, Some(Arc::new(compile(&rule).unwrap())))
        });
        let router = Router::default().with_changes(&Vec::from_iter(rules));
        Ok(Self { services, routes, router, report: translated.report })
    }

    /// Returns the route that matches `GET path`, by its name after the prefix that all routes of the API share.
    pub(super) fn find(&self, path: &str) -> Option<&str> {
        let path = request_path(path.as_bytes());
        let headers = HeaderMap::new();
        let query =
            RouteQuery { method: "GET", host: "a", path: &path, headers: &headers, sni: None, port: 80, origin: None };
        self.routes[self.router.find(&query)?.rule]["name"].as_str()?.strip_prefix("pet-shop_")
    }

    pub(super) fn assert_reports(&self, text: &str) {
        assert!(self.report.contains(text), "{text:?} is missing in:\n{}", self.report);
        assert!(!text.is_empty() || !self.report.contains("warning"), "{}", self.report);
    }
}

/// Lists the plugins of a route or a service in one line. For `key-auth`, adds where it looks for the key.
pub(super) fn plugins_of(entity: &Value) -> String {
    let describe = |plugin: &Value| {
        let config = &plugin["config"];
        let locations = ["header", "query"].into_iter().filter(|it| config[format!("key_in_{it}")] == true);
        let names = config["key_names"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let state = (plugin["enabled"] == false).then_some("off");
        Vec::from_iter(plugin["name"].as_str().into_iter().chain(locations).chain(names).chain(state)).join(" ")
    };
    Vec::from_iter(entity["plugins"].as_array().into_iter().flatten().map(describe)).join(", ")
}
