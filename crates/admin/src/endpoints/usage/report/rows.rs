//! The rows of a report, in JSON and in CSV.

use serde::ser::{Serialize, Serializer};
use tidegate_limits::meter::entry::{COST_SCALE, HOUR_S};
use tidegate_limits::metering::report::{ReportQuery, UsageGroup, UsageSum};
use uuid::Uuid;

use crate::endpoints::usage::report::arguments::timestamp;

/// Without this mark, spreadsheets read the file in the encoding of their system.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// `contract::usage_report` describes the members.
pub(crate) struct ReportRow {
    pub group: UsageGroup,
    pub sum: UsageSum,
    pub query: ReportQuery,
}

#[derive(serde::Serialize)]
#[serde(untagged)]
enum ReportCell<'a> {
    Id(Option<Uuid>),
    Name(Option<&'a str>),
    Time(String),
    Count(u64),
    Cost(f64),
}

impl ReportRow {
    /// Returns the first line of a CSV.
    pub(super) fn csv_head(query: ReportQuery) -> String {
        let row = Self { group: UsageGroup::default(), sum: UsageSum::default(), query };
        format!("{BYTE_ORDER_MARK}{}\r\n", Vec::from_iter(row.cells().map(|(name, _)| name)).join(","))
    }

    pub(super) fn write_csv(&self, csv: &mut String) {
        for (at, (_, cell)) in self.cells().enumerate() {
            csv.extend((at > 0).then_some(','));
            csv.push_str(&match cell {
                ReportCell::Id(id) => id.map(|id| id.to_string()).unwrap_or_default(),
                ReportCell::Name(name) => name.map(csv_text).unwrap_or_default(),
                ReportCell::Time(time) => time,
                ReportCell::Count(count) => count.to_string(),
                ReportCell::Cost(cost) => cost.to_string(),
            });
        }
        csv.push_str("\r\n");
    }

    fn cells(&self) -> impl Iterator<Item = (&'static str, ReportCell<'_>)> {
        let Self { group, sum: UsageSum { names, counts, .. }, query } = self;
        let id = |id: Uuid| ReportCell::Id(Some(id).filter(|id| !id.is_nil()));
        let start = timestamp(group.start_s);
        let cells = [
            ("consumer_id", Some(id(group.consumer))),
            ("username", Some(ReportCell::Name(names.username.as_deref()))),
            ("custom_id", Some(ReportCell::Name(names.custom_id.as_deref()))),
            ("credential_id", query.by_credential.then(|| id(group.credential))),
            ("service_id", query.by_service.then(|| id(group.service))),
            ("service", query.by_service.then_some(ReportCell::Name(names.service.as_deref()))),
            ("region", query.by_region.then_some(ReportCell::Name(Some(&group.region)))),
            ("day", query.step_s.map(|_| ReportCell::Time(start.strftime("%F").to_string()))),
            ("hour", (query.step_s == Some(HOUR_S)).then(|| ReportCell::Time(start.to_string()))),
            ("requests", Some(ReportCell::Count(counts.requests))),
            ("refused", Some(ReportCell::Count(counts.refused))),
            ("units", Some(ReportCell::Count(counts.units))),
            ("prompt_tokens", Some(ReportCell::Count(counts.prompt_tokens))),
            ("completion_tokens", Some(ReportCell::Count(counts.completion_tokens))),
            ("cost", Some(ReportCell::Cost(counts.cost as f64 / COST_SCALE))),
        ];
        cells.into_iter().filter_map(|(name, cell)| Some((name, cell?)))
    }
}

impl Serialize for ReportRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.cells())
    }
}

/// Returns a name as a field of a CSV. One that a spreadsheet would take for a formula gets an apostrophe before it.
fn csv_text(name: &str) -> String {
    let signs = ['=', '+', '-', '@', '\u{ff1d}', '\u{ff0b}', '\u{ff0d}', '\u{ff20}'];
    let is_formula = name.starts_with(char::is_control) || name.trim_start().starts_with(signs);
    let text = if is_formula { format!("'{name}") } else { name.to_owned() };
    if text.contains([',', ';', '"', '\t', '\r', '\n']) { format!("\"{}\"", text.replace('"', "\"\"")) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text() {
        for (name, field) in [
            ("Zoë", "Zoë"),
            ("a,b", "\"a,b\""),
            ("two\nlines", "\"two\nlines\""),
            ("=1+1", "'=1+1"),
            (" @SUM(A1)", "' @SUM(A1)"),
            ("-2", "'-2"),
            ("\t+1", "\"'\t+1\""),
            ("=HYPERLINK(\"x\")", "\"'=HYPERLINK(\"\"x\"\")\""),
        ] {
            assert_eq!(csv_text(name), field);
        }
    }
}
