//! `tidegate limits`: shows how much of its limits a client has used, and corrects that.

pub(super) mod report;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::{LimitsCommand, UsageOptions};
use crate::cli::client::NodeClient;
use crate::cli::cluster::degraded;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, elements, json_or, print, printable, table};

const USAGE_COLUMNS: [&str; 12] = [
    "PLUGIN",
    "SERVICE",
    "ROUTE",
    "IDENTIFIER",
    "BY",
    "POLICY",
    "PERIOD",
    "ENDS",
    "LIMIT",
    "CREDIT",
    "USED",
    "REMAINING",
];
const MOST_USED_COLUMNS: [&str; 8] = ["IDENTIFIER", "BY", "SERVICE", "ROUTE", "PERIOD", "POLICY", "LIMIT", "USED"];
const CREDIT_COLUMNS: [&str; 8] = ["ID", "IDENTIFIER", "BY", "PERIOD", "GIVEN", "ENDS", "STATE", "AMOUNT"];
/// Maximum number of pages of credits; twice what a node can have.
const PAGES_MAX: usize = 200;

/// Executes `command`. Without one, shows the counters that `shown` selects.
pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<LimitsCommand>,
    shown: UsageOptions,
) -> Result<(), String> {
    let (options, correction, amount, key) = match command {
        None => (shown, None, None, None),
        Some(LimitsCommand::Reset(options)) => (options, Some("/usage/reset"), None, None),
        Some(LimitsCommand::Credit { amount, idempotency_key, options }) => {
            (options, Some("/usage/credit"), Some(amount.to_string()), idempotency_key)
        }
        Some(LimitsCommand::Credits(options)) => return list_credits(global, &options).await,
        Some(LimitsCommand::Revoke { id, remote }) => {
            let response = SelectedNode::new(global, &remote)?.admin()?.delete(&format!("/usage/credits/{id}")).await?;
            return response.status.is_success().then(|| print("Credit revoked\n")).ok_or_else(|| response.failure());
        }
    };
    let node = SelectedNode::new(global, &options.remote)?;
    let (mut admin, mut arguments) = (node.admin()?.clone(), arguments(&options));
    admin.idempotency_key = key;
    arguments.extend(amount.as_deref().map(|amount| ("amount", amount)));
    let response = match correction {
        None if arguments.is_empty() => return list_most_used(&admin, options.json).await,
        None => admin.get("/usage", &arguments).await?,
        Some(path) => {
            let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(&arguments).finish();
            admin.post(path, "application/x-www-form-urlencoded", form).await?
        }
    };
    let mut document = response.json()?;
    if !options.json {
        name_scopes(&admin, &mut document).await;
    }
    print(&json_or(options.json, &document, format_usage));
    Ok(())
}

/// Prints the fullest counters of all nodes. In JSON they are the member `fullest` beside the counters of one node.
async fn list_most_used(admin: &NodeClient, is_json: bool) -> Result<(), String> {
    let mut document = admin.get("/cluster/limits", &[]).await?.json()?;
    let mut fullest = admin.get("/cluster/limits/fullest", &[("size", "20")]).await?.json()?;
    if !is_json {
        name_scopes(admin, &mut fullest).await;
    }
    document.as_object_mut().ok_or("GET /cluster/limits returned no object")?.insert("fullest".to_owned(), fullest);
    print(&json_or(is_json, &document, format_most_used));
    Ok(())
}

/// Prints the selected credits of all pages.
async fn list_credits(global: &GlobalOptions, options: &UsageOptions) -> Result<(), String> {
    let (node, mut credits, mut offset) = (SelectedNode::new(global, &options.remote)?, Vec::new(), None::<String>);
    for _ in 0..PAGES_MAX {
        let mut arguments: Vec<(&str, &str)> = arguments(options);
        arguments.extend([("size", "1000")].into_iter().chain(offset.as_deref().map(|offset| ("offset", offset))));
        let page = node.admin()?.get("/usage/credits", &arguments).await?.json()?;
        credits.extend_from_slice(elements(&page["data"]));
        offset = page["offset"].as_str().map(str::to_owned);
        if offset.is_none() {
            break;
        }
    }
    print(&json_or(options.json, &json!({ "data": credits }), format_credits));
    Ok(())
}

fn format_credits(document: &Value) -> String {
    let rows = elements(&document["data"]).iter().map(|row| {
        let text = |name: &str| cell(&row[name]);
        let [given, end] = ["created_at", "window_end"].map(|name| time(&row[name]));
        [text("id"), identifier(row), text("limit_by"), text("period"), given, end, text("state"), text("amount")]
    });
    table(CREDIT_COLUMNS, 7, rows)
}

fn identifier(row: &Value) -> String {
    let identifier = cell(&row["identifier"]);
    if row["unit"].is_null() { identifier } else { format!("{identifier} ({})", cell(&row["unit"])) }
}

