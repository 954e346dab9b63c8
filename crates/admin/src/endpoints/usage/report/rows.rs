//! The rows of a report, in JSON and in CSV.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tidegate_base::order::Order;
use tidegate_counters::usage::entry::{COST_SCALE, HOUR_S};
use tidegate_limits::usage::report::{ReportPlace, ReportSelection, UsagePeriod, UsageSum};
use uuid::Uuid;

use crate::answers::usage_report::UsageReportRow;
use crate::endpoints::usage::report::arguments::timestamp;
use crate::endpoints::usage::report::csv::{CsvFields, CsvText};
use crate::endpoints::usage::report::customers::PresentConsumers;
use crate::endpoints::usage::report::listing::{BATCH_ROWS, RowSource};

pub(super) struct ReportRows {
    pub period: UsagePeriod,
    pub selection: ReportSelection,
    pub consumers: PresentConsumers,
    /// Whether a CSV has the failures and the estimates.
    pub has_all_columns: bool,
}

impl RowSource for ReportRows {
    type Place = ReportPlace;
    type Row = UsageReportRow;

    fn read(
        &self,
        after: Option<&ReportPlace>,
        size: usize,
        mut visit: impl FnMut(ReportPlace, UsageReportRow),
    ) -> Result<Option<ReportPlace>, String> {
        let sums = self.period.rows(&self.selection, after, size)?;
        let last = last_of_full(&sums, size);
        for (place, sum) in sums {
            let row = self.row(&place, sum);
            visit(place, row);
        }
        Ok(last)
    }

    fn csv_fields(&self, row: UsageReportRow, text: CsvText) -> CsvFields {
        let ReportSelection { query, by_route, .. } = self.selection;
        let id = |id: Option<Uuid>| id.map(|id| id.to_string()).unwrap_or_default();
        let further = |number: &dyn ToString| self.has_all_columns.then(|| number.to_string());

        let fields = [
            ("consumer_id", Some(id(row.consumer_id))),
            ("username", Some(text.field(row.username))),
            ("custom_id", Some(text.field(row.custom_id))),
            ("credential_id", query.by_credential.then(|| id(row.credential_id.flatten()))),
            ("service_id", query.by_service.then(|| id(row.service_id.flatten()))),
            ("service", query.by_service.then(|| text.field(row.service.flatten()))),
            ("route_id", by_route.then(|| id(row.route_id.flatten()))),
            ("route", by_route.then(|| text.field(row.route.flatten()))),
            ("region", query.by_region.then(|| text.field(row.region))),
            ("day", query.step_s.map(|_| row.day.unwrap_or_default())),
            ("hour", (query.step_s == Some(HOUR_S)).then(|| row.hour.unwrap_or_default())),
            ("requests", Some(row.requests.to_string())),
            ("refused", Some(row.refused.to_string())),
            ("units", Some(row.units.to_string())),
            ("prompt_tokens", Some(row.prompt_tokens.to_string())),
            ("completion_tokens", Some(row.completion_tokens.to_string())),
            ("cost", Some(row.cost.to_string())),
            ("failed", further(&row.failed)),
            ("failed_units", further(&row.failed_units)),
            ("estimated_tokens", further(&row.estimated_tokens)),
            ("estimated_cost", further(&row.estimated_cost)),
        ];
        fields.into_iter().filter_map(|(column, field)| Some((column, field?))).collect()
    }
}

impl ReportRows {
    /// Returns the `size` rows with the most units, and among equal ones those with the most requests. Blocks.
    pub(super) fn largest(&self, size: usize) -> Result<Vec<UsageReportRow>, String> {
        let selection = self.period.narrow_to_largest(&self.selection, size)?;
        let mut largest = Vec::new();
        let mut after = None;
        loop {
            let sums = self.period.rows(&selection, after.as_ref(), BATCH_ROWS)?;
            after = last_of_full(&sums, BATCH_ROWS);
            largest.extend(sums);
            largest.order_by_key(|(_, sum)| Reverse((sum.counts.units, sum.counts.requests)));
            largest.truncate(size);
            if after.is_none() {
                return Ok(largest.into_iter().map(|(place, sum)| self.row(&place, sum)).collect());
            }
        }
    }

    fn row(&self, place: &ReportPlace, sum: UsageSum) -> UsageReportRow {
        let ReportSelection { query, by_route, .. } = self.selection;
        let UsageSum { names, counts, doubts, route_name, .. } = sum;
        let group = &place.group;
        let id = |id: Uuid| Some(id).filter(|id| !id.is_nil());
        let is_own_service = self.selection.scope.as_ref().is_none_or(|it| it.services.contains(&group.service));
        let start = timestamp(group.start_s);
        let [username, custom_id] = self.consumers.names(group.consumer, [names.username, names.custom_id]);

        UsageReportRow {
            consumer_id: id(group.consumer),
            username,
            custom_id,
            credential_id: query.by_credential.then(|| id(group.credential)),
            service_id: query.by_service.then(|| id(group.service)),
            service: query.by_service.then_some(names.service.filter(|_| is_own_service)),
            route_id: by_route.then(|| id(place.route)),
            route: by_route.then_some(route_name),
            region: query.by_region.then(|| group.region.clone()),
            day: query.step_s.map(|_| start.strftime("%F").to_string()),
            hour: (query.step_s == Some(HOUR_S)).then(|| start.to_string()),
            requests: counts.requests,
            refused: counts.refused,
            units: counts.units,
            prompt_tokens: counts.prompt_tokens,
            completion_tokens: counts.completion_tokens,
            cost: counts.cost as f64 / COST_SCALE,
            failed: doubts.failed,
            failed_units: doubts.failed_units,
            estimated_tokens: doubts.estimated_tokens,
            estimated_cost: doubts.estimated_cost as f64 / COST_SCALE,
        }
    }
}

/// Returns the last place of a batch that has `size` rows, after which further ones may follow.
fn last_of_full(sums: &BTreeMap<ReportPlace, UsageSum>, size: usize) -> Option<ReportPlace> {
    sums.last_key_value().filter(|_| sums.len() == size).map(|(place, _)| place.clone())
}
