//! Conversions between documents and entries. `tests/counterparts/console` sends every form through a browser.

use serde_json::{Value, json};
use tidegate_entity::Kind;
use tidegate_plugins::bundled;

use crate::console::pages::config::form::controls::FormView;
use crate::console::pages::config::form::entries::FormEntries;
use crate::console::pages::config::form::leaves::{comparison, differences, joined_values};
use crate::console::pages::config::form::model::{FormControl, FormField};
use crate::console::pages::config::form::problems::FormProblems;
use crate::console::pages::config::form::service_url;

fn plugin_form(name: &str) -> FormField {
    FormField::of_entity(Kind::PLUGINS, bundled::declarations().named(name))
}

/// Returns the entries of `stored` as a browser sends them, after the controls in `edits` got other texts.
fn sent(form: &FormField, stored: &Value, edits: &[(&str, &str)]) -> FormEntries {
    let opened = FormEntries::of_document(form, stored);
    let kept = opened.pairs().filter(|(name, _)| edits.iter().all(|(edited, _)| edited != name));
    FormEntries::of_pairs(kept.chain(edits.iter().copied()).map(|(name, text)| (name, text.replace('\n', "\r\n"))))
}

/// Requires that the edits lead to this body of a PATCH.
#[track_caller]
fn check(form: &FormField, stored: Value, edits: &[(&str, &str)], expected: Value) {
    let edited = sent(form, &stored, edits).value(form, "", &stored);
    assert_eq!(Value::Object(form.changes(&stored, &edited)), expected);
}

#[test]
fn an_untouched_form_keeps_the_defaults_of_each_kind_and_plugin() {
    let kinds = Kind::all().iter().map(|kind| FormField::of_entity(*kind, None));
    for form in kinds.chain(bundled::PLUGINS.iter().map(|plugin| plugin_form(plugin.declaration.name))) {
        check(&form, form.initial(), &[], json!({}));
    }
}

#[test]
fn values_that_look_alike_survive_the_edit_of_another_field() {
    let config = json!({"message": "", "body": "\na\r\nb\r", "echo": null, "status_code": 503});
    let stored = json!({"config": config, "tags": [], "protocols": ["https", "http"], "enabled": true});
    let edits = [("config.status_code", " 418 "), ("enabled", "")];
    check(
        &plugin_form("request-termination"),
        stored,
        &edits,
        json!({"config": {"status_code": 418}, "enabled": false}),
    );
}

#[test]
fn emptied_controls_are_null_unless_a_list_has_a_default() {
    let stored = json!({"config": {"origins": ["*"], "methods": ["GET"], "max_age": 5}});
    let edits = [("config.origins", " \n"), ("config.methods", ""), ("config.max_age", "")];
    check(&plugin_form("cors"), stored, &edits, json!({"config": {"origins": null, "methods": [], "max_age": null}}));
}

#[test]
fn lines_hold_any_string() {
    let form = FormField::of_entity(Kind::ROUTES, None);
    let paths = ["a, b ", "", " ", "x\ny", "\"etag\"", "\"\"", "\"\\n\""];
    let stored = json!({ "paths": paths });
    let edited = format!("{}\n/new\n", FormEntries::of_document(&form, &stored).text("paths"));
    check(&form, stored, &[("paths", &edited)], json!({ "paths": ([&paths[..], &["/new"]].concat()) }));
}

#[test]
fn a_text_that_is_no_number_reaches_the_validation() {
    let edits = [("port", "eighty"), ("tls_verify", "false"), ("name", "80")];
    let expected = json!({"port": "eighty", "tls_verify": false, "name": "80"});
    check(&FormField::of_entity(Kind::SERVICES, None), json!({"port": 80}), &edits, expected);
}

#[test]
fn secrets_are_not_in_the_entries_and_stay_until_they_are_replaced() {
    let form = plugin_form("http-log");
    let config = json!({"http_endpoint": "http://a:hunter2@b", "headers": {"A": "hunter2", "B": "{vault://env/b}"}});
    let stored = json!({ "config": config });
    assert!(!format!("{:?}", FormEntries::of_document(&form, &stored)).contains("hunter2"));
    let renamed = json!({"config": {"headers": {"C": "hunter2", "B": "{vault://env/b}"}}});
    check(&form, stored.clone(), &[("config.headers.0.key", "C")], renamed);
    check(&form, stored.clone(), &[("config.http_endpoint", "x")], json!({"config": {"http_endpoint": "x"}}));
    check(&form, stored, &[("config.http_endpoint.remove", "on")], json!({"config": {"http_endpoint": null}}));
}

#[test]
fn the_config_of_an_unknown_plugin_is_a_secret() {
    let form = plugin_form("unknown");
    let config = form.members().iter().find(|field| field.name == "config").unwrap();
    assert!(matches!(config.control, FormControl::Secret { .. }));
}