fn time(unix_s: &Value) -> String {
    unix_s.as_i64().and_then(|at| jiff::Timestamp::from_second(at).ok()).map_or("-".to_owned(), |at| at.to_string())
}

/// Replaces the references to the service and the route of each counter with their names, or else their ids.
async fn name_scopes(admin: &NodeClient, document: &mut Value) {
    let mut names = BTreeMap::new();
    for row in document["data"].as_array_mut().into_iter().flatten() {
        for member in ["service", "route"] {
            let Some(id) = row[member]["id"].as_str() else { continue };
            let path = format!("/{member}s/{id}");
            if !names.contains_key(&path) {
                let entity = admin.get(&path, &[]).await.and_then(|response| response.json()).unwrap_or_default();
                names.insert(path.clone(), Value::from(entity["name"].as_str().unwrap_or(id)));
            }
            row[member] = names[&path].clone();
        }
    }
}

fn arguments(options: &UsageOptions) -> Vec<(&'static str, &str)> {
    let named = [
        ("consumer", &options.consumer),
        ("credential", &options.credential),
        ("ip", &options.ip),
        ("path", &options.path),
        ("service", &options.service),
        ("route", &options.route),
        ("plugin", &options.plugin),
        ("period", &options.period),
        ("unit", &options.unit),
    ];
    let given = named.into_iter().filter_map(|(name, value)| Some((name, value.as_deref()?)));
    given.chain(options.header.iter().map(|header| ("header", header.as_str()))).collect()
}

fn format_most_used(document: &Value) -> String {
    let rows = elements(&document["fullest"]["data"]).iter().map(|row| {
        let text = |name: &str| cell(&row[name]);
        let named = |name: &str| if row["limit_by"].is_null() { "unknown".to_owned() } else { text(name) };
        let [identifier, limit_by, service, route] = ["identifier", "limit_by", "service", "route"].map(named);
        [identifier, limit_by, service, route, text("period"), policy(row), text("limit"), text("used")]
    });
    table(MOST_USED_COLUMNS, 6, rows) + &missing(&document["fullest"]) + &degraded(&document["summary"])
}

/// Formats the response of `GET /usage` as a table.
fn format_usage(document: &Value) -> String {
    let rows = elements(&document["data"]);
    if rows.is_empty() {
        return "No limit counts such requests\n".to_owned();
    }
    let mut text = table(USAGE_COLUMNS, 8, rows.iter().map(row));
    if let Some(id) = document.get("id") {
        text += &format!("\nid of the credit: {}\n", printable(id));
    }
    text + &missing(document)
}

fn missing(document: &Value) -> String {
    match Vec::from_iter(elements(&document["missing"]).iter().map(printable)).join(", ") {
        nodes if nodes.is_empty() => nodes,
        nodes => format!("\nno answer from {nodes}: requests to these nodes may be missing\n"),
    }
}

fn policy(row: &Value) -> String {
    let per_node = if row["policy"] == "local" { " (per node)" } else { "" };
    format!("{}{per_node}{}", cell(&row["policy"]), if row["shadow"] == true { ", shadow" } else { "" })
}

fn row(row: &Value) -> [String; 12] {
    let (plugin, text) = (&row["plugin"], |name: &str| cell(&row[name]));
    [
        printable(if plugin["instance_name"].is_null() { &plugin["name"] } else { &plugin["instance_name"] }),
        text("service"),
        text("route"),
        identifier(row),
        text("limit_by"),
        policy(row),
        if row["period"].is_null() { "in progress".to_owned() } else { text("period") },
        time(&row["window_end"]),
        text("limit"),
        text("credit"),
        text("used"),
        text("remaining"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_a_table_without_control_characters() {
        let document = json!({
            "data": [
                {
                    "plugin": { "name": "rate-limiting", "instance_name": "quota" }, "identifier": "a\u{1b}nn",
                    "limit_by": "consumer", "policy": "cluster", "shadow": true, "period": "day", "window_end": 86_400,
                    "service": "api",
                    "limit": 300, "credit": 50, "used": 150, "remaining": 150,
                },
                {
                    "plugin": { "name": "concurrency-limiting" }, "identifier": "ann", "limit_by": "consumer",
                    "policy": "local", "limit": 5, "credit": 0, "used": 1, "remaining": 4,
                },
            ],
            "missing": ["syd"],
        });
        let expected = "\
PLUGIN                SERVICE  ROUTE  IDENTIFIER  BY        POLICY            PERIOD       ENDS                  LIMIT  CREDIT  USED  REMAINING
quota                 api      -      ann         consumer  cluster, shadow   day          1970-01-02T00:00:00Z    300      50   150        150
concurrency-limiting  -        -      ann         consumer  local (per node)  in progress  -                         5       0     1          4

no answer from syd: requests to these nodes may be missing
";
        assert_eq!(format_usage(&document), expected);
    }
}
