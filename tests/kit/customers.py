"""Makes customers, each a consumer with a key and a plan: one through the Admin API, or many in SQL."""

import fcntl
import hashlib
import json
from collections.abc import Sequence
from pathlib import Path
from random import Random
from typing import Any

from kit.fly.admin import EVERYWHERE, create, secrets
from kit.fly.machines import App, Machine
from kit.processes import REPOSITORY
from kit.workplace import Workplace

FIRST_PLAN = "basic"
# Only writers read the tables of keys and references. No test changes a customer beyond this number.
INDEXED_MAX = 100_000
# The number of changes that the log keeps.
LOGGED = 100_000
CREATED_AT = 1_767_225_600


def name(number: int | str) -> str:
    return f"customer-{number}"


def names(count: int) -> list[str]:
    return [name(number) for number in range(count)]


def key_of(customer: str) -> str:
    return f"key-of-{customer}"


def by_zipf[Item](random: Random, ranked: Sequence[Item]) -> Item:
    """Draws by Zipf's law: the logarithm of the rank is uniform."""
    rank: float = (len(ranked) + 1) ** random.random()
    return ranked[int(rank) - 1]


def sign_up(machine: Machine, customer: str, each_waits: bool = False) -> None:
    """The three writes of the guide "Sell an API". All nodes confirm the last, or each."""
    query = EVERYWHERE if each_waits else ""
    create(machine, f"/consumers{query}", username=customer)
    create(machine, f"/consumers/{customer}/consumer_groups{query}", group=FIRST_PLAN)
    create(machine, f"/consumers/{customer}/key-auth{EVERYWHERE}", key=key_of(customer), hash_key=True)


def backup_with(count: int, document: dict[str, Any], place: Workplace, app: App) -> Path:
    """Returns the backup of a database with the entities of `document`, and this many customers on the first plan."""
    statements = generating_statements(count)
    migrations = [file.read_text() for file in sorted(REPOSITORY.glob("migrations/*.sql"))]
    digest = hashlib.sha256(json.dumps([statements, document, migrations]).encode()).hexdigest()
    backup = place.cache / f"database-{count}-{digest[:12]}"
    # Scripts that run at once share the backups.
    with backup.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not backup.exists():
            generate(statements, document, place, app).rename(backup)
    return backup


def generate(statements: str, document: dict[str, Any], place: Workplace, app: App) -> Path:
    database = place.create_database(app)
    app.secrets = secrets(database.url)
    app.release()
    app.import_entities(document)
    database.sql(statements)
    # Otherwise the first reader of each copy would write to all pages.
    database.sql("VACUUM (FREEZE, ANALYZE)")
    backup = database.server.back_up()
    database.destroy()
    return backup


def generating_statements(count: int) -> str:
    """Returns the SQL that writes the rows as the Admin API would, in one revision. An import would take minutes."""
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