#[test]
fn a_long_form_folds_all_but_its_main_fields_until_one_has_a_value_or_a_problem() {
    let form = plugin_form("openid-connect");
    let config = form.members().iter().find(|field| field.name == "config").unwrap();
    let render = |edits: &[(&str, Value)], problems: &FormProblems| {
        let mut stored = form.initial();
        for (field, value) in edits {
            stored["config"][*field] = value.clone();
        }
        let entries = FormEntries::of_document(&form, &stored);
        FormView { entries: &entries, problems, focus: None }.members("config", config.members()).into_string()
    };
    let closed = r#"<details class="record further">"#;
    let open = r#"<details class="record further" open>"#;

    let usual = [("issuer", json!("https://id.test")), ("cache_tokens_salt", json!("generated"))];
    let page = render(&usual, &FormProblems::default());
    let (first, folded) = page.split_once(closed).unwrap();
    assert!(first.contains(r#"name="config.issuer""#) && folded.contains(r#"name="config.leeway""#));
    assert!(first.matches(r#"class="title""#).count() <= 10, "{first}");

    assert!(render(&[("leeway", json!(5))], &FormProblems::default()).contains(open));
    let mut problems = FormProblems::default();
    problems.add("config.leeway", "expected a number");
    assert!(render(&[], &problems).contains(open));
}

#[test]
fn rows_are_added_and_removed_and_errors_find_them() {
    let form = FormField::of_entity(Kind::ROUTES, None);
    let stored = json!({"sources": [{"ip": "10.0.0.1", "port": null}, {"ip": null, "port": 2}]});
    let mut entries = FormEntries::of_document(&form, &stored);
    assert_eq!(entries.add_row(&form, "sources").as_deref(), Some("sources.2.value.ip"));
    assert_eq!((entries.remove_row("sources.0"), entries.add_row(&form, "name")), (Some("sources"), None));
    assert_eq!(
        entries.value(&form, "", &stored)["sources"],
        json!([{"ip": null, "port": 2}, {"ip": null, "port": null}])
    );

    let fields =
        json!({"sources": [{"port": "a"}, {"@entity": ["b"]}], "paths": [null, "c"], "@entity": ["d"], "x": "e"});
    let problems = FormProblems::of_rejection(&form, &entries, &json!({"code": 2, "fields": fields}));
    let expected =
        [("sources.1.value.port", "a"), ("sources.2.value", "b"), ("paths", "value 2: c"), ("", "d"), ("", "x: e")];
    assert_eq!(problems.iter().collect::<Vec<_>>(), expected);
}

#[test]
fn keys_of_a_map_are_not_empty_or_repeated() {
    let form = FormField::of_entity(Kind::ROUTES, None);
    let stored = json!({"headers": {"a": ["1"], "b": ["2"], "c": ["3"]}});
    let problems =
        FormProblems::of_keys(&form, &sent(&form, &stored, &[("headers.1.key", "a"), ("headers.2.key", "")]));
    assert_eq!(problems.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["headers.1.key", "headers.2.key"]);
}

#[test]
fn edits_are_applied_to_a_version_that_somebody_else_has_changed() {
    let form = FormField::of_entity(Kind::ROUTES, None);
    let opened = json!({"name": "a", "paths": ["/a"], "headers": {"x": ["1"], "y": ["2"]}});
    let current = json!({"name": "b", "paths": ["/b"], "headers": {"y": ["2"]}});
    let [before, now] = [&opened, &current].map(|document| FormEntries::of_document(&form, document));
    let entries = sent(&form, &opened, &[("paths", "/mine"), ("headers.0.value", "3")]).rebased(&before, &now);
    let changes = form.changes(&current, &entries.value(&form, "", &current));
    assert_eq!(Value::Object(changes), json!({"paths": ["/mine"], "headers": {"x": ["3"], "y": ["2"]}}));
}

#[test]
fn the_comparison_marks_changed_lines_and_masks_secrets() {
    let form = FormField::of_entity(Kind::CERTIFICATES, None);
    let (before, after) =
        (json!({"cert": "a\nb\nc", "key": "hunter2"}), json!({"cert": "a\n<x>\nc", "key": "hunter3"}));
    let page = comparison(&differences(&form, &before, &after), "Before").into_string();
    assert!(page.contains("<ins><bdi class=\"text\">&lt;x&gt;") && !page.contains("hunter"), "{page}");
    assert_eq!((page.matches("<del>").count(), page.matches("<ins>").count()), (2, 2));
}

#[test]
fn a_url_fills_in_the_fields_of_a_service() {
    let form = FormField::of_entity(Kind::SERVICES, None);
    let stored = json!({"protocol": "http", "host": "a.test", "port": 80, "path": "/a"});
    for (edit, expected) in [
        (("url", " https://b.test "), json!({"protocol": "https", "host": "b.test", "port": 443, "path": null})),
        (("url", "a.test:81/a"), json!({"port": 81})),
        (("host", "http://b.test/b"), json!({"host": "b.test", "path": "/b"})),
        (("host", "b.test"), json!({"host": "b.test"})),
    ] {
        let mut entries = sent(&form, &stored, &[edit]);
        service_url::expand(&mut entries);
        assert!(!entries.has("url"));
        assert_eq!(Value::Object(form.changes(&stored, &entries.value(&form, "", &stored))), expected);
    }
}

#[test]
fn new_lines_with_several_values_are_found() {
    let form = FormField::of_entity(Kind::ROUTES, None);
    let (before, after) = (json!({"paths": ["/a,b"]}), json!({"paths": ["/a,b", "/c, /d", "/e /f", "~/g{1,2}", "/h"]}));
    assert_eq!(joined_values(&differences(&form, &before, &after)), [("paths", "/c, /d"), ("paths", "/e /f")]);
}
