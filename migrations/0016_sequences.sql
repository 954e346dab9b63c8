-- Logical replication copies the rows of a table, and not its sequence. So before each insertion, a sequence that is behind
-- its table is advanced. A trigger does this for every writer alike: nodes of any version, and people with psql.

-- The function has the privileges of its owner, so a temporary table of its caller must not hide one of these tables.
SELECT set_config('search_path', current_setting('search_path') || ', pg_temp', true);

-- A security definer, because a user who may insert rows needs no privilege on the sequence of an identity column.
CREATE FUNCTION tidegate_advance_sequence() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path FROM CURRENT AS $$
DECLARE
    counter regclass;
    highest bigint;
BEGIN
    -- If the tables have another owner now, a lack of privileges must not fail all writes.
    IF NOT (SELECT pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = TG_RELID) THEN
        RETURN NULL;
    END IF;

    IF TG_TABLE_NAME = 'changes' THEN
        counter := pg_get_serial_sequence('changes', 'ordinal');
        highest := (SELECT max(ordinal) FROM changes);
    ELSE
        counter := pg_get_serial_sequence('counts', 'id');
        highest := (SELECT max(id) FROM counts);
    END IF;

    IF highest > coalesce(pg_sequence_last_value(counter), 0) THEN
        -- One writer at a time, or the slower of two would set the sequence back after the other has used it. The first
        -- key of the lock is arbitrary.
        PERFORM pg_advisory_xact_lock(1953064037, counter::oid::integer);
        IF highest > coalesce(pg_sequence_last_value(counter), 0) THEN
            PERFORM setval(counter, highest);
        END IF;
    END IF;
    RETURN NULL;
END
$$;

CREATE TRIGGER advance_sequence BEFORE INSERT ON changes FOR EACH STATEMENT EXECUTE FUNCTION tidegate_advance_sequence();
CREATE TRIGGER advance_sequence BEFORE INSERT ON counts FOR EACH STATEMENT EXECUTE FUNCTION tidegate_advance_sequence();
