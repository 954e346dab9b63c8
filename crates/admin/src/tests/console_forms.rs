//! What the forms of the console write, and what they say before they do.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::tests::{AdminTestNode, request};

/// Returns the status of a page and its markup. With a `form`, posts that.
async fn page(node: &AdminTestNode, path: &str, form: Option<&str>) -> (u16, String) {
    let send = async |line: String, body: String| {
        let answer = node.send(request(&line).header("host", "localhost").body(Bytes::from(body)).unwrap()).await;
        (answer.status, String::from_utf8(answer.body.to_vec()).unwrap())
    };
    let shown = send(format!("GET /console/config/{path}"), String::new()).await;
    let Some(form) = form else { return shown };
    let hidden =
        ["csrf", "_opened", "_tag"].map(|name| (name, attribute(&shown.1, &format!(r#"name="{name}" value"#))));
    let hidden = form_urlencoded::Serializer::new(String::new()).extend_pairs(hidden).finish();
    send(format!("POST /console/config/{path}"), format!("{form}&{hidden}")).await
}

/// Returns the value of the attribute with which `before` ends.
fn attribute(markup: &str, before: &str) -> String {
    let rest = markup.split_once(&format!("{before}=\"")).unwrap_or_default().1;
    rest.split('"').next().unwrap().replace("&quot;", "\"").replace("&amp;", "&")
}

fn without_tags(markup: &str) -> String {
    markup.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect()
}

#[tokio::test]
async fn a_service_is_published_whole_or_not_at_all() {
    let node = AdminTestNode::new();
    node.call("POST /routes", json!({ "name": "taken", "paths": ["/taken"] })).await.check(201, json!({}));
    let usual = "name=orders&url=orders.test:81&consumer=ann&limit=5&period=hour&tags=shop&_step=publish";
    for (mistake, status, field) in [
        ("name=taken&path=/free", 409, "name"),
        ("name=a+b", 400, "name"),
        ("url=a.test:99999", 400, "url"),
        ("path=/taken", 409, "path"),
        ("host=a+b", 400, "host"),
        ("tags=a,b", 400, "tags"),
    ] {
        let (answered, markup) = page(&node, "publish", Some(&format!("{mistake}&{usual}"))).await;
        assert_eq!(answered, status, "{mistake}");
        assert!(markup.contains(&format!(r#"id="field-{field}-error""#)), "{mistake}: {}", without_tags(&markup));
        assert_eq!(attribute(&markup, r#"name="consumer" value"#), "ann");
        assert_eq!(node.call("GET /services", Value::Null).await.json()["data"], json!([]), "{mistake}");
    }

    for name in ["orders", "invoices"] {
        let (status, markup) = page(&node, "publish", Some(&format!("name={name}&{usual}"))).await;
        let key = attribute(&markup, "data-copy");
        assert!(status == 200 && markup.contains(&format!("/{name}' -H 'apikey: {key}'")), "{}", without_tags(&markup));
        let stored = node.call(&format!("GET /consumers/ann/key-auth/{key}"), Value::Null).await;
        stored.check(200, json!({ "hash_key": true, "tags": ["shop"] }));
    }
    node.call("GET /routes/orders/service", Value::Null).await.check(200, json!({ "host": "orders.test", "port": 81 }));
    let plugins = node.call("GET /services/orders/plugins", Value::Null).await.json()["data"].take();
    let config = |name: &str| &plugins.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["config"];
    assert_eq!((&config("rate-limiting")["hour"], &config("rate-limiting")["policy"]), (&json!(5), &json!("cluster")));
    assert!(config("key-auth")["anonymous"].is_null());
}

#[tokio::test]
async fn routes_that_open_or_close_are_named_before_the_write() {
    let node = AdminTestNode::new();
    let create = async |path: &str, body: Value| {
        let answer = node.call(&format!("POST {path}"), body).await;
        answer.check(201, json!({}));
        answer.json()["id"].as_str().unwrap().to_owned()
    };
    create("/services", json!({ "name": "orders", "host": "a.test" })).await;
    for (path, name) in [("/services/orders/routes", "list"), ("/services/orders/routes", "pay"), ("/routes", "home")] {
        create(path, json!({ "name": name, "paths": [format!("/{name}")], "strip_path": false })).await;
    }
    create("/routes/pay/plugins", json!({ "name": "jwt" })).await;
    let id = create("/services/orders/plugins", json!({ "name": "key-auth" })).await;
    let (delete, edit) = (format!("plugins/{id}/delete"), format!("plugins/{id}/edit"));
    let opened = attribute(&page(&node, &edit, None).await.1, r#"name="_opened" value"#);
    let edited = |old: &str, new: &str| Some(format!("{}&_step=review", opened.replace(old, new)));
    let opens = "the protection of key-auth (example: GET example.com/";
    for (path, form, expected) in [
        (&delete, None, &["stops applying to the service orders.", opens][..]),
        (&edit, edited("&enabled=on", ""), &["stops applying to the service orders.", opens]),
        (&edit, edited("&enabled=on", "&enabled=on&config.anonymous=guest"), &[opens]),
        (
            &edit,
            edited("service=orders", "service="),
            &[
                "to all requests, instead of the service orders.",
                "1 route will refuse requests without a credential: home.",
            ],
        ),
        (&edit, edited("&enabled=on", "&enabled=on&tags=a"), &[]),
    ] {
        let (status, markup) = page(&node, path, form.as_deref()).await;
        let text = without_tags(&markup);
        assert_eq!((status, markup.matches("notice warn").count()), (200, expected.len()), "{text}");
        assert!(expected.iter().all(|sentence| text.contains(sentence)), "{text}");
    }
}

#[tokio::test]
async fn a_route_that_removes_a_prefix_gets_the_way_out() {
    let node = AdminTestNode::new();
    for (prefix, status) in [("/admin-api", 404), ("/console", 200), ("/", 200)] {
        let get = request("GET /console").header("host", "localhost").header("x-forwarded-prefix", prefix);
        let answer = node.send(get.body(Bytes::new()).unwrap()).await;
        assert_eq!(answer.status, status, "{prefix}");
        assert_eq!(str::from_utf8(&answer.body).unwrap().contains("admin_gui_listen"), status == 404);
    }
}

#[tokio::test]
async fn a_publication_is_reviewed_and_an_empty_gateway_leads_to_it() {
    let node = AdminTestNode::new();
    let first = node.send(request("GET /console").header("host", "localhost").body(Bytes::new()).unwrap()).await;
    assert!(String::from_utf8_lossy(&first.body).contains(r#"href="/console/config/publish""#));

    let form = "name=orders&url=orders.test&path=/v1/*&consumer=ann&limit=5&period=hour&_step=review";
    let review = without_tags(&page(&node, "publish", Some(form)).await.1);
    assert!(
        review.contains("Publish anyway") && review.contains("5 per hour") && !review.contains("operation "),
        "{review}"
    );
    assert_eq!(node.call("GET /services", Value::Null).await.json()["data"], json!([]));
}

#[tokio::test]
async fn a_consumer_shows_its_state_and_its_keys_by_name() {
    let node = AdminTestNode::new();
    node.call("POST /consumers", json!({ "username": "ann" })).await.check(201, json!({}));
    let key =
        node.call("POST /consumers/ann/key-auth", json!({ "name": "<dashboard>", "hash_key": true })).await.json();
    assert!(without_tags(&page(&node, "consumers/ann", None).await.1).contains("StateActive"));
    node.call("POST /consumers/ann/blocks", json!({})).await.check(201, json!({}));

    let (_, markup) = page(&node, "consumers/ann", None).await;
    let text = without_tags(&markup);
    assert!(
        text.contains("StateBlocked") && text.contains("&lt;dashboard&gt;") && !markup.contains(">Block</a>"),
        "{text}"
    );
    assert!(without_tags(&page(&node, "consumers", None).await.1).contains("Blocked"));

    let path = format!("keyauth_credentials/{}/rotate", key["id"].as_str().unwrap());
    let new = attribute(&page(&node, &path, Some("")).await.1, "data-copy");
    node.call("POST /api-keys/lookup", json!({ "key": new })).await.check(200, json!({ "name": "<dashboard>" }));
    node.call("POST /api-keys/lookup", json!({ "key": key["key"] })).await.check(404, json!({}));
}

#[tokio::test]
async fn ordinary_mistakes_get_a_way_out() {
    let node = AdminTestNode::new();
    let route = node.call("POST /routes", json!({ "paths": ["/a"] })).await.json();
    node.call("POST /plugins", json!({ "name": "cors" })).await.check(201, json!({}));
    for (plugin, advice) in [
        (json!({ "name": "cors" }), "edit the existing one"),
        (json!({ "name": "service-protection", "route": { "id": route["id"] } }), "put it on a service or"),
        (json!({ "name": "quota", "config": { "limits": { "0": { "limit": 1 } } } }), "as in config.limits[1]"),
        (json!({ "name": "api-key" }), "key-auth"),
        (json!({ "name": "geoip" }), "no bundled plugin has the name 'geoip'"),
    ] {
        let refused = node.call("POST /plugins", plugin).await;
        assert!(
            refused.header("warning").is_some_and(|it| it.contains(advice)),
            "{advice}: {:?}",
            refused.header("warning")
        );
    }
}

#[tokio::test]
async fn a_new_plugin_that_meets_its_name_is_added_or_replaces() {
    const QUESTION: &str = "In addition, or instead?";
    let node = AdminTestNode::new();
    for name in ["shop", "blog"] {
        node.create("/services", json!({ "name": name, "host": "a.test" })).await;
        node.create(&format!("/services/{name}/routes"), json!({ "name": name, "paths": [format!("/{name}")] })).await;
    }
    let limit = |name: &str| json!({ "name": name, "config": { "minute": 100 } });
    let first = node.create("/services/shop/plugins", limit("rate-limiting")).await;
    node.create("/services/blog/plugins", limit("rate-limiting.extra")).await;
    let new = "plugins/new?plugin=rate-limiting";
    let opened = attribute(&page(&node, &format!("plugins/{first}/edit"), None).await.1, r#"name="_opened" value"#);
    let usual = opened.replace("service=shop", "").replace("config.minute=100", "config.minute=5");
    let send = async |form: &str| page(&node, new, Some(&format!("{form}&{usual}"))).await;

    for (form, is_asked) in [
        ("service=shop", true),
        ("route=shop", true),
        ("", true),
        ("route=blog", false),
        ("route=blog&label=extra", true),
        ("route=shop&label=login", false),
    ] {
        let (status, markup) = send(&format!("{form}&_step=review")).await;
        assert_eq!((status, markup.contains(QUESTION)), (200, is_asked), "{form}: {}", without_tags(&markup));
    }
    let (status, markup) = send("label=%3Cb%3E&_step=review").await;
    assert!(status == 400 && markup.contains(r#"id="field-label-error""#) && !markup.contains("<b>"), "{markup}");
    assert!(!page(&node, "plugins/new?plugin=key-auth", None).await.1.contains(r#"name="label""#));

    // "In addition" leads to a review with a free label.
    let (_, markup) = send("service=shop&_step=add").await;
    assert!(!markup.contains(QUESTION) && attribute(&markup, r#"name="label" value"#) == "extra-2", "{markup}");
    assert_eq!(send("service=shop&label=extra-2&_step=save").await.0, 303);
    let all = node.call("GET /services/shop/plugins", Value::Null).await.json()["data"].take();
    let added = all.as_array().unwrap().iter().find(|it| it["name"] == "rate-limiting.extra-2").unwrap();

    // "Instead" leads to the form of the existing instance.
    let (_, markup) = send("service=shop&_step=review").await;
    let edit = format!("plugins/{first}/edit");
    assert_eq!(attribute(&markup, "formaction"), format!("/console/config/{edit}"));
    let form = page(&node, &edit, None).await.1;
    for hidden in [r#"name="_opened" value"#, r#"name="_tag" value"#] {
        assert_eq!(attribute(&markup, hidden), attribute(&form, hidden));
    }

    let id = added["id"].as_str().unwrap();
    let edit = format!("plugins/{id}/edit");
    for (old, new, expected) in [
        ("config.minute=5", "config.minute=6", "rate-limiting.extra-2"),
        ("label=extra-2", "label=login", "rate-limiting.login"),
    ] {
        let opened = attribute(&page(&node, &edit, None).await.1, r#"name="_opened" value"#);
        assert_eq!(page(&node, &edit, Some(&format!("{}&_step=save", opened.replace(old, new)))).await.0, 303);
        let stored = node.call(&format!("GET /plugins/{id}"), Value::Null).await;
        stored.check(200, json!({ "name": expected, "config": { "minute": 6 } }));
        assert!(page(&node, &format!("plugins/{id}"), None).await.1.contains(expected));
    }
}
