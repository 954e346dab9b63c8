//! The arrays of a row of `usage_pieces`, with one element for each line and hour, and then one for each note.

use std::sync::Arc;

use serde_json::Value;
use tidegate_counters::usage::context::UsageContext;
use tidegate_counters::usage::entry::{UsageCounts, UsageKey, UsageNames};
use tidegate_counters::usage::line::{UsageDoubts, UsageLine, UsageTotals};
use tidegate_limits::usage::head::PartId;
use tidegate_limits::usage::record::ContextTable;
use tokio_postgres::Row;
use tokio_postgres::types::{FromSqlOwned, Json, ToSql, Type};
use uuid::Uuid;

use crate::postgres::error::PostgresError;

/// The part whose day and process are the first two parameters.
pub(super) const PART: &str = "day = DATE '1970-01-01' + $1 AND process = $2";
/// The columns of `usage_pieces` that store lines, in the order of the table. `parameters` and `read` rely on that order.
pub(super) const NAMES: &str = "consumers, credentials, services, usernames, custom_ids, service_names, hours, \
     requests, refused, units, prompt_tokens, completion_tokens, costs, \
     contexts, context_numbers, as_of_ms, failed, failed_units, estimated_tokens, estimated_costs";

pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

#[derive(Default)]
pub(super) struct PieceColumns {
    ids: [Vec<Uuid>; 3],
    names: [Vec<Option<String>>; 3],
    hours: Vec<i16>,
    counts: [Vec<i64>; 6],
    contexts: Value,
    context_numbers: Vec<i32>,
    as_of_ms: Vec<i64>,
    /// Without the zeros at their ends.
    doubts: [Vec<i64>; 4],
}

impl PieceColumns {
    pub(super) fn of(lines: &[UsageLine]) -> Self {
        let mut columns = Self::default();
        let mut contexts = ContextTable::default();
        for line in lines {
            for (hour, totals) in &line.hours {
                columns.add(line, contexts.number(line), totals);
                columns.hours.push((*hour).into());
            }
        }
        for note in lines.iter().filter(|line| line.hours.is_empty()) {
            columns.add(note, contexts.number(note), &UsageTotals::default());
        }

        for column in &mut columns.doubts {
            column.truncate(column.iter().rposition(|count| *count != 0).map_or(0, |last| last + 1));
        }
        columns.contexts = serde_json::json!(contexts.contexts());
        columns
    }

