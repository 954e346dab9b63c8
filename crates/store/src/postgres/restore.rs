//! Keeps transactions out of a schema into which a dump is being restored.
//!
//! A restore commits step by step: tables, rows, sequences, primary keys, indexes, triggers, foreign keys. A write between
//! two steps can make a later one fail. The check is a statement of each transaction, so it needs no round trip, and holds
//! on old connections and behind a pooler.
//!
//! It does not simply demand all objects: a database also works after an operator has dropped an index, or after a restore
//! that could not create a key.

use std::sync::LazyLock;

use crate::postgres::schema::{MIGRATIONS, created};

/// SQL condition: the tables of the configuration have their primary keys, and therefore their rows.
pub(super) const HAS_CONFIGURATION: &str = "(SELECT count(*) = 4 FROM pg_index WHERE indisprimary \
     AND indrelid IN ('revision'::regclass, 'entities'::regclass, 'changes'::regclass, 'marks'::regclass))";

/// Fails the transaction during a restore, and makes a restore that begins later wait for its end. The lock is on the
/// table that a restore locks first, so the two cannot deadlock.
pub(super) static EXCLUDE_RESTORE: LazyLock<String> =
    LazyLock::new(|| statement("LOCK usage_pieces IN ACCESS SHARE MODE;"));

/// As `EXCLUDE_RESTORE`, without the lock.
pub(super) static DETECT_RESTORE: LazyLock<String> = LazyLock::new(|| statement(""));

/// The foreign key of `usage_pieces` is the last object that a dump creates, and the first that it drops.
const LACKS_LAST_OBJECT: &str =
    "NOT EXISTS (SELECT FROM pg_constraint WHERE conrelid = 'usage_pieces'::regclass AND contype = 'f')";
const CAN_GET_LAST_OBJECT: &str = "NOT EXISTS (SELECT FROM usage_pieces AS piece \
     WHERE NOT EXISTS (SELECT FROM usage_parts WHERE day = piece.day AND process = piece.process))";

/// With `--jobs`, `pg_restore` creates the objects in no fixed order. All users can read these two columns.
const RUNS_PG_RESTORE: &str = "EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE application_name = 'pg_restore' \
     AND datid = (SELECT oid FROM pg_database WHERE datname = current_database()))";

/// The tables and columns that have a sequence.
const SEQUENCES: [(&str, &str); 2] = [("changes", "ordinal"), ("counts", "id")];

/// The conditions are nested, because the server plans a condition, and checks its privileges, only when it is reached.
fn statement(lock: &str) -> String {
    let fail = |reason: &str| {
        format!("RAISE SQLSTATE '55000' USING MESSAGE = 'a restore of the database has not finished: {reason}'")
    };
    let without_keys = fail("tables lack rows or primary keys");
    let without_last_object = fail("the table usage_pieces lacks its foreign key");
    let running = fail("pg_restore is running");
    let lacks_any_object = lacks_any_object();

    format!(
        "DO $$ DECLARE has_usage boolean := has_table_privilege(to_regclass('usage_pieces'), 'SELECT'); BEGIN \
         IF has_usage THEN {lock} END IF; \
         IF NOT {HAS_CONFIGURATION} THEN {without_keys}; END IF; \
         IF has_usage THEN \
             IF {LACKS_LAST_OBJECT} THEN IF {CAN_GET_LAST_OBJECT} THEN {without_last_object}; END IF; END IF; \
         END IF; \
         IF has_function_privilege('pg_stat_get_activity(integer)', 'EXECUTE') THEN \
             IF {RUNS_PG_RESTORE} THEN IF {lacks_any_object} THEN {running}; END IF; END IF; \
         END IF; END $$"
    )
}

/// Returns the SQL condition that a key, an index, a trigger or the value of a sequence is missing.
fn lacks_any_object() -> String {
    let migrations = Vec::from_iter(MIGRATIONS);
    let tables = created(&migrations, "CREATE TABLE ");
    let occurrences = |text: &str| MIGRATIONS.iter().flat_map(|migration| migration.sql.matches(text)).count();
    let indexes = tables.len() + occurrences("CREATE INDEX ");
    let triggers = occurrences("CREATE TRIGGER ");
    let foreign_keys = occurrences(" REFERENCES ");

    let mut condition = format!(
        "(SELECT (SELECT count(*) FROM pg_index WHERE indrelid = ANY (own)) < {indexes} \
         OR (SELECT count(*) FROM pg_trigger WHERE tgrelid = ANY (own) AND NOT tgisinternal) < {triggers} \
         OR (SELECT count(*) FROM pg_constraint WHERE conrelid = ANY (own) AND contype = 'f') < {foreign_keys} \
         FROM CAST('{{{}}}' AS regclass[]) AS own)",
        tables.join(",")
    );
    for (table, column) in SEQUENCES {
        condition += &format!(
            " OR (SELECT pg_sequence_last_value(name::regclass) IS NULL AND EXISTS (SELECT FROM {table}) \
             FROM pg_get_serial_sequence('{table}', '{column}') AS name WHERE has_sequence_privilege(name, 'SELECT'))"
        );
    }
    condition
}
