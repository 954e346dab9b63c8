//! `tidegate usage`: prints the usage that `metering` has recorded in a period.

use std::array;

use tidegate_admin::answers::usage_report::{UsageReport, UsageReportRow};
use uuid::Uuid;

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::ReportOptions;
use crate::cli::limits::export::{self, UsageListing, format_standing};
use crate::cli::terminal::{cell, printable, table};

const COLUMNS: [&str; 13] = [
    "CONSUMER",
    "CREDENTIAL",
    "SERVICE",
    "ROUTE",
    "REGION",
    "TIME",
    "REQUESTS",
    "REFUSED",
    "UNITS",
    "INPUT TOKENS",
    "OUTPUT TOKENS",
    "ESTIMATED",
    "FAILED",
];
/// Number of the first columns, which name a row. The others have counts.
const TEXT_COLUMNS: usize = 6;

pub(crate) async fn run(global: &GlobalOptions, options: &ReportOptions) -> Result<(), String> {
    let ReportOptions { from, to, by, consumer, service, route, columns, export } = options;
    let by = (!by.is_empty()).then(|| by.join(","));
    let named = [
        ("from", from),
        ("to", to),
        ("by", &by),
        ("consumer", consumer),
        ("service", service),
        ("route", route),
        ("columns", columns),
    ];
    export::run::<UsageReport>(global, export, &named).await
}

impl UsageListing for UsageReport {
    type Row = UsageReportRow;
    const PATH: &'static str = "/usage/report";

    fn is_final(&self) -> bool {
        self.is_final
    }

    fn format(&self, rows: &[UsageReportRow]) -> String {
        let standing = format_standing(self.is_final, &self.missing, &self.pending);
        format!("{}\nfrom {} to {}\n{standing}", format_rows(rows), printable(&self.from), printable(&self.to))
    }
}

/// Returns a table with the columns in which some row has a value.
fn format_rows(rows: &[UsageReportRow]) -> String {
    if rows.is_empty() {
        return "The plugin metering has recorded nothing in this period.\n".to_owned();
    }

    let rows: Vec<_> = rows.iter().map(values).collect();
    let is_shown = |column: usize| rows.iter().any(|row| row[column].is_some());
    let header: [&str; COLUMNS.len()] = array::from_fn(|column| if is_shown(column) { COLUMNS[column] } else { "" });
    let cells = rows.iter().map(|row| {
        array::from_fn(|column| match &row[column] {
            None if column >= TEXT_COLUMNS => "0".to_owned(),
            value => cell(value),
        })
    });
    table(header, TEXT_COLUMNS, cells)
}

/// Returns the values of a row by column. Zero tokens or failures are no value.
fn values(row: &UsageReportRow) -> [Option<String>; COLUMNS.len()] {
    let id = |id: Option<Uuid>| id.map(|id| id.to_string());
    let if_any = |count: u64| (count > 0).then(|| count.to_string());
    [
        row.username.clone().or_else(|| row.custom_id.clone()).or_else(|| id(row.consumer_id)),
        id(row.credential_id.flatten()),
        row.service.clone().flatten().or_else(|| id(row.service_id.flatten())),
        row.route.clone().flatten().or_else(|| id(row.route_id.flatten())),
        row.region.clone(),
        row.hour.clone().or_else(|| row.day.clone()),
        Some(row.requests.to_string()),
        Some(row.refused.to_string()),
        Some(row.units.to_string()),
        if_any(row.prompt_tokens),
        if_any(row.completion_tokens),
        if_any(row.estimated_tokens),
        if_any(row.failed),
    ]
}
