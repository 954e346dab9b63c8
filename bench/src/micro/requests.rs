//! Generated routes, matched by host, by path prefix and by header in turn, with a matching request for each.

use std::sync::Arc;

use http::HeaderMap;
use http::header::{ACCEPT, HeaderValue, USER_AGENT};
use tidegate_core::router::compiled::{CompiledRule, compile};
use tidegate_core::router::expression::compile::{self as expression, ExpressionRule};
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_core::router::{RouteQuery, RouteRule, Router};
use uuid::Uuid;

use tidegate_bench::BenchResult;

/// Returns a router with this number of routes.
pub fn router(routes: usize) -> BenchResult<Router> {
    let compiled = (0..routes).map(|number| compile(&rule(number)).map(Arc::new));
    let compiled: Vec<Arc<CompiledRule>> =
        compiled.collect::<Result<_, _>>().map_err(|uncompiled| uncompiled.reason)?;
    Ok(Router::build(&compiled))
}

/// Returns a router with this number of expressions, which match the same requests as the routes of `router`.
pub fn expression_router(routes: usize) -> BenchResult<Router> {
    let compiled = (0..routes).map(|number| {
        let rule = ExpressionRule {
            id: Uuid::from_u128(number as u128 + 1),
            expression: match number % 3 {
                0 => format!(r#"http.host == "{}""#, host(number)),
                1 => format!(r#"http.path ^= "{}""#, prefix(number)),
                _ => format!(r#"http.path ^= "/shared" && http.headers.x_tenant == "{number}""#),
            },
            priority: 0,
            protocols: vec!["http".to_owned(), "https".to_owned()],
        };
        expression::compile(&rule).map(|rule| (number, Some(Arc::new(rule))))
    });
    let compiled = compiled.collect::<Result<Vec<_>, _>>().map_err(|uncompiled| uncompiled.reason)?;
    Ok(Router::new(RouterFlavor::Expressions).with_changes(&compiled))
}

fn rule(number: usize) -> RouteRule {
    let mut rule = RouteRule { id: Uuid::from_u128(number as u128 + 1), ..RouteRule::default() };
    match number % 3 {
        0 => rule.hosts = vec![host(number)],
        1 => rule.paths = vec![prefix(number)],
        _ => {
            rule.paths = vec!["/shared".to_owned()];
            rule.headers = vec![("x-tenant".to_owned(), vec![number.to_string()])];
        }
    }
    rule
}

fn host(number: usize) -> String {
    format!("shop{number}.example.com")
}

fn prefix(number: usize) -> String {
    format!("/tenant-{number}/api")
}

/// A request, with the properties that the router reads.
pub struct RoutedRequest {
    pub number: usize,
    host: String,
    path: String,
    headers: HeaderMap,
}

impl RoutedRequest {
    /// Returns the request that matches the route with this number.
    pub fn of(number: usize) -> RoutedRequest {
        let mut headers = HeaderMap::new();
        headers.insert(ACCEPT, HeaderValue::from_static("*/*"));
        headers.insert(USER_AGENT, HeaderValue::from_static("bench"));
        headers.insert("x-tenant", number.into());
        let host = if number.is_multiple_of(3) { host(number) } else { "any.example.com".to_owned() };
        let path = match number % 3 {
            0 => format!("/items/{number}"),
            1 => format!("{}/items/{number}", prefix(number)),
            _ => format!("/shared/items/{number}"),
        };
        RoutedRequest { number, host, path, headers }
    }

    pub fn query(&self) -> RouteQuery<'_> {
        let RoutedRequest { host, path, headers, .. } = self;
        RouteQuery { method: "GET", host, path: path.as_bytes(), headers, sni: None, port: 80, origin: None }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn each_request_matches_its_route() {
        for router in [router(1_000).unwrap(), expression_router(1_000).unwrap()] {
            for number in 0..1_000 {
                assert_eq!(router.find(&RoutedRequest::of(number).query()).unwrap().rule, number);
            }
        }
    }
}