    pub(super) fn parameters(&self) -> Vec<Parameter<'_>> {
        let mut parameters: Vec<Parameter<'_>> = Vec::new();
        parameters.extend(self.ids.iter().map(|column| (column as _, Type::UUID_ARRAY)));
        parameters.extend(self.names.iter().map(|column| (column as _, Type::TEXT_ARRAY)));
        parameters.push((&self.hours, Type::INT2_ARRAY));
        parameters.extend(self.counts.iter().map(|column| (column as _, Type::INT8_ARRAY)));
        parameters.push((&self.contexts, Type::JSONB));
        parameters.push((&self.context_numbers, Type::INT4_ARRAY));
        parameters.push((&self.as_of_ms, Type::INT8_ARRAY));
        parameters.extend(self.doubts.iter().map(|column| (column as _, Type::INT8_ARRAY)));
        parameters
    }

    /// Reads the lines of a row that begins with these columns, and sorts them.
    pub(super) fn read(row: &Row) -> Result<Vec<UsageLine>, tokio_postgres::Error> {
        let [hours] = arrays(row, 6)?;
        let [context_numbers] = arrays(row, 14)?;
        let [as_of_ms] = arrays(row, 15)?;
        let columns = Self {
            ids: arrays(row, 0)?,
            names: arrays(row, 3)?,
            hours,
            counts: arrays(row, 7)?,
            contexts: Value::Null,
            context_numbers,
            as_of_ms,
            doubts: arrays(row, 16)?,
        };
        let contexts: Option<Json<Vec<UsageContext>>> = row.try_get(13)?;
        let contexts = Vec::from_iter(contexts.into_iter().flat_map(|Json(contexts)| contexts).map(Arc::new));

        let mut lines = Vec::from_iter((0..columns.ids[0].len()).map(|at| columns.line(at, &contexts)));
        UsageLine::sort_and_merge(&mut lines);
        Ok(lines)
    }

    fn add(&mut self, line: &UsageLine, context: u32, UsageTotals { counts, doubts }: &UsageTotals) {
        let signed = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        push(&mut self.ids, [line.key.consumer, line.key.credential, line.key.service]);
        // PostgreSQL's texts cannot have this character.
        let names = [&line.names.username, &line.names.custom_id, &line.names.service];
        push(&mut self.names, names.map(|name| name.as_ref().map(|name| name.replace('\0', "\u{fffd}"))));
        self.context_numbers.push(context.cast_signed());
        self.as_of_ms.push(signed(line.as_of_ms));

        let UsageCounts { requests, refused, units, prompt_tokens, completion_tokens, cost } = *counts;
        push(&mut self.counts, [requests, refused, units, prompt_tokens, completion_tokens, cost].map(signed));
        let UsageDoubts { failed, failed_units, estimated_tokens, estimated_cost } = *doubts;
        push(&mut self.doubts, [failed, failed_units, estimated_tokens, estimated_cost].map(signed));
    }

    fn line(&self, at: usize, contexts: &[Arc<UsageContext>]) -> UsageLine {
        let [consumer, credential, service] = elements(&self.ids, at);
        let key = UsageKey { consumer, credential, service };
        let [username, custom_id, service] = elements(&self.names, at);
        let place = self.context_numbers.get(at).and_then(|number| usize::try_from(*number).ok()?.checked_sub(1));
        let context = place.and_then(|place| contexts.get(place)).cloned();
        let as_of_ms = self.as_of_ms.get(at).map_or(0, |unix_ms| unix_ms.unsigned_abs());
        let mut line = UsageLine::new(key, context, UsageNames { username, custom_id, service }, as_of_ms);

        if let Some(hour) = self.hours.get(at) {
            let [requests, refused, units, prompt_tokens, completion_tokens, cost] =
                elements(&self.counts, at).map(i64::unsigned_abs);
            let [failed, failed_units, estimated_tokens, estimated_cost] =
                elements(&self.doubts, at).map(i64::unsigned_abs);
            let counts = UsageCounts { requests, refused, units, prompt_tokens, completion_tokens, cost };
            let doubts = UsageDoubts { failed, failed_units, estimated_tokens, estimated_cost };
            line.add(hour.rem_euclid(24) as u8, &UsageTotals { counts, doubts });
        }
        line
    }
}

/// Returns the parameters of `PART`.
pub(super) fn columns_of(id: PartId) -> (i32, i64) {
    (id.day.cast_signed(), id.process.cast_signed())
}

pub(super) fn invalid(error: std::io::Error) -> PostgresError {
    PostgresError::broken(format!("a part of the usage is damaged: {error}"))
}

/// Reads neighbouring columns. One that is null has no elements.
fn arrays<T: FromSqlOwned, const N: usize>(row: &Row, first: usize) -> Result<[Vec<T>; N], tokio_postgres::Error> {
    let mut columns = [const { Vec::new() }; N];
    for (at, column) in (first..).zip(&mut columns) {
        *column = row.try_get::<_, Option<_>>(at)?.unwrap_or_default();
    }
    Ok(columns)
}

fn push<T, const N: usize>(columns: &mut [Vec<T>; N], values: [T; N]) {
    columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
}

fn elements<T: Clone + Default, const N: usize>(columns: &[Vec<T>; N], at: usize) -> [T; N] {
    columns.each_ref().map(|column| column.get(at).cloned().unwrap_or_default())
}
