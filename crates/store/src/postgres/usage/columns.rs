//! The arrays of a row of `usage_pieces`, with one element for each entry and hour.

use tidegate_limits::meter::entry::{UsageCounts, UsageEntry, UsageKey, UsageNames};
use tokio_postgres::Row;
use tokio_postgres::types::{ToSql, Type};
use uuid::Uuid;

/// The columns in the order of `parameters` and `read`.
pub(super) const NAMES: &str = "consumers, credentials, services, usernames, custom_ids, service_names, hours, \
     requests, refused, units, prompt_tokens, completion_tokens, costs";

pub(super) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

#[derive(Default)]
pub(super) struct PieceColumns {
    ids: [Vec<Uuid>; 3],
    names: [Vec<Option<String>>; 3],
    hours: Vec<i16>,
    counts: [Vec<i64>; 6],
}

impl PieceColumns {
    pub(super) fn len(&self) -> usize {
        self.hours.len()
    }

    pub(super) fn add(&mut self, UsageEntry { key, names, hours }: &UsageEntry) {
        for (hour, it) in hours {
            push(&mut self.ids, [key.consumer, key.credential, key.service]);
            // PostgreSQL's texts cannot have this character.
            let names = [&names.username, &names.custom_id, &names.service];
            push(&mut self.names, names.map(|name| name.as_ref().map(|name| name.replace('\0', "\u{fffd}"))));
            self.hours.push((*hour).into());
            let counts = [it.requests, it.refused, it.units, it.prompt_tokens, it.completion_tokens, it.cost];
            push(&mut self.counts, counts.map(|count| i64::try_from(count).unwrap_or(i64::MAX)));
        }
    }

    pub(super) fn parameters(&self) -> Vec<Parameter<'_>> {
        let mut parameters: Vec<Parameter<'_>> = Vec::new();
        self.ids.iter().for_each(|column| parameters.push((column, Type::UUID_ARRAY)));
        self.names.iter().for_each(|column| parameters.push((column, Type::TEXT_ARRAY)));
        parameters.push((&self.hours, Type::INT2_ARRAY));
        self.counts.iter().for_each(|column| parameters.push((column, Type::INT8_ARRAY)));
        parameters
    }

    /// Reads the entries of a row that begins with these columns.
    pub(super) fn read(row: &Row) -> Result<Vec<UsageEntry>, tokio_postgres::Error> {
        let mut columns = Self { hours: row.try_get(6)?, ..Self::default() };
        for at in 0..3 {
            (columns.ids[at], columns.names[at]) = (row.try_get(at)?, row.try_get(3 + at)?);
        }
        for at in 0..6 {
            columns.counts[at] = row.try_get(7 + at)?;
        }
        let mut entries = Vec::<UsageEntry>::new();
        for (at, hour) in columns.hours.iter().enumerate() {
            let [consumer, credential, service] = elements(&columns.ids, at);
            let key = UsageKey { consumer, credential, service };
            if entries.last().is_none_or(|last| last.key != key) {
                let [username, custom_id, service] = elements(&columns.names, at);
                entries.push(UsageEntry { key, names: UsageNames { username, custom_id, service }, hours: Vec::new() });
            }
            let [requests, refused, units, prompt_tokens, completion_tokens, cost] =
                elements(&columns.counts, at).map(i64::unsigned_abs);
            let counts = UsageCounts { requests, refused, units, prompt_tokens, completion_tokens, cost };
            if let Some(entry) = entries.last_mut() {
                entry.add(hour.rem_euclid(24) as u8, &counts);
            }
        }
        Ok(entries)
    }
}

fn push<T, const N: usize>(columns: &mut [Vec<T>; N], values: [T; N]) {
    columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
}

fn elements<T: Clone + Default, const N: usize>(columns: &[Vec<T>; N], at: usize) -> [T; N] {
    columns.each_ref().map(|column| column.get(at).cloned().unwrap_or_default())
}
