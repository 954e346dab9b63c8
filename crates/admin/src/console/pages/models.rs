//! The page of language models: tokens and cost by model and by consumer.

use maud::{Html, html};
use tidegate_admin_http::query::link;

use crate::answers::models::{ConsumerRow, ModelFigures, ModelReport, ModelRow};
use crate::console::page::{Outcome, Page, Section};
use crate::console::parts::{self, units};
use crate::console::visit::Visit;

/// Number of rows in each table.
const ROWS_MAX: usize = 50;
/// The choices of the argument `hours` with their names. The last is the default.
const PERIODS: [(&str, &str); 3] = [("1", "This hour"), ("6", "6 hours"), ("24", "24 hours")];

pub(crate) async fn show(visit: &Visit) -> Outcome {
    let hours = visit.argument("hours").unwrap_or(PERIODS[2].0);
    let report = format!("{}&size={ROWS_MAX}", link("/cluster/models", &[("hours", Some(hours))]));
    let report = visit.shared::<ModelReport>(&report).await?;
    let total = &report.total;
    let tokens =
        |label, all, part, kind| parts::stat(label, units::count(all), format!("{} {kind}", units::count(part)));
    let content = html! {
        div #models .stack data-live {
            (parts::missing_nodes(&report.missing))
            @if report.models.is_empty() {
                (parts::empty("No calls in this period", html! { "Add the plugin " code { "ai-proxy" } " to a route." }))
            } @else {
                div #figures .stats {
                    (parts::stat("Calls", units::count(total.requests), "that a provider has answered"))
                    (tokens("Prompt tokens", total.prompt_tokens, total.cached_tokens, "cached"))
                    (tokens("Completion tokens", total.completion_tokens, total.reasoning_tokens, "for reasoning"))
                    (parts::stat("Cost", cost(total), "by the configured prices"))
                }
                (parts::card("By model", by_model(&report.models)))
                (parts::card("By consumer", by_consumer(&report.consumers)))
            }
        }
    };
    let tab = |(value, name)| (name, link("/console/models", &[("hours", Some(value))]), value == hours);
    Ok(Page::new(Section::Models, "Models", content).actions(parts::tabs("Period", &PERIODS.map(tab))).live())
}

fn by_model(rows: &[ModelRow]) -> Html {
    let rows = html! {
        @for row in rows { tr { th scope="row" { (parts::name(&row.model)) } (cells(row)) } }
    };
    parts::table("By model", &["Model", "Provider", ">Calls", ">Prompt", ">Completion", ">Cost"], rows)
}

fn by_consumer(rows: &[ConsumerRow]) -> Html {
    let rows = html! {
        @for ConsumerRow { row, consumer } in rows {
            tr {
                th scope="row" {
                    @if let Some(consumer) = consumer {
                        a href={ "/console/config/consumers/" (consumer.id) } { (parts::entity_name(consumer)) }
                    } @else {
                        span.muted.nowrap { "No consumer" }
                    }
                }
                td { (parts::name(&row.model)) }
                (cells(row))
            }
        }
    };
    parts::table("By consumer", &["Consumer", "Model", "Provider", ">Calls", ">Prompt", ">Completion", ">Cost"], rows)
}

/// Returns the cells with the provider and the usage of a row.
fn cells(row: &ModelRow) -> Html {
    html! {
        td.muted { (parts::name(&row.provider)) }
        @for count in [row.usage.requests, row.usage.prompt_tokens, row.usage.completion_tokens] {
            td.num { (units::count(count)) }
        }
        td.num { (cost(&row.usage)) }
    }
}

fn cost(usage: &ModelFigures) -> String {
    format!("{:.4}", usage.cost)
}
