//! What the forms of the console write: hidden secrets stay with their rows, and a published service gets the right path.

use regex::Regex;
use serde_json::{Value, json};

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::requests;
use crate::scenario::client::{Client, Response};

/// The form of a disabled plugin, as a browser would send it.
struct Form<'a> {
    node: &'a Node,
    id: String,
    fields: Vec<(String, String)>,
}

impl<'a> Form<'a> {
    fn open(node: &'a Node, plugin: &str, config: &Value) -> Self {
        let id = uuid::Uuid::from_u128(1).to_string();
        node.admin_ok("DELETE", &format!("/plugins/{id}"), &Value::Null);
        node.admin_ok("POST", "/plugins", &json!({"id": id, "name": plugin, "enabled": false, "config": config}));
        let mut form = Self { node, id, fields: Vec::new() };
        form.show_unedited(&node.get(node.admin, &form.path()).unwrap());
        form
    }

    fn path(&self) -> String {
        format!("/console/config/plugins/{}/edit", self.id)
    }

    /// Takes the fields of a page whose controls have the stored values. The field `_opened` lists them.
    fn show_unedited(&mut self, page: &Response) {
        self.fields = hidden_fields(page);
        self.fields.retain(|(name, _)| name.starts_with('_') || name == "csrf");
        let opened = self.fields.iter().find(|(name, _)| name == "_opened").unwrap().1.clone();
        self.fields.extend(form_urlencoded::parse(opened.as_bytes()).into_owned());
    }

    fn set(&mut self, name: &str, text: &str) {
        self.fields.retain(|(other, _)| other != name);
        self.fields.push((name.to_owned(), text.to_owned()));
    }

    fn remove_row(&mut self, list: &str, row: &str) {
        let part = format!("{list}.{row}.");
        self.fields.retain(|(name, text)| !(name.starts_with(&part) || (name == list && text == row)));
    }

    fn press(&self, button: &str, value: &str) -> Response {
        let mut body = form_urlencoded::Serializer::new(String::new());
        let body = body.extend_pairs(&self.fields).append_pair(button, value).finish();
        let mut client = Client::new(self.node.admin, false);
        client.call("POST", &self.path(), &[], body)
    }

    /// Presses Review, and Save if the review is shown. Returns the last response.
    fn save(&mut self) -> Response {
        let review = self.press("_step", "review");
        if review.status != 200 {
            return review;
        }
        self.fields = hidden_fields(&review);
        self.press("_step", "save")
    }

    fn change_meanwhile(&self, body: &Value) {
        self.node.admin_ok("PATCH", &format!("/plugins/{}", self.id), body);
    }

    fn config(&self) -> Value {
        self.node.read(&format!("/plugins/{}", self.id))["config"].take()
    }

    /// Returns the model, the key and the weight of each stored target.
    fn targets(&self) -> Vec<String> {
        let line = |row: &Value| format!("{} {} {}", row["model"]["name"], row["auth"]["header_value"], row["weight"]);
        self.config()["targets"].as_array().unwrap().iter().map(|row| line(row).replace('"', "")).collect()
    }
}

