//! The page of language models: tokens and cost by model and by consumer.

use maud::{Markup, html};
use serde_json::Value;

use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::{self, items, number, string, units};
use crate::console::visit::Visit;
use crate::message::query::link;

/// Number of rows in each table.
const ROWS_MAX: usize = 50;
/// The choices of the argument `hours` with their names. The last is the default.
const PERIODS: [(&str, &str); 3] = [("1", "This hour"), ("6", "6 hours"), ("24", "24 hours")];

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let hours = visit.argument("hours").unwrap_or(PERIODS[2].0);
    let report = format!("{}&size={ROWS_MAX}", link("/cluster/models", &[("hours", Some(hours))]));
    let report = visit.shared(&report).await?;
    let total = &report["total"];
    let count = |name: &str| units::count(number(&total[name]));
    let content = html! {
        div #models .stack data-live {
            (parts::missing_nodes(&report))
            @if items(&report["models"]).is_empty() {
                (parts::empty("No calls in this period", html! { "Add the plugin " code { "ai-proxy" } " to a route." }))
            } @else {
                div #figures .stats {
                    (parts::stat("Calls", count("requests"), "that a provider has answered"))
                    (parts::stat("Prompt tokens", count("prompt_tokens"), format!("{} cached", count("cached_tokens"))))
                    (parts::stat("Completion tokens", count("completion_tokens"), format!("{} for reasoning", count("reasoning_tokens"))))
                    (parts::stat("Cost", cost(total), "by the configured prices"))
                }
                (parts::card("By model", by_model(items(&report["models"]))))
                (parts::card("By consumer", by_consumer(items(&report["consumers"]))))
            }
        }
    };
    let tab = |(value, name)| (name, link("/console/models", &[("hours", Some(value))]), value == hours);
    Ok(Page::new(Section::Models, "Models", content).actions(parts::tabs("Period", &PERIODS.map(tab))).live())
}

fn by_model(rows: &[Value]) -> Markup {
    let rows = html! {
        @for row in rows { tr { th scope="row" { (parts::name(string(&row["model"]))) } (cells(row)) } }
    };
    parts::table("By model", &["Model", "Provider", ">Calls", ">Prompt", ">Completion", ">Cost"], rows)
}

fn by_consumer(rows: &[Value]) -> Markup {
    let rows = html! {
        @for row in rows {
            tr {
                th scope="row" {
                    @if let Some(id) = row["consumer"]["id"].as_str() {
                        a href={ "/console/config/consumers/" (id) } { (parts::name(row["consumer"]["name"].as_str().unwrap_or(id))) }
                    } @else {
                        span.muted.nowrap { "No consumer" }
                    }
                }
                td { (parts::name(string(&row["model"]))) }
                (cells(row))
            }
        }
    };
    parts::table("By consumer", &["Consumer", "Model", "Provider", ">Calls", ">Prompt", ">Completion", ">Cost"], rows)
}

/// Returns the cells with the provider and the usage of a row.
fn cells(row: &Value) -> Markup {
    html! {
        td.muted { (parts::name(string(&row["provider"]))) }
        @for name in ["requests", "prompt_tokens", "completion_tokens"] {
            td.num { (units::count(number(&row["usage"][name]))) }
        }
        td.num { (cost(&row["usage"])) }
    }
}

fn cost(usage: &Value) -> String {
    format!("{:.4}", usage["cost"].as_f64().unwrap_or_default())
}
