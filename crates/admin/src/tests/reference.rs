//! Generates `docs/reference/admin-api.md` from the tables of endpoints, and tests that the page is current.

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use serde_json::Value;
use tidegate_entity::kind::plugin_declaration::Plugins;
use tidegate_plugins::bundled;

use crate::contract::operation::{ApiOperation, ResponseContent};
use crate::contract::shape::{JsonMember, JsonShape};
use crate::contract::shared::{ERROR, WRITING};
use crate::endpoints::table;
use crate::openapi::schemas::NamedSchemas;
use crate::status;

const INTRODUCTION: &str = "# Admin API

<!-- Generated from crates/admin/src/contract. To rewrite it: UPDATE_DOCS=1 cargo test -p tidegate-admin reference -->

The Admin API has the paths and formats of Kong's. This page lists what tidegate adds, and the status listener.

## OpenAPI description

`GET /openapi.json` describes the whole Admin API in OpenAPI 3.1, with the plugins that the node has enabled. It needs
the same token as other requests. To generate a client, pass it to a generator:

```sh
curl -o openapi.json localhost:8001/openapi.json
openapi-python-client generate --path openapi.json
```

`openapi-typescript` needs the option `--default-non-nullable=false`. Without it, every field that has a default is
required, so a service with only a name and a URL does not compile.

Each kind of entity has three schemas: `Service` for responses, `ServiceInput` with defaults for POST and PUT, and
`ServicePatch` without defaults for PATCH. `Plugin` and `PluginInput` have one variant for each plugin, which `name`
selects, and the variant `LabelledPlugin` for all names with a label. In that variant and in `PluginPatch`, `config` is
any object. The schemas do not express rules over several fields or formats such as host names, so the node may reject a
body that they accept.

## Writes of entities

Every write of entities accepts the following query arguments, and the headers `If-Match` and `If-None-Match`. The
header `X-Tidegate-Revision` of the response names the revision that contains the write. Two kinds of entities are
tidegate's own: [`/blocks`](blocks.md), and `/strict_weights`, which
[Strict limits](../limits/strict.md#choose-the-shares-yourself) explains.
";

const STATUS_LISTENER: &str = "
## Status listener

The setting `status_listen` opens a listener for health checks and metrics. Reading needs no token. If the Admin API has
a token, `POST /status/ready` needs one with the role `admin`. If other machines can connect to the listener, `identifier` in `/cluster/limits`
is null unless the request has a token of the Admin API without a scope. `/metrics` hides nothing, as in Kong: with
`per_consumer` of the plugin `prometheus`, everybody who can connect sees the names of consumers.
";

static PLUGINS: LazyLock<Plugins> = LazyLock::new(bundled::declarations);

#[test]
fn the_reference_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/admin-api.md");
    let page = page();
    if std::env::var_os("UPDATE_DOCS").is_some_and(|value| value == "1") {
        fs::write(&path, &page).unwrap();
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|text| text == page);
    assert!(is_current, "{} is out of date: run this test with UPDATE_DOCS=1", path.display());
}

fn page() -> String {
    let declared = table::declared().flat_map(|(path, _, operations)| operations.iter().map(move |one| (path, one)));
    let own: Vec<_> = declared.filter(|(_, operation)| operation.is_own).collect();
    let of_status: Vec<_> = status::TABLE.iter().map(|row| (row.path, &row.operation)).collect();
    let is_described = |operation: &ApiOperation<'_>| own.iter().any(|(_, other)| other.id == operation.id);
    let mut page = format!("{INTRODUCTION}{}", arguments(WRITING));
    page += &format!("\n## Errors\n\nAn error is a JSON object with these fields.\n{}", body("Field", ERROR));
    page += &format!("\n## Endpoints of tidegate\n{}", overview(&own));
    page.extend(own.iter().map(|(path, operation)| section(path, operation)));
    page += &format!("{STATUS_LISTENER}{}", overview(&of_status));
    page.extend(of_status.iter().filter(|(_, one)| !is_described(one)).map(|(path, one)| section(path, one)));
    page
}

