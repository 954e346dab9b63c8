//! Settings of PostgreSQL that are given without `database`. Kong would use PostgreSQL, and tidegate uses the embedded store.

use std::collections::BTreeMap;
use std::path::Path;

use tidegate_store::postgres::ConnectionParameters;

use crate::settings::database::{Database, PostgresSettings};
use crate::settings::raw::RawSettings;
use crate::settings::reader::SettingsReader;
use crate::settings::{database_url, table};

#[derive(Clone, Debug)]
pub(crate) struct UnusedPostgres {
    /// The first of these settings.
    pub name: &'static str,
    /// What the node would use with `database = postgres`.
    pub settings: PostgresSettings,
    pub parameters: ConnectionParameters,
}

impl UnusedPostgres {
    /// Mistakes in the settings are left unreported, because they have no effect.
    pub(super) fn find(raw: &RawSettings, environment: &BTreeMap<String, String>, prefix: &Path) -> Option<Self> {
        let names = table::PROPERTIES.iter().map(|property| property.name);
        let mut given =
            names.filter(|name| (name.starts_with("pg_") || *name == "database_url") && raw.text(name).is_some());
        let name = given.next().filter(|_| raw.text("database").is_none())?;

        let raw = raw.with_text("database", "postgres");
        let mut reader = SettingsReader::new(&raw, environment, Vec::new());
        let parameters = database_url::apply(&mut reader, &raw, environment, prefix);
        let Database::Postgres(settings) = Database::read(&mut reader) else { return None };
        Some(Self { name, settings, parameters })
    }

    pub(crate) fn sentence(&self) -> String {
        format!(
            "{} is set but database is not, so the embedded store is used: set database = postgres to use PostgreSQL, \
             or else database = embedded",
            self.name
        )
    }
}
