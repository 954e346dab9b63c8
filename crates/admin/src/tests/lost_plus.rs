//! Values that `curl -d` has sent, which turns each `+` into a space.

use bytes::Bytes;
use serde_json::json;
use tidegate_admin_http::reply;
use tidegate_core::router::flavor::RouterFlavor;
use tidegate_plugins::bundled;

use crate::tests::{AdminTestNode, request};

/// Returns the warnings about a form.
async fn warnings(path: &str, form: &str) -> String {
    let plugins = bundled::declarations().with_kind(RouterFlavor::Expressions.route_kind());
    let node = AdminTestNode::with_plugins(false, plugins, |_| {});
    node.create("/services", json!({"name": "app", "host": "app.test"})).await;
    let request = request(&format!("POST /services/app/{path}"));
    let request = request.header("content-type", "application/x-www-form-urlencoded");
    let response = node.send(request.body(Bytes::from(form.to_owned())).unwrap()).await;
    assert_eq!(response.status, 201, "{form}: {response:?}");
    reply::notices(&response.headers).collect()
}

#[tokio::test]
async fn a_lost_plus_gets_a_warning_and_an_encoded_one_does_not() {
    for (path, form) in [
        ("routes", "paths[]=~/orgs/[^/]+/billing"),
        ("routes", "paths[]=/c++"),
        ("routes", r"headers.x-version=~*^v\d+$"),
        ("routes", "headers.accept=application/ld+json"),
        ("routes", r#"expression=http.path ~ "^/orgs/[^/]+/billing""#),
        ("routes", r#"expression=!(http.path.segments.1 == "c++")"#),
        ("routes", r#"expression=http.headers.x_version ~ "^v[0-9]+$""#),
        ("plugins", "name=cors&config.origins[]=https://[a-z]+[.]a[.]test"),
        ("plugins", "name=bot-detection&config.deny[]=^Bad Bot/[0-9]+$"),
        ("plugins", r"name=ai-prompt-guard&config.deny_patterns[]=ignore\s+all rules"),
    ] {
        assert!(warnings(path, form).await.contains("curl -d turns + into a space"), "{form}");
        assert_eq!(warnings(path, &form.replace('+', "%2B")).await, "", "{form}");
    }
}

#[tokio::test]
async fn a_suggested_fix_survives_a_form() {
    for (path, field, mistake) in
        [("routes", "paths[]", "/orgs/:id/billing"), ("plugins", "name=cors&config.origins[]", "https://*.a.test:*")]
    {
        let warning = warnings(path, &format!("{field}={mistake}")).await;
        let fix = warning.rsplit('\'').nth(1).unwrap();
        assert_eq!(warnings(path, &format!("{field}={fix}")).await, "", "{warning}");
    }
}

#[tokio::test]
async fn a_condition_that_a_form_would_change_is_refused_until_it_is_encoded() {
    let node = AdminTestNode::with_plugins(false, bundled::declarations(), |_| {});
    for condition in [
        "http.path != '/a' && http.path != '/b'",
        "true&&false",
        "true & false",
        "http.queries.a != 'b&c'",
        "http.path.matches('^/v[0-9]+')",
        "http.path.matches('a+')",
    ] {
        let request = request("POST /plugins").header("content-type", "application/x-www-form-urlencoded");
        let response = node.send(request.body(format!("condition={condition}&name=cors").into()).unwrap()).await;
        assert_eq!(response.status, 400, "{condition}");
        assert!(format!("{response:?}").contains("--data-urlencode"), "{response:?}");
    }

    let encoded = String::from_iter(form_urlencoded::byte_serialize(b"http.path.matches('a+') && true"));
    for condition in [&*encoded, "http.path != \"/it's\"", "http.path+!%3D+'%2Fa'", "true %26%26 true"] {
        warnings("plugins", &format!("condition={condition}&name=cors")).await;
    }
}
