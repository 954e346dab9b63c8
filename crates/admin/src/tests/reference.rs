//! Generates `docs/reference/admin-api.md` from the tables of endpoints, and tests that the page is current.

use std::fs;
use std::path::Path;

use crate::contract::operation::{ApiOperation, ResponseContent};
use crate::contract::shape::{JsonMember, JsonShape};
use crate::contract::shared::{ERROR, WRITING};
use crate::endpoints::table;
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

Each kind of entity has three schemas: `Service` for responses, `ServiceInput` with defaults for POST and PUT, and
`ServicePatch` without defaults for PATCH. `Plugin` and `PluginInput` have one variant for each plugin, which `name`
selects; in `PluginPatch`, `config` is any object. The schemas do not express rules over several fields or formats such
as host names, so the node may reject a body that they accept.

## Writes of entities

Every write of entities accepts the following query arguments, and the headers `If-Match` and `If-None-Match`. The
header `X-Tidegate-Revision` of the response names the revision that contains the write. One kind of entity is
tidegate's own: `/strict_weights`, which [Strict limits](../limits/strict.md#choose-the-shares-yourself) explains.
";

const STATUS_LISTENER: &str = "
## Status listener

The setting `status_listen` opens a listener for health checks and metrics. Reading needs no token. If the Admin API has
a token, `POST /status/ready` needs one with the role `admin`. If other machines can connect to the listener, `identifier` in `/cluster/limits`
is null unless the request has a token of the Admin API without a scope.
";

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
    page += &format!("\n## Errors\n\nAn error is a JSON object with these members.\n{}", body("Member", ERROR));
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
        text += &body("Member of the request", shape);
    }
    for response in operation.responses {
        text += &format!("\n**{}.** {}\n", response.status, response.text);
        if let ResponseContent::Json(shape) | ResponseContent::JsonOrText(shape, _) | ResponseContent::Events(shape) =
            response.content
            && response.status < 400
        {
            text += &body("Member", shape);
        }
    }
    text
}

fn body(heading: &str, shape: JsonShape) -> String {
    table_of(heading, &nested_rows("", shape))
}

fn arguments(query: &[JsonMember]) -> String {
    let rows = query.iter().map(|one| row(one.name, one, if one.is_required { ", required" } else { "" }));
    table_of("Argument", &rows.collect::<Vec<_>>())
}

fn table_of(heading: &str, rows: &[String]) -> String {
    if rows.is_empty() {
        String::new()
    } else {
        format!("\n| {heading} | Type | Meaning |\n|---|---|---|\n{}", rows.concat())
    }
}

fn row(path: &str, member: &JsonMember, note: &str) -> String {
    assert!(member.text.ends_with('.'), "the member {path} of an endpoint of tidegate needs a sentence");
    format!("| `{path}` | {}{note} | {} |\n", type_of(member.shape), member.text)
}

/// Returns a row for each member of the value at `path`, at any depth.
fn nested_rows(path: &str, shape: JsonShape) -> Vec<String> {
    let below = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match shape {
        JsonShape::Nullable(inner) | JsonShape::Named(_, inner) => nested_rows(path, *inner),
        JsonShape::List(element) => nested_rows(&format!("{path}[]"), *element),
        JsonShape::Map(values) => nested_rows(&below("*"), *values),
        JsonShape::Either(shapes) => {
            shapes.iter().flat_map(|shape| nested_rows(path, *shape)).fold(Vec::new(), |mut rows, row| {
                if !rows.contains(&row) {
                    rows.push(row);
                }
                rows
            })
        }
        JsonShape::Object(members) => {
            let rows = members.iter().flat_map(|member| {
                let path = below(member.name);
                let own = row(&path, member, if member.is_required { "" } else { ", optional" });
                std::iter::once(own).chain(nested_rows(&path, member.shape))
            });
            rows.collect()
        }
        _ => Vec::new(),
    }
}

fn type_of(shape: JsonShape) -> String {
    match shape {
        JsonShape::Any => "any".to_owned(),
        JsonShape::Text => "string".to_owned(),
        JsonShape::Uuid => "UUID".to_owned(),
        JsonShape::Integer => "integer".to_owned(),
        JsonShape::Number => "number".to_owned(),
        JsonShape::Boolean => "boolean".to_owned(),
        JsonShape::Word(words) => format!("`{}`", words.join("`, `")),
        JsonShape::Nullable(inner) => format!("{} or null", type_of(*inner)),
        JsonShape::Either(shapes) => shapes.iter().map(|shape| type_of(*shape)).collect::<Vec<_>>().join(" or "),
        JsonShape::List(element) => format!("list of {}", type_of(*element)),
        JsonShape::Named(_, inner) => type_of(*inner),
        JsonShape::Map(_)
        | JsonShape::Object(_)
        | JsonShape::Page(_)
        | JsonShape::Entity(..)
        | JsonShape::EntityPage(_)
        | JsonShape::EntityWith(..) => "object".to_owned(),
    }
}
