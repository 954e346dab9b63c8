//! The plugin `redirect`: redirects requests to another URL.

use bytes::Bytes;
use http::StatusCode;
use http::header::{HeaderValue, LOCATION};
use serde::Deserialize;
use tidegate_core::plugin::{BuildContext, BuildResult, Exchange, Plugin, PluginDefinition, PluginResponse, Step};
use tidegate_entity::declare::format;
use tidegate_entity::declare::{Check, Field, Literal, RecordSchema};
use tidegate_entity::kind::plugin_declaration::PluginDeclaration;
use tidegate_entity::kind::plugin_facts::forwarding::{ForwardedPath, Forwarding};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::syntax::path;
use tidegate_plugin_kit::decode::header_config::{final_status, header_value};
use tidegate_plugin_kit::fields::flag;

/// The definition of `redirect`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &DECLARATION, credentials: None, build: Some(build) };

/// The facts about `redirect`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Messages,
    keywords: "redirection moved forward https 301 302 307 308",
    main_fields: &[],
    reach: Reach::OwnRequests,
    secrets: SecretUse::PassesOn,
    skips_streams: false,
    forwarding: Some(Forwarding { path: |_| ForwardedPath::Answered, ..Forwarding::UNCHANGED }),
    protection: None,
    counting: None,
};

static DECLARATION: PluginDeclaration = PluginDeclaration {
    name: "redirect",
    priority: 779,
    config: RecordSchema::of(&[
        Field::integer("status_code").required().default(Literal::Int(301)).checks(&[Check::Between(100, 599)]),
        Field::string("location").required().checks(&[Check::Format(&format::URL)]),
        flag("keep_incoming_path", false),
    ]),
    ..PluginDeclaration::EMPTY
};

#[derive(Deserialize)]
struct Config {
    status_code: u16,
    location: String,
    keep_incoming_path: Option<bool>,
}

/// An instance of the plugin.
struct Redirect {
    status: StatusCode,
    location: RedirectLocation,
}

/// Where requests are redirected to.
enum RedirectLocation {
    Fixed(HeaderValue),
    /// Scheme and authority of a URL; path and query are those of the request.
    SamePath(Box<str>),
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let config = Config::deserialize(build.config).map_err(|error| error.to_string())?;
    let location = match config.keep_incoming_path {
        Some(true) => RedirectLocation::SamePath(without_path(&config.location).into()),
        _ => RedirectLocation::Fixed(header_value(&config.location)?),
    };
    Ok(Box::new(Redirect { status: final_status(config.status_code)?, location }))
}

/// Returns scheme and authority of a URL.
fn without_path(url: &str) -> &str {
    let authority = url.find("://").map_or(0, |at| at + "://".len());
    let end = url[authority..].find(['/', '?', '#']).map_or(url.len(), |at| authority + at);
    &url[..end]
}

impl Plugin for Redirect {
    fn access(&self, exchange: &mut Exchange<'_>) -> Step {
        let location = match &self.location {
            RedirectLocation::Fixed(location) => Ok(location.clone()),
            RedirectLocation::SamePath(origin) => HeaderValue::from_bytes(&with_path(origin, exchange)),
        };
        match location {
            Ok(location) => Step::Respond(PluginResponse::Exit {
                status: self.status,
                headers: vec![(LOCATION, location)],
                body: Bytes::from_static(b"redirecting"),
            }),
            Err(_) => Step::Fail("the request's path cannot be part of a header".into()),
        }
    }
}

/// Returns `origin` with the normalised path and the query of the request.
fn with_path(origin: &str, exchange: &Exchange<'_>) -> Vec<u8> {
    let normalised = path::normalise(exchange.request.target.path());
    let path = path::escape(&normalised);
    let query = exchange.query();
    // The target of `OPTIONS *` has no slash. Without a slash, the path would become part of the host.
    let slash: &[u8] = if path.starts_with('/') { b"" } else { b"/" };
    let question_mark: &[u8] = if query.is_empty() { b"" } else { b"?" };
    [origin.as_bytes(), slash, path.as_bytes(), question_mark, query].concat()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{ExchangeFixture, build_validated};

    fn check(config: Value, target: &str, expected: (u16, &str)) {
        let plugin = build_validated("redirect", config).unwrap();
        let mut fixture = ExchangeFixture::get(target);
        let Step::Respond(PluginResponse::Exit { status, headers, .. }) = plugin.access(&mut fixture.exchange()) else {
            panic!("no response")
        };
        let [(LOCATION, location)] = &headers[..] else { panic!("{headers:?}") };
        assert_eq!((status.as_u16(), location.to_str().unwrap()), expected, "{target}");
    }

    #[test]
    fn requests_are_redirected_to_the_location() {
        let location = "https://new.test/home?x=1#top";
        check(json!({"location": location}), "/old?y=2", (301, location));
        check(json!({"location": location, "status_code": 308}), "/", (308, location));
    }

    #[test]
    fn path_and_query_of_the_request_can_be_kept() {
        let check = |location: &str, target: &str, expected: &str| {
            check(json!({"location": location, "keep_incoming_path": true}), target, (301, expected));
        };
        check("https://new.test/ignored?no=1#no", "/a/b?y=2&z", "https://new.test/a/b?y=2&z");
        check("http://new.test:81", "/", "http://new.test:81/");
        check("http://new.test?x", "//other.test/a", "http://new.test/other.test/a");
        check("http://new.test", "/a/../%62//./c?d=%62/..", "http://new.test/b/c?d=%62/..");
        check("http://new.test", "/a%20b/%c3%a9%2f%3F%0D%0A", "http://new.test/a%20b/%C3%A9%2F%3F%0D%0A");
        check("https://new.test", "*", "https://new.test/*");
    }

    #[test]
    fn an_interim_status_is_rejected() {
        assert!(build_validated("redirect", json!({"location": "http://a.test", "status_code": 100})).is_err());
    }
}
