//! `tidegate limits`: shows how much of its limits a client has used, and corrects that.

mod diagnosis;
mod export;
mod reclaim;
pub(super) mod report;
pub(super) mod statements;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use http::StatusCode;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidegate_admin::answers::counters::{CounterList, FullCounter, with_subject};
use tidegate_admin::answers::diagnosis::ClientDiagnosis;
use tidegate_admin::answers::shared::{ClusterRows, EntityId, NamedEntity};
use tidegate_admin::answers::usage::{ConsumptionList, ConsumptionRow, CreditRow};
use tidegate_admin::answers::word::Word;
use tidegate_limits::counter::Consistency;
use uuid::Uuid;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::remote::RemoteOptions;
use crate::cli::arguments::traffic::{ConsumptionOptions, LimitsCommand};
use crate::cli::client::{NodeClient, NodeResponse};
use crate::cli::cluster::degraded;
use crate::cli::selected_node::SelectedNode;
use crate::cli::terminal::{cell, listed, on_one_line, pretty, print, print_error, printable, table, utc_time};

const USAGE_COLUMNS: [&str; 14] = [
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
    "HELD",
    "ABSENT",
    "REMAINING",
];
const MOST_USED_COLUMNS: [&str; 9] =
    ["IDENTIFIER", "BY", "SERVICE", "ROUTE", "PERIOD", "POLICY", "LIMIT", "CREDIT", "USED"];
const CREDIT_COLUMNS: [&str; 8] = ["ID", "IDENTIFIER", "BY", "PERIOD", "GIVEN", "ENDS", "STATE", "AMOUNT"];

