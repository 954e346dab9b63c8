//! `tidegate limits`: shows how much of its limits a client has used, and corrects that.

use std::collections::BTreeMap;

use serde_json::Value;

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
const MOST_USED_COLUMNS: [&str; 9] =
    ["IDENTIFIER", "BY", "SERVICE", "ROUTE", "PERIOD", "LIMIT", "OWN", "REMOTE", "REMAINING"];

/// Executes `command`. Without one, shows the counters that `shown` selects.
pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<LimitsCommand>,
    shown: UsageOptions,
) -> Result<(), String> {
    let (options, correction, amount) = match command {
        None => (shown, None, None),
        Some(LimitsCommand::Reset(options)) => (options, Some("/usage/reset"), None),
        Some(LimitsCommand::Credit { amount, options }) => (options, Some("/usage/credit"), Some(amount.to_string())),
    };
    let node = SelectedNode::new(global, &options.remote)?;
    let (admin, mut arguments) = (node.admin()?, arguments(&options));
    arguments.extend(amount.as_deref().map(|amount| ("amount", amount)));
    let (response, format): (_, fn(&Value) -> String) = match correction {
        None if arguments.is_empty() => (admin.get("/cluster/limits", &[]).await?, format_most_used),
        None => (admin.get("/usage", &arguments).await?, format_usage),
        Some(path) => {
            let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(&arguments).finish();
            (admin.post(path, "application/x-www-form-urlencoded", form).await?, format_usage)
        }
    };
    let mut document = response.json()?;
    if !options.json {
        name_scopes(admin, &mut document).await;
    }
    print(&json_or(options.json, &document, format));
    Ok(())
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

/// Formats the response of `GET /cluster/limits` as a table.
fn format_most_used(document: &Value) -> String {
    let members = ["identifier", "limit_by", "service", "route", "period", "limit", "own", "remote", "remaining"];
    let rows = elements(&document["data"]).iter().map(|row| members.map(|name| cell(&row[name])));
    table(MOST_USED_COLUMNS, 5, rows) + degraded(&document["summary"]).as_str()
}

/// Formats the response of `GET /usage` as a table.
fn format_usage(document: &Value) -> String {
    let rows = elements(&document["data"]);
    if rows.is_empty() {
        return "No limit counts such requests\n".to_owned();
    }
    let mut text = table(USAGE_COLUMNS, 8, rows.iter().map(row));
    let missing: Vec<_> = elements(&document["missing"]).iter().map(printable).collect();
    if !missing.is_empty() {
        text += &format!("\nno answer from {}: requests to these nodes may be missing\n", missing.join(", "));
    }
    text
}

fn row(row: &Value) -> [String; 12] {
    let (plugin, text) = (&row["plugin"], |name: &str| cell(&row[name]));
    let end = row["window_end"].as_i64().and_then(|end| jiff::Timestamp::from_second(end).ok());
    [
        printable(if plugin["instance_name"].is_null() { &plugin["name"] } else { &plugin["instance_name"] }),
        text("service"),
        text("route"),
        if row["unit"].is_null() { text("identifier") } else { format!("{} ({})", text("identifier"), text("unit")) },
        text("limit_by"),
        text("policy"),
        if row["period"].is_null() { "in progress".to_owned() } else { text("period") },
        end.map_or("-".to_owned(), |end| end.to_string()),
        text("limit"),
        text("credit"),
        text("used"),
        text("remaining"),
    ]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn usage_is_a_table_without_control_characters() {
        let document = json!({
            "data": [
                {
                    "plugin": { "name": "rate-limiting", "instance_name": "quota" }, "identifier": "a\u{1b}nn",
                    "limit_by": "consumer", "policy": "cluster", "period": "day", "window_end": 86_400,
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
PLUGIN                SERVICE  ROUTE  IDENTIFIER  BY        POLICY   PERIOD       ENDS                  LIMIT  CREDIT  USED  REMAINING
quota                 api      -      ann         consumer  cluster  day          1970-01-02T00:00:00Z    300      50   150        150
concurrency-limiting  -        -      ann         consumer  local    in progress  -                         5       0     1          4

no answer from syd: requests to these nodes may be missing
";
        assert_eq!(format_usage(&document), expected);
    }
}
