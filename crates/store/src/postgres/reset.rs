//! Drops the objects that tidegate's migrations have created, in one transaction.
//!
//! The schema may also have tables of Kong or of the user. So each object is dropped by its name and without `CASCADE`:
//! if an object of the user depends on one, nothing is dropped.

use tidegate_entity::Kind;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::StoreError;
use crate::postgres::connect::PostgresConnector;
use crate::postgres::error::{PostgresError, within};
use crate::postgres::migrate::{LIMIT, begin};
use crate::postgres::options::{PostgresAccess, PostgresOptions, quoted};
use crate::postgres::schema::{ADDITIONS, MIGRATIONS, Migration, REQUIRED, created};

const USAGE_VIEWS: [&str; 3] = ["usage", "usage_by_route", "usage_statements"];
/// Selects the views of the current schema that read one of the tables `$1`.
const VIEWS: &str = "SELECT DISTINCT reader.relname::text FROM pg_depend \
     JOIN pg_rewrite ON classid = 'pg_rewrite'::regclass AND pg_rewrite.oid = objid \
     JOIN pg_class reader ON reader.oid = ev_class AND reader.relkind = 'v' \
     WHERE reader.relnamespace = to_regnamespace(quote_ident(current_schema())) \
     AND refobjid IN (SELECT to_regclass(name) FROM unnest($1) AS name)";

/// Drops tidegate's tables, views and functions. Returns whether the schema had them.
pub async fn reset(access: PostgresAccess) -> Result<bool, StoreError> {
    let connector = PostgresConnector::new(access)?;
    let connection = connector.connect().await?;
    Ok(within(LIMIT, run(&connection.client, &connector.options)).await?)
}

async fn run(client: &Client, options: &PostgresOptions) -> Result<bool, PostgresError> {
    let (schema, status) = begin(client, options).await?;
    if !status.is_bootstrapped() {
        return Ok(false);
    }
    if status.pending.is_empty() {
        refuse_newer_additions(client).await?;
    }

    let applied = Vec::from_iter(MIGRATIONS.iter().filter(|migration| status.applied.contains(&migration.title())));
    let mut tables = created(&applied, "CREATE TABLE ");
    tables.extend([REQUIRED, ADDITIONS]);
    let rows = client.query_typed(VIEWS, &[(&tables, Type::TEXT_ARRAY)]).await?;
    let mut views = rows.iter().map(|row| row.try_get(0)).collect::<Result<Vec<&str>, _>>()?;
    views.retain(|view| is_own_view(view, &applied));

    let functions = created(&applied, "CREATE FUNCTION ");
    for (sort, names) in [("VIEW", views), ("TABLE", tables), ("FUNCTION", functions)] {
        let names = Vec::from_iter(names.iter().map(|name| format!("{}.{}", quoted(&schema), quoted(name))));
        if !names.is_empty() {
            client.batch_execute(&format!("DROP {sort} IF EXISTS {}", names.join(", "))).await.map_err(explain)?;
        }
    }
    client.batch_execute("COMMIT").await?;
    Ok(true)
}

/// The tables of a later release would stay behind, and make its next bootstrap fail.
async fn refuse_newer_additions(client: &Client) -> Result<(), PostgresError> {
    let last = MIGRATIONS.last().map_or(0, |migration| migration.number);
    if client.query_typed(&format!("SELECT number FROM {ADDITIONS} WHERE number > {last}"), &[]).await?.is_empty() {
        return Ok(());
    }
    Err(PostgresError::schema("the database has migrations of a newer tidegate: reset it with that version"))
}

/// Whether one of the migrations creates this view. They have its name in quotes.
fn is_own_view(view: &str, migrations: &[&Migration]) -> bool {
    let name = view.strip_prefix("tidegate_").unwrap_or(view);
    let is_known = USAGE_VIEWS.contains(&name) || Kind::all().iter().any(|kind| kind.name == name);
    is_known && migrations.iter().any(|migration| migration.sql.split(['\'', '"']).any(|text| text == name))
}

fn explain(error: tokio_postgres::Error) -> PostgresError {
    match error.as_db_error().filter(|error| *error.code() == SqlState::DEPENDENT_OBJECTS_STILL_EXIST) {
        Some(cause) => PostgresError::schema(format!(
            "nothing was reset, because objects that tidegate has not created depend on its own: {}: drop them first",
            cause.detail().unwrap_or_default()
        )),
        None => error.into(),
    }
}
