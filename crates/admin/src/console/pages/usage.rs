//! The page of usage: a month by day, the largest consumers, and the CSV. A consumer's page has the same for it alone.

use std::time::Duration;

use futures_util::future::{join, try_join};
use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{Span, ToSpan};
use maud::{Html, html};
use tidegate_admin_http::query::link;
use tidegate_base::clock::unix_s;
use tidegate_counters::usage::entry::UsageCounts;
use uuid::Uuid;

use crate::answers::usage_report::{UsageReport, UsageReportRow};
use crate::console::page::{ApiAnswer, Outcome, Page, Section};
use crate::console::pages::statements;
use crate::console::parts::units::{self, part};
use crate::console::parts::{self, Tone, chart};
use crate::console::visit::Visit;
use crate::endpoints::usage::report::arguments::timestamp;

/// Number of rows in the table.
const ROWS_MAX: &str = "20";
/// Maximum time for which the page of a consumer waits for its usage.
const CARD_WAIT: Duration = Duration::from_secs(1);

/// A month, of all consumers or of one.
struct UsageView {
    first: Date,
    consumer: Option<String>,
}

/// Renders `/console/usage`. The query arguments `month` and `consumer` select the usage that it shows.
pub(crate) async fn show(visit: &Visit) -> Outcome {
    let view = UsageView::of(visit)?;
    let by = if view.consumer.is_some() { "consumer,service" } else { "consumer" };
    let [days, largest] =
        [&[("by", "day")][..], &[("by", by), ("sort", "units"), ("size", ROWS_MAX)]].map(|it| view.report(it));
    let (days, largest) = try_join(visit.get::<UsageReport>(&days), visit.get::<UsageReport>(&largest)).await?;
    let total = total(&days);
    let failed = days.data.iter().map(|row| row.failed).fold(0, u64::saturating_add);
    let state = if days.is_final { "final" } else { "so far" };
    let content = html! {
        (notices(&days))
        @if days.data.is_empty() {
            (parts::empty("No usage in this month", html! { "The plugin " code { "metering" } " records it, on a service or on all." }))
        } @else {
            div #figures .stats {
                (parts::stat("Units", units::count(total.units), format!("requests by their cost, {state}")))
                (parts::stat("Requests", units::count(total.requests), "that were let through"))
                (parts::stat("Refused", units::count(total.refused), "by a limit or another plugin"))
                (parts::stat("Failed", units::count(failed), "not served, or errors of the service"))
            }
            (parts::card("Units by day", view.chart(&days)))
            (view.table(&largest.data, total.units))
        }
    };
    let tab = |months: i8| {
        let first = view.first.saturating_add(months.months());
        (
            first.strftime("%b %Y").to_string(),
            UsageView { first, consumer: view.consumer.clone() }.link("/console/usage"),
            months == 0,
        )
    };
    let tabs = if view.first < this_month() { [-1, 0, 1] } else { [-2, -1, 0] }.map(tab);
    let tabs = tabs.each_ref().map(|(name, href, is_current)| (name.as_str(), href.clone(), *is_current));
    let actions = html! { (parts::tabs("Month", &tabs)) (view.download("button small")) };
    let page = match &view.consumer {
        Some(key) => {
            let name = largest.data.first().and_then(name).unwrap_or(key);
            Page::new(Section::Usage, format!("Usage of {name}"), content).parent("Usage", "/console/usage")
        }
        None => Page::new(Section::Usage, "Usage", content),
    };
    Ok(page.lead(format!("{}, in UTC", view.first.strftime("%B %Y"))).actions(actions))
}

/// `/console/usage/csv`: the month by consumer, or that of one consumer by day and service.
pub(crate) async fn csv(visit: &Visit) -> Outcome {
    let view = UsageView::of(visit)?;
    let by = if view.consumer.is_some() { "consumer,service,day" } else { "consumer" };
    visit.download(&view.report(&[("by", by), ("format", "csv"), ("text", "spreadsheet"), ("columns", "all")])).await
}

/// Returns the statements and the current month of a consumer, if usage is recorded.
pub(super) async fn card(visit: &Visit, consumer: Uuid) -> Html {
    if !visit.handles().live.load().is_some_and(|snapshot| snapshot.limits.is_metered) {
        return Html::default();
    }
    let (statements, month) = join(statements::card(visit, consumer), month_card(visit, consumer)).await;
    html! { (statements) (month) }
}

