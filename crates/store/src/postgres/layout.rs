//! Finds the schemas of Kong and of tidegate in a database.
//!
//! Kong's settings lead to Kong's schema, and they must stay as they are for a way back. So with these settings, tidegate
//! uses the schema beside it that has the record of an import. That holds also after Kong's tables were dropped.

use tokio_postgres::Client;

use crate::postgres::options::{PostgresOptions, quoted};
use crate::postgres::schema::{MigrationStatus, check};

/// The schema that the first Kong of a database is imported into.
const BESIDE_KONG: &str = "tidegate";
/// Maximum length of an identifier in bytes; PostgreSQL cuts longer ones.
const NAME_LEN_MAX: usize = 63;

/// SQL condition: the row `own` of `pg_class` is Kong's table `schema_meta`.
pub(super) const IS_OF_KONG: &str = "own.relname = 'schema_meta' \
     AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = own.oid AND attname = 'subsystem')";
/// SQL condition: this user may read the table `own`.
pub(super) const IS_READABLE: &str =
    "has_schema_privilege(own.relnamespace, 'USAGE') AND has_table_privilege(own.oid, 'SELECT')";
/// The names in the search path, also those of schemas that do not exist.
const SEARCH_PATH: &str = "SELECT replace(btrim(name, ' \"'), '$user', current_user::text) \
     FROM unnest(string_to_array(current_setting('search_path'), ',')) AS name";

/// The schemas of one database.
#[derive(Default)]
pub(super) struct SchemaLayout {
    /// The schemas that Kong tries with the same settings, in order.
    path: Vec<String>,
    /// The schemas with Kong's tables that are readable or in `path`.
    pub kongs: Vec<String>,
    /// Kong's schema and tidegate's, for each import.
    pub imports: Vec<(String, String)>,
}

/// Returns the schema of tidegate's tables, and its state.
pub(super) async fn locate(
    client: &Client,
    options: &PostgresOptions,
) -> Result<(String, MigrationStatus), tokio_postgres::Error> {
    let mut status = check(client, options.schema()).await?;
    if !status.is_bootstrapped() {
        let layout = SchemaLayout::read(client, options).await?;
        if let Some(schema) = layout.imported() {
            return Ok((schema.to_owned(), check(client, schema).await?));
        }
        status.kong_schema = layout.own_kong().map(str::to_owned);
    }
    Ok((options.schema().to_owned(), status))
}

impl SchemaLayout {
    pub(super) async fn read(client: &Client, options: &PostgresOptions) -> Result<Self, tokio_postgres::Error> {
        let mut layout = Self::default();
        if options.schema.is_none() {
            for row in client.query_typed(SEARCH_PATH, &[]).await? {
                layout.path.push(row.try_get(0)?);
            }
        }
        layout.path.push(options.schema().to_owned());

        let query = format!(
            "SELECT nspname::text, {IS_OF_KONG}, {IS_READABLE} \
             FROM pg_class own JOIN pg_namespace ON pg_namespace.oid = relnamespace \
             WHERE relkind = 'r' AND ({IS_OF_KONG} OR relname = 'kong_import' \
                 AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = own.oid AND attname = 'kong_schema')) ORDER BY 1"
        );
        for row in client.query_typed(&query, &[]).await? {
            let schema: String = row.try_get(0)?;
            let is_of_kong: bool = row.try_get(1)?;
            let is_readable: bool = row.try_get(2)?;
            if is_of_kong && (is_readable || layout.path.contains(&schema)) {
                layout.kongs.push(schema);
            } else if is_readable {
                let query = format!("SELECT kong_schema FROM {}.kong_import", quoted(&schema));
                if let Some(import) = client.query_typed(&query, &[]).await?.first() {
                    layout.imports.push((import.try_get(0)?, schema));
                }
            }
        }
        Ok(layout)
    }

    /// Returns the schema in which a Kong with the same settings has its tables.
    pub(super) fn own_kong(&self) -> Option<&str> {
        self.path.iter().find(|schema| self.kongs.contains(schema)).map(String::as_str)
    }

    /// Returns the schema for the first import of this Kong.
    pub(super) fn new_schema_beside(&self, kong: &str) -> String {
        let is_taken = self.imports.iter().any(|(of, schema)| schema == BESIDE_KONG && of != kong);
        if is_taken || self.kongs.len() > 1 || kong == BESIDE_KONG { long_name(kong) } else { BESIDE_KONG.to_owned() }
    }

    /// Returns the schema into which the Kong with the same settings was imported.
    fn imported(&self) -> Option<&str> {
        for kong in &self.path {
            let names = [BESIDE_KONG.to_owned(), long_name(kong)];
            let import = self.imports.iter().find(|(of, schema)| of == kong && names.contains(schema));
            if import.is_some() || self.kongs.contains(kong) {
                return import.map(|(_, schema)| schema.as_str());
            }
        }
        None
    }
}

fn long_name(kong: &str) -> String {
    let mut name = format!("{BESIDE_KONG}_{kong}");
    while name.len() > NAME_LEN_MAX {
        name.pop();
    }
    name
}
