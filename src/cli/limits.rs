//! `tidegate limits`: shows how much of its limits a client has used, and corrects that.

use serde_json::Value;

use crate::cli::arguments::{GlobalOptions, LimitsCommand, UsageOptions};
use crate::cli::cluster::format_limits;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{elements, json_or, print, printable, table};

const COLUMNS: [&str; 10] =
    ["PLUGIN", "IDENTIFIER", "BY", "POLICY", "PERIOD", "ENDS", "LIMIT", "CREDIT", "USED", "REMAINING"];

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
        None if arguments.is_empty() => (admin.get("/cluster/limits", &[]).await?, format_limits),
        None => (admin.get("/usage", &arguments).await?, format_usage),
        Some(path) => {
            let form = form_urlencoded::Serializer::new(String::new()).extend_pairs(&arguments).finish();
            (admin.post(path, "application/x-www-form-urlencoded", form).await?, format_usage)
        }
    };
    print(&json_or(options.json, &response.json()?, format));
    Ok(())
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

/// Formats the response of `GET /usage` as a table.
fn format_usage(document: &Value) -> String {
    let rows = elements(&document["data"]);
    if rows.is_empty() {
        return "No limit counts such requests\n".to_owned();
    }
    let mut text = table(COLUMNS, 6, rows.iter().map(row));
    let missing: Vec<_> = elements(&document["missing"]).iter().map(printable).collect();
    if !missing.is_empty() {
        text += &format!("\nno answer from {}: requests to these nodes may be missing\n", missing.join(", "));
    }
    text
}

fn row(row: &Value) -> [String; 10] {
    let (plugin, text) = (&row["plugin"], |name: &str| printable(&row[name]));
    let number = |name: &str| row[name].as_u64().unwrap_or(0).to_string();
    let end = row["window_end"].as_i64().and_then(|end| jiff::Timestamp::from_second(end).ok());
    [
        printable(if plugin["instance_name"].is_null() { &plugin["name"] } else { &plugin["instance_name"] }),
        if row["unit"].is_null() { text("identifier") } else { format!("{} ({})", text("identifier"), text("unit")) },
        text("limit_by"),
        text("policy"),
        if row["period"].is_null() { "in progress".to_owned() } else { text("period") },
        end.map_or("-".to_owned(), |end| end.to_string()),
        number("limit"),
        number("credit"),
        number("used"),
        number("remaining"),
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
PLUGIN                IDENTIFIER  BY        POLICY   PERIOD       ENDS                  LIMIT  CREDIT  USED  REMAINING
quota                 ann         consumer  cluster  day          1970-01-02T00:00:00Z    300      50   150        150
concurrency-limiting  ann         consumer  local    in progress  -                         5       0     1          4

no answer from syd: requests to these nodes may be missing
";
        assert_eq!(format_usage(&document), expected);
    }
}
