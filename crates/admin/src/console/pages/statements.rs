//! The statements on the page of a consumer: the running period of each limit, and the one before it.

use std::time::Duration;

use futures_util::future::join_all;
use jiff::Timestamp;
use maud::{Html, html};
use tidegate_admin_http::query::link;
use tokio::time::timeout;
use uuid::Uuid;

use crate::answers::usage_report::{StatementList, StatementRow};
use crate::console::parts::{self, Tone, units};
use crate::console::visit::Visit;

/// Maximum time for which the page waits for the running periods, and again for the earlier ones.
const WAIT: Duration = Duration::from_secs(1);
const COLUMNS: [&str; 9] = ["Limit", "Plan", "From", "To", ">Included", ">Credited", ">Used", ">Excess", "State"];

/// Empty for a consumer without a plan.
pub(super) async fn card(visit: &Visit, consumer: Uuid) -> Html {
    let running = read(visit, consumer, None).await;
    if running.is_empty() {
        return Html::default();
    }
    let earlier = join_all(running.iter().map(|row| read(visit, consumer, Some(row)))).await;
    let rows = html! { @for row in running.iter().chain(earlier.iter().flatten()) { (line(row)) } };
    html! { section.card #statements { h2 { "Statements" } (parts::table("Statements", &COLUMNS, rows)) } }
}

/// Returns the rows of the running periods, or those that precede a row. The card of the usage says if nodes are slow.
async fn read(visit: &Visit, consumer: Uuid, before: Option<&StatementRow>) -> Vec<StatementRow> {
    let at = before.map(|row| (time(&row.starts_at).as_second() - 1).to_string());
    let limit = before.map(|row| row.limit_name.as_str());
    let consumer = consumer.to_string();
    let target = link("/usage/statements", &[("consumer", Some(&consumer)), ("at", at.as_deref()), ("limit", limit)]);
    match timeout(WAIT, visit.get::<StatementList>(&target)).await {
        Ok(Ok(list)) => list.data.clone(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    }
}

fn line(row: &StatementRow) -> Html {
    html! {
        tr {
            th scope="row" { (parts::name(&row.limit_name)) }
            td {
                @if let Some(plan) = &row.plan { (parts::name(plan)) } @else { span.muted { "None" } }
                @if !row.earlier_plans.is_empty() { span.below { "Earlier: " (parts::name(&row.earlier_plans.join(", "))) } }
            }
            @for bound in [&row.starts_at, &row.ends_at] { td.nowrap { (time(bound).strftime("%-d %b %Y, %H:%M UTC")) } }
            @for count in [row.included, row.credited, row.used, row.excess] { td.num { (units::count(count)) } }
            td { @if row.is_final { (parts::badge(Tone::Good, "final")) } @else { span.muted.nowrap { "so far" } } }
        }
    }
}

fn time(text: &str) -> Timestamp {
    text.parse().unwrap_or_default()
}