fn overview(operations: &[(&str, &ApiOperation<'static>)]) -> String {
    let rows = operations.iter().map(|(path, operation)| {
        let anchor = format!("{}-{}", operation.method.to_lowercase(), path.replace(['/', '.', '{', '}'], ""));
        format!("| [`{} {path}`](#{anchor}) | {} |\n", operation.method, operation.summary)
    });
    format!("\n| Request | Purpose |\n|---|---|\n{}", rows.collect::<String>())
}

fn section(path: &str, operation: &ApiOperation<'_>) -> String {
    let mut text = format!("\n### {} {path}\n\n{}\n", operation.method, operation.summary);
    text += &arguments(operation.query);
    if let Some(shape) = operation.body {
        text += &body("Field of the request", shape);
    }
    for response in operation.responses {
        text += &format!("\n**{}.** {}\n", response.status, response.text);
        if let ResponseContent::Json(shape) | ResponseContent::JsonOrText(shape, _) | ResponseContent::Events(shape) =
            response.content
            && response.status < 400
        {
            text += &body("Field", shape);
        }
    }
    text
}

fn body(heading: &str, shape: JsonShape) -> String {
    if matches!(shape, JsonShape::Page(_)) {
        return String::new();
    }
    table_of(heading, &nested_rows("", &schema_of(shape)))
}

fn arguments(query: &[JsonMember]) -> String {
    let rows = query
        .iter()
        .map(|one| row(one.name, &schema_of(one.shape), one.text, if one.is_required { ", required" } else { "" }));
    table_of("Argument", &rows.collect::<Vec<_>>())
}

fn table_of(heading: &str, rows: &[String]) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n| {heading} | Type | Meaning |\n|---|---|---|\n{}", rows.concat())
    }
}

fn row(path: &str, schema: &Value, text: &str, note: &str) -> String {
    assert!(text.ends_with('.'), "the member {path} of an endpoint of tidegate needs a sentence");
    format!("| `{path}` | {}{note} | {text} |\n", type_of(schema))
}

/// Returns the schema of a shape, without references.
fn schema_of(shape: JsonShape) -> Value {
    let mut schemas = NamedSchemas::new(&PLUGINS);
    let mut schema = schemas.of(shape);
    resolve(&mut schema, &schemas);
    schema
}

fn resolve(schema: &mut Value, named: &NamedSchemas<'_>) {
    match schema {
        Value::Object(keywords) => {
            if let Some(Value::String(path)) = keywords.shift_remove("$ref") {
                keywords.extend(named.by_name[path.rsplit('/').next().unwrap()].as_object().unwrap().clone());
            }
            keywords.values_mut().for_each(|inner| resolve(inner, named));
        }
        Value::Array(elements) => elements.iter_mut().for_each(|inner| resolve(inner, named)),
        _ => {}
    }
}

/// Returns a row for each member of the value at `path`, at any depth.
fn nested_rows(path: &str, schema: &Value) -> Vec<String> {
    let Value::Object(_) = schema else { return Vec::new() };
    let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };

    let mut rows = nested_rows(&format!("{path}[]"), &schema["items"]);
    rows.extend(nested_rows(&below("*"), &schema["additionalProperties"]));
    for (name, member) in schema["properties"].as_object().into_iter().flatten() {
        let note = if elements(&schema["required"]).any(|required| required == name) { "" } else { ", optional" };
        rows.push(row(&below(name), member, member["description"].as_str().unwrap_or_default(), note));
        rows.extend(nested_rows(&below(name), member));
    }
    for row in elements(&schema["anyOf"]).flat_map(|alternative| nested_rows(path, alternative)) {
        if !rows.contains(&row) {
            rows.push(row);
        }
    }
    rows
}

fn type_of(schema: &Value) -> String {
    let words: Vec<_> = elements(&schema["enum"]).filter_map(Value::as_str).collect();
    let types = schema["type"].as_str().into_iter().chain(elements(&schema["type"]).filter_map(Value::as_str));
    let types = types.map(|name| match name {
        "string" if schema["format"] == "uuid" => "UUID".to_owned(),
        "string" if !words.is_empty() => format!("`{}`", words.join("`, `")),
        "array" => format!("list of {}", type_of(&schema["items"])),
        _ => name.to_owned(),
    });

    let types: Vec<_> = types.chain(elements(&schema["anyOf"]).map(type_of)).collect();
    if types.is_empty() { "any".to_owned() } else { types.join(" or ") }
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