/// The names of services and routes, by kind and id. An entity without a name has its id.
struct ScopeNames(BTreeMap<(&'static str, Uuid), String>);

/// Executes `command`. Without one, shows the counters that `shown` selects.
pub(crate) async fn run(
    global: &GlobalOptions,
    command: Option<LimitsCommand>,
    shown: ConsumptionOptions,
) -> Result<(), String> {
    let admin = |remote: &RemoteOptions| SelectedNode::new(global, remote)?.admin().cloned();
    let text = match command {
        None if arguments(&shown).is_empty() => most_used(&admin(&shown.remote)?, shown.json).await?,
        None => return look_up(&admin(&shown.remote)?, &shown).await,
        Some(LimitsCommand::Reset(options)) => correct(&admin(&options.remote)?, "/usage/reset", &options, &[]).await?,
        Some(LimitsCommand::Credit { amount, idempotency_key, options }) => {
            let mut admin = admin(&options.remote)?;
            admin.idempotency_key = idempotency_key;
            correct(&admin, "/usage/credit", &options, &[("amount", &amount.to_string())]).await?
        }
        Some(LimitsCommand::Credits(options)) => {
            let admin = admin(&options.remote)?;
            match options.json {
                true => pretty(&json!({ "data": credits::<Value>(&admin, &options).await? })),
                false => format_credits(&credits(&admin, &options).await?),
            }
        }
        Some(LimitsCommand::Reclaim { json, remote }) => reclaim::run(admin(&remote)?, json).await?,
        Some(LimitsCommand::Revoke { id, remote }) => {
            let response = admin(&remote)?.delete(&format!("/usage/credits/{id}")).await?;
            if !response.status.is_success() {
                return Err(response.failure());
            }
            "Credit revoked\n".to_owned()
        }
    };
    print(&text);
    Ok(())
}

/// Prints the counters of one client, and in text all else that may refuse it.
async fn look_up(admin: &NodeClient, options: &ConsumptionOptions) -> Result<(), String> {
    let arguments = arguments(options);
    if !options.json {
        let response = admin.get("/usage/diagnosis", &arguments).await?;
        // A node of an earlier version lacks this path.
        if response.status != StatusCode::NOT_FOUND {
            print_diagnosis(admin, response.read()?).await;
            return Ok(());
        }
    }
    print(&usage(admin, admin.get("/usage", &arguments).await?, options.json).await?);
    Ok(())
}

async fn print_diagnosis(admin: &NodeClient, mut found: ClientDiagnosis) {
    let mut list = ConsumptionList::default();
    list.data.append(&mut found.data);
    list.data.append(&mut found.shared);
    list.missing.append(&mut found.missing);
    let names = ScopeNames::fetch(admin, list.data.iter().map(|row| (row.service, row.route))).await;
    let counters = if list.data.is_empty() && !found.left_out.is_empty() {
        missing(&list.missing)
    } else {
        format_usage(&list, &names)
    };
    print(&counters);
    print_error(&diagnosis::notes(&found));
    print(&diagnosis::verdict(&found));
}

/// Sends a reset or a credit, and returns the output for the corrected counters.
async fn correct(
    admin: &NodeClient,
    path: &str,
    options: &ConsumptionOptions,
    further: &[(&str, &str)],
) -> Result<String, String> {
    let form =
        form_urlencoded::Serializer::new(String::new()).extend_pairs(arguments(options)).extend_pairs(further).finish();
    let response = admin.post(path, "application/x-www-form-urlencoded", form).await?;
    usage(admin, response, options.json).await
}

/// Returns the output for the counters of a client.
async fn usage(admin: &NodeClient, response: NodeResponse, is_json: bool) -> Result<String, String> {
    if is_json {
        return Ok(pretty(&response.json()?));
    }

    let list: ConsumptionList = response.read()?;
    let names = ScopeNames::fetch(admin, list.data.iter().map(|row| (row.service, row.route))).await;
    Ok(format_usage(&list, &names))
}

/// Returns the fullest counters of all nodes. In JSON they are the member `fullest` beside the counters of one node.
async fn most_used(admin: &NodeClient, is_json: bool) -> Result<String, String> {
    let of_node = admin.get("/cluster/limits", &[]).await?;
    let mode = of_node.read::<CounterList>()?.summary.mode;
    let of_all = admin.get("/cluster/limits/fullest", &[("size", "20")]).await?;
    if is_json {
        return of_node.json_with("fullest", of_all.json()?);
    }

    let fullest: ClusterRows<FullCounter> = of_all.read()?;
    let names = ScopeNames::fetch(admin, fullest.data.iter().map(|row| (row.service, row.route))).await;
    let rows = fullest.data.iter().map(|counter| most_used_row(counter, &names));
    let has_credits = fullest.data.iter().any(|counter| credit_of(counter) > 0);
    let columns = MOST_USED_COLUMNS.map(|name| if name == "CREDIT" && !has_credits { "" } else { name });
    Ok(table(columns, 6, rows) + &missing(&fullest.missing) + &degraded(&mode))
}

/// Returns the selected credits of all pages.
async fn credits<T: DeserializeOwned>(admin: &NodeClient, options: &ConsumptionOptions) -> Result<Vec<T>, String> {
    let mut arguments = arguments(options);
    arguments.push(("size", "1000"));
    admin.list("/usage/credits", &arguments).await
}

impl ScopeNames {
    /// Asks for the names of each pair of a service and a route.
    async fn fetch(admin: &NodeClient, scopes: impl Iterator<Item = (Option<EntityId>, Option<EntityId>)>) -> Self {
        let mut names = BTreeMap::new();
        for (kind, entity) in scopes.flat_map(|(service, route)| [("services", service), ("routes", route)]) {
            let Some(EntityId { id, .. }) = entity else { continue };
            let Entry::Vacant(entry) = names.entry((kind, id)) else { continue };

            let response = admin.get(&format!("/{kind}/{id}"), &[]).await;
            let entity: NamedEntity = response.and_then(|response| response.read()).unwrap_or_default();
            entry.insert(entity.name.unwrap_or_else(|| id.to_string()));
        }
        Self(names)
    }

    fn of(&self, kind: &'static str, entity: Option<EntityId>) -> String {
        cell(&entity.and_then(|entity| self.0.get(&(kind, entity.id)).cloned()))
    }
}

fn arguments(options: &ConsumptionOptions) -> Vec<(&'static str, &str)> {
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

fn format_credits(credits: &[CreditRow]) -> String {
    let rows = credits.iter().map(|credit| {
        let counter = &credit.counter;
        [
            credit.id.to_string(),
            with_unit(client(counter.identifier.as_deref(), credit.user.as_deref()), counter.unit.as_deref()),
            cell(&counter.limit_by),
            cell(&counter.period),
            cell(&credit.created_at.and_then(utc_time)),
            cell(&counter.window_end.and_then(utc_time)),
            printable(credit.state.as_str()),
            credit.amount.to_string(),
        ]
    });
    table(CREDIT_COLUMNS, 7, rows)
}

fn most_used_row(counter: &FullCounter, names: &ScopeNames) -> [String; 9] {
    let if_named = |text: String| if counter.limit_by.is_some() { text } else { "unknown".to_owned() };
    [
        if_named(client(counter.identifier.as_deref(), counter.user.as_deref())),
        if_named(cell(&counter.limit_by)),
        if_named(names.of("services", counter.service)),
        if_named(names.of("routes", counter.route)),
        printable(&counter.period),
        policy(&counter.policy.clone().unwrap_or_default(), counter.shadow),
        counter.limit.to_string(),
        credit_of(counter).to_string(),
        counter.counted.to_string(),
    ]
}

/// A node before 0.6.0 sends no `credit`, so only its spent part is known.
fn credit_of(counter: &FullCounter) -> u64 {
    counter.credit.max(counter.counted.saturating_sub(counter.used))
}

fn format_usage(list: &ConsumptionList, names: &ScopeNames) -> String {
    if list.data.is_empty() {
        return "No limit counts such requests\n".to_owned();
    }

    let is_empty = |column: &str| match column {
        "HELD" => list.data.iter().all(|row| row.held == 0),
        "ABSENT" => list.data.iter().all(|row| row.absent == 0),
        _ => false,
    };
    let columns = USAGE_COLUMNS.map(|name| if is_empty(name) { "" } else { name });
    let mut text = table(columns, 8, list.data.iter().map(|row| usage_row(row, names)));
    for rows in list.data.chunk_by(|one, other| one.plugin.id == other.plugin.id) {
        let plugin = &rows[0].plugin;
        if let Some(condition) = &plugin.condition {
            let name = plugin.instance_name.clone().unwrap_or_else(|| format!("{} ({})", plugin.name, plugin.id));
            text += &format!("\n{} counts only if {}\n", printable(&name), on_one_line(condition));
        }
    }
    if let Some(id) = list.id {
        text += &format!("\nid of the credit: {id}\n");
    }
    text + &missing(&list.missing)
}

fn usage_row(row: &ConsumptionRow, names: &ScopeNames) -> [String; 14] {
    [
        printable(row.plugin.instance_name.as_deref().unwrap_or(&row.plugin.name)),
        names.of("services", row.service),
        names.of("routes", row.route),
        with_unit(client(Some(&row.identifier), row.user.as_deref()), row.unit.as_deref()),
        printable(&row.limit_by),
        policy(&row.policy, row.shadow) + if row.soft { ", soft" } else { "" },
        printable(row.period.as_deref().unwrap_or("in progress")),
        cell(&row.window_end.and_then(utc_time)),
        row.limit.to_string(),
        row.credit.to_string(),
        row.spent().to_string(),
        row.held.to_string(),
        row.absent.to_string(),
        row.room().to_string(),
    ]
}

fn client(identifier: Option<&str>, user: Option<&str>) -> String {
    cell(&identifier.map(|identifier| with_subject(identifier, user)))
}

fn with_unit(identifier: String, unit: Option<&str>) -> String {
    match unit {
        Some(unit) => format!("{identifier} ({})", printable(unit)),
        None => identifier,
    }
}

fn policy(policy: &Word<Consistency>, is_shadow: bool) -> String {
    let per_node = if *policy == Consistency::Local { " (per node)" } else { "" };
    format!("{}{per_node}{}", printable(policy.as_str()), if is_shadow { ", shadow" } else { "" })
}

fn missing(nodes: &[String]) -> String {
    match nodes {
        [] => String::new(),
        _ => format!("\nno answer from {}: requests to these nodes may be missing\n", listed(nodes)),
    }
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
                    "service": { "id": Uuid::max() },
                    "limit": 300, "credit": 50, "counted": 200, "used": 150, "remaining": 150,
                },
                {
                    "plugin": { "name": "concurrency-limiting" }, "identifier": "ann", "limit_by": "consumer",
                    "policy": "local", "limit": 5, "credit": 0, "counted": 1, "used": 1, "remaining": 4,
                },
            ],
            "missing": ["syd"],
        });
        let expected = "\
PLUGIN                SERVICE  ROUTE  IDENTIFIER  BY        POLICY            PERIOD       ENDS                  LIMIT  CREDIT  USED  REMAINING
quota                 api      -      ann         consumer  cluster, shadow   day          1970-01-02T00:00:00Z    300      50   200        150
concurrency-limiting  -        -      ann         consumer  local (per node)  in progress  -                         5       0     1          4

no answer from syd: requests to these nodes may be missing
";
        let names = ScopeNames([(("services", Uuid::max()), "api".to_owned())].into());
        assert_eq!(format_usage(&serde_json::from_value(document).unwrap(), &names), expected);
    }
}
