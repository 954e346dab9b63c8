//! `tidegate usage statements`: prints what each customer's plan included in a period, and what was used.

use tidegate_admin::answers::usage_report::{StatementList, StatementRow};

use crate::cli::arguments::GlobalOptions;
use crate::cli::arguments::traffic::StatementOptions;
use crate::cli::limits::export::{self, UsageListing, format_standing};
use crate::cli::terminal::{cell, listed, printable, table};

const COLUMNS: [&str; 11] =
    ["CONSUMER", "PLAN", "LIMIT", "FROM", "TO", "INCLUDED", "CREDITED", "USED", "EXCESS", "FINAL", "EARLIER_PLANS"];
/// Number of the first columns, which name a row.
const TEXT_COLUMNS: usize = 5;

pub(crate) async fn run(global: &GlobalOptions, options: &StatementOptions) -> Result<(), String> {
    let StatementOptions { at, ended_after, consumer, plan, limit, export } = options;
    let named = [("at", at), ("ended_after", ended_after), ("consumer", consumer), ("plan", plan), ("limit", limit)];
    export::run::<StatementList>(global, export, &named).await
}

impl UsageListing for StatementList {
    type Row = StatementRow;
    const PATH: &'static str = "/usage/statements";

    fn is_final(&self) -> bool {
        self.is_final
    }

    fn format(&self, rows: &[StatementRow]) -> String {
        let table = match rows {
            [] => "No statements.\n".to_owned(),
            rows => table(header(rows), TEXT_COLUMNS, rows.iter().map(cells)),
        };
        let sentences = [&*self.notes, &*self.pending].concat();
        format!("{table}\n{}", format_standing(self.is_final, &self.missing, &sentences))
    }
}

/// Returns the header of the table. The column of earlier plans is left out unless a row has one.
fn header(rows: &[StatementRow]) -> [&'static str; COLUMNS.len()] {
    let mut header = COLUMNS;
    if rows.iter().all(|row| row.earlier_plans.is_empty()) {
        header[COLUMNS.len() - 1] = "";
    }
    header
}

fn cells(row: &StatementRow) -> [String; COLUMNS.len()] {
    let name = row.username.as_deref().or(row.custom_id.as_deref());
    [
        name.map_or_else(|| row.consumer_id.to_string(), printable),
        cell(&row.plan),
        printable(&row.limit_name),
        printable(&row.starts_at),
        printable(&row.ends_at),
        row.included.to_string(),
        row.credited.to_string(),
        row.used.to_string(),
        row.excess.to_string(),
        if row.is_final { "yes" } else { "no" }.to_owned(),
        listed(&row.earlier_plans),
    ]
}