fn hidden_fields(page: &Response) -> Vec<(String, String)> {
    let (input, text) = (Regex::new(r#"<input type="hidden" name="([^"]*)" value="([^"]*)""#).unwrap(), page.text());
    let unescaped = |text: &str| text.replace("&quot;", "\"").replace("&amp;", "&");
    input.captures_iter(&text).map(|found| (found[1].to_owned(), unescaped(&found[2]))).collect()
}

/// Returns a config of `ai-proxy-advanced` with a target for each letter. Its model is the letter in lower case.
fn targets(letters: &str) -> Value {
    let target = |letter: char| {
        let options = json!({"upstream_url": "http://127.0.0.1:9"});
        json!({
            "route_type": "llm/v1/chat",
            "model": {"provider": "openai", "name": letter.to_ascii_lowercase(), "options": options},
            "auth": {"header_name": "Authorization", "header_value": format!("key-{letter}")},
        })
    };
    json!({"targets": letters.chars().map(target).collect::<Vec<_>>()})
}

#[track_caller]
fn assert_refused(page: &Response) {
    assert!(page.status == 409 && page.text().contains("may have moved its secrets"), "{}", page.status);
}

#[test]
fn a_hidden_secret_stays_with_its_row_or_the_save_is_refused() {
    let node = Node::started([("database", "embedded")]);
    edits_to_a_list_that_has_changed_are_refused(&node);
    other_edits_are_saved(&node);
    lists_that_are_columns_of_one_table_count_as_one(&node);
    maps_are_guarded_like_lists(&node);
}

fn edits_to_a_list_that_has_changed_are_refused(node: &Node) {
    for (opened, current) in [("ab", "cab"), ("ab", "ba"), ("ab", "b"), ("abc", "ac"), ("aA", "Aa")] {
        let mut form = Form::open(node, "ai-proxy-advanced", &targets(opened));
        form.change_meanwhile(&json!({"config": targets(current)}));
        let mut expected = form.targets();
        assert_refused(&form.press("_remove", "config.targets.0"));
        assert_refused(&form.press("_add", "config.targets"));
        form.set("config.targets.1.value.weight", "7");
        assert_refused(&form.press("_step", "save"));
        let page = form.save();
        assert_refused(&page);
        assert_eq!(form.targets(), expected, "{opened} to {current}");

        form.show_unedited(&page);
        form.set("config.targets.0.value.weight", "7");
        assert_eq!(form.save().status, 303);
        expected[0] = expected[0].replace(" 100", " 7");
        assert_eq!(form.targets(), expected, "{opened} to {current}");
    }
}

fn other_edits_are_saved(node: &Node) {
    let mut form = Form::open(node, "ai-proxy-advanced", &targets("abc"));
    form.change_meanwhile(&json!({"tags": ["other"]}));
    form.remove_row("config.targets", "0");
    form.set("config.targets.2.value.weight", "7");
    assert_eq!(form.save().status, 303);
    assert_eq!(form.targets(), ["b key-b 100", "c key-c 7"]);

    let mut form = Form::open(node, "ai-proxy-advanced", &targets("ab"));
    form.change_meanwhile(&json!({"config": targets("cba")}));
    form.set("tags", "mine");
    assert_eq!(form.save().status, 303);
    assert_eq!(form.targets(), ["c key-c 100", "b key-b 100", "a key-a 100"]);
}

fn lists_that_are_columns_of_one_table_count_as_one(node: &Node) {
    let config = |names: [&str; 2]| {
        json!({
            "issuer": "http://127.0.0.1:9",
            "client_id": names,
            "client_secret": names,
            "introspection_headers_names": names,
            "introspection_headers_values": names,
        })
    };
    for (name, text) in [("config.introspection_headers_names", "a\nc"), ("config.client_secret.1.value", "new")] {
        let mut form = Form::open(node, "openid-connect", &config(["a", "b"]));
        form.change_meanwhile(&json!({"config": config(["b", "a"])}));
        form.set(name, text);
        assert_refused(&form.save());
    }
}

fn maps_are_guarded_like_lists(node: &Node) {
    let config = json!({"http_endpoint": "http://127.0.0.1:9", "headers": {"B": "key-b", "C": "key-c"}});
    let form = Form::open(node, "http-log", &config);
    form.change_meanwhile(&json!({"config": {"headers": {"A": "key-a", "B": "key-b", "C": "key-c"}}}));
    assert_refused(&form.press("_remove", "config.headers.0"));

    let mut form = Form::open(node, "http-log", &config);
    form.change_meanwhile(&json!({"config": {"headers": {"B": "key-b", "C": "rotated"}}}));
    form.remove_row("config.headers", "0");
    form.set("config.headers.1.key", "D");
    assert_eq!(form.save().status, 303);
    assert_eq!(form.config()["headers"], json!({"D": "rotated"}));
}

/// Sends the form "Publish a service" with these entries, and returns the next page.
fn publish(node: &Node, app: &Backend, entries: &str) -> String {
    let path = "/console/config/publish";
    let opened = node.get(node.admin, path).unwrap();
    assert!(opened.text().contains(r#"name="strip_path""#) && !opened.text().contains(r#""on" checked"#));

    let mut form = form_urlencoded::Serializer::new(String::new());
    let form = form.extend_pairs(hidden_fields(&opened)).append_pair("url", &app.url()).finish();
    let form = format!("{form}&consumer=ann&limit=100&period=hour&{entries}");
    let page = requests::send(node.admin, "POST", path, &[], form);
    assert_eq!(page.status, 200, "{}", page.text());
    page.text()
}

#[test]
fn a_published_app_receives_the_whole_path_unless_the_form_strips_it() {
    let node = Node::started([("database", "embedded")]);
    let key = Regex::new(r#"data-copy="([^"]*)""#).unwrap();
    for (entries, sent, received) in
        [("name=orders", "/orders/7", "/orders/7"), ("name=carts&strip_path=on", "/carts/7", "/7")]
    {
        let app = Backend::responding_ok();
        let page = publish(&node, &app, &format!("{entries}&_step=publish"));
        let key = &key.captures(&page).unwrap_or_else(|| panic!("{page}"))[1];
        assert_eq!(node.status_of(&format!("{sent}?apikey={key}")), 200);
        assert!(app.last_head().starts_with(&format!("GET {received}?")), "{}", app.last_head());
    }
}

#[test]
fn a_hole_is_shown_before_a_service_is_published() {
    let node = Node::started([("database", "embedded")]);
    let app = Backend::responding_ok();
    node.admin_ok("POST", "/services", &json!({"name": "admin", "url": app.url()}));
    node.admin_ok("POST", "/services/admin/plugins", &json!({"name": "key-auth"}));
    node.admin_ok("POST", "/services/admin/plugins", &json!({"name": "acl", "config": {"allow": ["admins"]}}));
    node.admin_ok("POST", "/services/admin/routes", &json!({"paths": ["/admin"], "strip_path": false}));
    let status = |route: &str| node.get(node.admin, &format!("/routes/{route}")).unwrap().status;

    assert!(!publish(&node, &app, "name=orders&_step=publish").contains("lose the protection"));
    assert_eq!(status("orders"), 200);
    for (step, expected) in [("publish", 404), ("publish-anyway", 200)] {
        let page = publish(&node, &app, &format!("name=carts&strip_path=on&_step={step}"));
        assert!(page.contains("lose the protection of acl"), "{page}");
        assert_eq!((status("carts"), page.contains("Publish anyway")), (expected, expected == 404));
    }
}
