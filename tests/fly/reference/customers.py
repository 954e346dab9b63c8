"""Generates databases with many customers, and keeps them as backups. An import would take minutes."""

import hashlib
import json
import shutil
from pathlib import Path

from admin import secrets
from database import Database
from day.configuration import FIRST_PLAN, key_of
from machines import REPOSITORY, App

from reference.configuration import Document
from reference.workplace import Workplace

# Only writers read the tables of keys and references. No test changes a customer beyond this number.
INDEXED_MAX = 100_000
# The number of changes that the log keeps.
LOGGED = 100_000
CREATED_AT = 1_767_225_600


def name(number: int | str) -> str:
    return f"customer-{number}"


def backup_with(count: int, document: Document, place: Workplace, app: App) -> Path:
    """Returns the backup of a database with the entities of `document`, and this many customers on the first plan."""
    statements = generating_statements(count)
    migrations = [file.read_text() for file in sorted(REPOSITORY.glob("migrations/*.sql"))]
    digest = hashlib.sha256(json.dumps([statements, document, migrations]).encode()).hexdigest()
    backup = place.cache / f"database-{count}-{digest[:12]}"
    if backup.exists():
        return backup

    database = Database(place.disk, app.network, next(app.numbers), "fra")
    app.secrets = secrets(database.url)
    app.release()
    app.import_entities(document)
    database.sql(statements)
    # Otherwise the first reader of each copy would write to all pages.
    database.sql("VACUUM (FREEZE, ANALYZE)")
    database.back_up().rename(backup)
    database.destroy()
    shutil.rmtree(database.folder)
    return backup


def generating_statements(count: int) -> str:
    """Returns the SQL that writes the rows as the Admin API would, in one revision."""
    return f"""
UPDATE revision SET number = number + 1;
-- Skips the triggers, and the checks of foreign keys.
SET session_replication_role = replica;

CREATE TEMPORARY TABLE customers AS
SELECT number, '{name("")}' || number AS name, '{key_of(name(""))}' || number AS key,
    gen_random_uuid() AS id, gen_random_uuid() AS key_id, gen_random_uuid() AS membership_id,
    (SELECT id FROM consumer_groups WHERE name = '{FIRST_PLAN}') AS group_id
FROM generate_series(0, {count - 1}) AS number;

CREATE TEMPORARY VIEW generated AS
SELECT number, entity.* FROM customers, LATERAL (VALUES
    ('consumers', id, 'username=' || name, format(
        '{{"id":"%s","created_at":{CREATED_AT},"updated_at":{CREATED_AT},"username":"%s","custom_id":null,"tags":null}}',
        id, name)),
    ('keyauth_credentials', key_id, 'key=' || key, format(
        '{{"id":"%s","created_at":{CREATED_AT},"consumer":{{"id":"%s"}},"key":"%s","tags":null}}', key_id, id, key)),
    ('consumer_group_consumers', membership_id,
        format('consumer_group,consumer={{"consumer_group":{{"id":"%s"}},"consumer":{{"id":"%s"}}}}', group_id, id),
        format('{{"id":"%s","created_at":{CREATED_AT},"consumer":{{"id":"%s"}},"consumer_group":{{"id":"%s"}}}}',
            membership_id, id, group_id))
) AS entity (kind, id, key, doc);

INSERT INTO entities (kind, id, doc) SELECT kind, id, doc::jsonb FROM generated;
INSERT INTO entity_keys SELECT kind, key, id FROM generated WHERE number < {INDEXED_MAX};
INSERT INTO entity_refs
SELECT reference.*, 'cascade' FROM customers, LATERAL (VALUES
    ('keyauth_credentials', key_id, 'consumer', 'consumers', id),
    ('consumer_group_consumers', membership_id, 'consumer', 'consumers', id),
    ('consumer_group_consumers', membership_id, 'consumer_group', 'consumer_groups', group_id)
) AS reference WHERE number < {INDEXED_MAX};

DELETE FROM changes;
INSERT INTO changes (number, kind, id, doc)
SELECT (SELECT number FROM revision), kind, id, doc::jsonb FROM generated WHERE number >= {count - LOGGED // 3};
"""
