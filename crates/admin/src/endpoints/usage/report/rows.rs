//! The rows of a report, in JSON and in CSV.

use tidegate_limits::meter::entry::{COST_SCALE, HOUR_S};
use tidegate_limits::metering::report::{ReportQuery, UsageGroup, UsageSum};
use uuid::Uuid;

use crate::answers::usage_report::UsageReportRow;
use crate::endpoints::usage::report::arguments::timestamp;

/// Without this mark, spreadsheets read the file in the encoding of their system.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// The sum of one group, with the query that selects its columns.
pub(super) struct ReportRow {
    pub group: UsageGroup,
    pub sum: UsageSum,
    pub query: ReportQuery,
}

impl ReportRow {
    /// Returns the first line of a CSV.
    pub(super) fn csv_head(query: ReportQuery) -> String {
        let row = Self { group: UsageGroup::default(), sum: UsageSum::default(), query };
        format!("{BYTE_ORDER_MARK}{}\r\n", Vec::from_iter(csv_fields(row.shown()).map(|(name, _)| name)).join(","))
    }

    pub(super) fn write_csv(&self, csv: &mut String) {
        for (at, (_, field)) in csv_fields(self.shown()).enumerate() {
            csv.extend((at > 0).then_some(','));
            csv.push_str(&field);
        }
        csv.push_str("\r\n");
    }

    pub(super) fn shown(&self) -> UsageReportRow {
        let Self { group, sum: UsageSum { names, counts, .. }, query } = self;
        let id = |id: Uuid| Some(id).filter(|id| !id.is_nil());
        let start = timestamp(group.start_s);

        UsageReportRow {
            consumer_id: id(group.consumer),
            username: names.username.clone(),
            custom_id: names.custom_id.clone(),
            credential_id: query.by_credential.then(|| id(group.credential)),
            service_id: query.by_service.then(|| id(group.service)),
            service: query.by_service.then(|| names.service.clone()),
            region: query.by_region.then(|| group.region.clone()),
            day: query.step_s.map(|_| start.strftime("%F").to_string()),
            hour: (query.step_s == Some(HOUR_S)).then(|| start.to_string()),
            requests: counts.requests,
            refused: counts.refused,
            units: counts.units,
            prompt_tokens: counts.prompt_tokens,
            completion_tokens: counts.completion_tokens,
            cost: counts.cost as f64 / COST_SCALE,
        }
    }
}

/// Returns the fields of a row, each with the name of its column.
fn csv_fields(row: UsageReportRow) -> impl Iterator<Item = (&'static str, String)> {
    let id = |id: Option<Uuid>| id.map(|id| id.to_string()).unwrap_or_default();
    let name = |name: Option<String>| name.as_deref().map(csv_text).unwrap_or_default();

    let fields = [
        ("consumer_id", Some(id(row.consumer_id))),
        ("username", Some(name(row.username))),
        ("custom_id", Some(name(row.custom_id))),
        ("credential_id", row.credential_id.map(id)),
        ("service_id", row.service_id.map(id)),
        ("service", row.service.map(name)),
        ("region", row.region.as_deref().map(csv_text)),
        ("day", row.day),
        ("hour", row.hour),
        ("requests", Some(row.requests.to_string())),
        ("refused", Some(row.refused.to_string())),
        ("units", Some(row.units.to_string())),
        ("prompt_tokens", Some(row.prompt_tokens.to_string())),
        ("completion_tokens", Some(row.completion_tokens.to_string())),
        ("cost", Some(row.cost.to_string())),
    ];
    fields.into_iter().filter_map(|(column, field)| Some((column, field?)))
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