async fn month_card(visit: &Visit, consumer: Uuid) -> Html {
    let view = UsageView { first: this_month(), consumer: Some(consumer.to_string()) };
    let days = tokio::time::timeout(CARD_WAIT, visit.get::<UsageReport>(&view.report(&[("by", "day")]))).await;
    let content = html! {
        @match days {
            Ok(Ok(days)) if days.data.is_empty() => p.muted { "No requests in this month." },
            Ok(Ok(days)) => { (notices(&days)) (view.chart(&days)) },
            Ok(Err(_)) | Err(_) => p.muted { "The other nodes or the database are slow to answer." },
        }
        div.row { a href=(view.link("/console/usage")) { "Services and earlier months" } (view.download("")) }
    };
    parts::card(&format!("Usage in {}", view.first.strftime("%B %Y")), html! { div.stack { (content) } })
}

impl UsageView {
    fn of(visit: &Visit) -> Result<Self, ApiAnswer> {
        let first = visit.argument("month").map_or(Ok(this_month()), |month| format!("{month}-01").parse());
        let first = first
            .map_err(|_| ApiAnswer::refusal(http::StatusCode::BAD_REQUEST, "month: use a month such as 2027-01"))?;
        Ok(Self { first, consumer: visit.argument("consumer").map(str::to_owned) })
    }

    fn link(&self, path: &str) -> String {
        link(
            path,
            &[("month", Some(&self.first.strftime("%Y-%m").to_string())), ("consumer", self.consumer.as_deref())],
        )
    }

    fn report(&self, further: &[(&str, &str)]) -> String {
        let [from, to] = [self.first, self.first.saturating_add(1.month())].map(|date| date.to_string());
        let period = [("from", Some(&*from)), ("to", Some(&*to)), ("consumer", self.consumer.as_deref())];
        link(
            "/usage/report",
            &Vec::from_iter(period.into_iter().chain(further.iter().map(|(name, value)| (*name, Some(*value))))),
        )
    }

    fn download(&self, class: &str) -> Html {
        html! { a class=(class) href=(self.link("/console/usage/csv")) download { "Download CSV" } }
    }

    fn chart(&self, days: &UsageReport) -> Html {
        let units_on = |date: Date| {
            let day = Some(date.to_string());
            let row = days.data.iter().find(|row| row.day == day);
            (date.strftime("%-d %b").to_string(), row.map_or(0, |row| row.units))
        };
        let dates = self.first.series(Span::new().days(1)).take(self.first.days_in_month().unsigned_abs().into());
        chart::amounts("Units by day", "units", &Vec::from_iter(dates.map(units_on)))
    }

    /// Returns the largest consumers, or the services of one.
    fn table(&self, rows: &[UsageReportRow], all_units: u64) -> Html {
        let (title, first) =
            if self.consumer.is_some() { ("By service", "Service") } else { ("Largest consumers", "Consumer") };
        let rows = html! {
            @for row in rows {
                tr {
                    th scope="row" { (self.heading(row)) }
                    td.wide { (chart::bar([(part(row.units, all_units), "accent")])) }
                    @for count in [row.units, row.requests, row.refused] { td.num { (units::count(count)) } }
                }
            }
        };
        let table = parts::table(title, &[first, "Share", ">Units", ">Requests", ">Refused"], rows);
        html! { section.card.shares { h2 { (title) } (table) } }
    }

    fn heading(&self, row: &UsageReportRow) -> Html {
        let consumer = row.consumer_id.map(|id| id.to_string());
        let view = Self { first: self.first, consumer: consumer.clone() };
        let service =
            row.service_id.flatten().map(|id| row.service.clone().flatten().unwrap_or_else(|| id.to_string()));
        html! {
            @match (&self.consumer, &service, &consumer) {
                (Some(_), None, _) => span.muted.nowrap { "No service" },
                (Some(_), Some(service), _) => (parts::name(service)),
                (None, _, None) => span.muted.nowrap { "No consumer" },
                (None, _, Some(id)) => a href=(view.link("/console/usage")) { (parts::name(name(row).unwrap_or(id))) },
            }
        }
    }
}

fn this_month() -> Date {
    Offset::UTC.to_datetime(timestamp(unix_s().unsigned_abs())).date().first_of_month()
}

fn name(row: &UsageReportRow) -> Option<&String> {
    row.username.as_ref().or(row.custom_id.as_ref())
}

fn total(report: &UsageReport) -> UsageCounts {
    let mut total = UsageCounts::default();
    for &UsageReportRow { requests, refused, units, .. } in &report.data {
        total.add(&UsageCounts { requests, refused, units, ..UsageCounts::default() });
    }
    total
}

fn notices(report: &UsageReport) -> Html {
    html! { @for sentence in report.warnings() { (parts::notice(Tone::Warn, html! { "Incomplete: " (parts::text(&sentence)) })) } }
}
