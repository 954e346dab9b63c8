-- Routes, failures and the terms of plans in the usage; statements; erased names. Read the views; the tables may change.

ALTER TABLE usage_parts
    -- Equals head while no node of an earlier release has written to the part. Such a node fills no column of this file.
    ADD COLUMN detailed_head bytea,
    -- One byte for each quarter of the day at which usage is kept apart, besides the hours of a part that is not folded.
    ADD COLUMN cuts bytea NOT NULL DEFAULT '';

ALTER TABLE usage_pieces
    -- The contexts of proto/README.md, and for each element the number of its context, from 1. Notes follow the usage, and
    -- have no element in hours, so that an earlier release does not read them.
    ADD COLUMN contexts jsonb,
    ADD COLUMN context_numbers integer[],
    ADD COLUMN as_of_ms bigint[],
    ADD COLUMN failed bigint[],
    ADD COLUMN failed_units bigint[],
    ADD COLUMN estimated_tokens bigint[],
    ADD COLUMN estimated_costs bigint[];

-- The periods that have ended by this time are final in these tables.
CREATE TABLE usage_finality (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    until timestamptz NOT NULL
);

CREATE TABLE usage_erasures (
    consumer uuid PRIMARY KEY,
    -- The first day whose pieces may still have the names; null if none has.
    next_day date DEFAULT '-infinity'
);

-- A trigger, because a node that was away stores its usage before it has received an erasure.
CREATE FUNCTION tidegate_erase_names() RETURNS trigger LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
    IF EXISTS (SELECT FROM usage_erasures WHERE consumer = ANY (NEW.consumers)) THEN
        SELECT array_agg(CASE WHEN erased.consumer IS NULL THEN line.username END ORDER BY line.place),
            array_agg(CASE WHEN erased.consumer IS NULL THEN line.custom_id END ORDER BY line.place)
        INTO NEW.usernames, NEW.custom_ids
        FROM unnest(NEW.consumers, NEW.usernames, NEW.custom_ids)
            WITH ORDINALITY AS line (consumer, username, custom_id, place)
        LEFT JOIN usage_erasures AS erased USING (consumer);
    END IF;
    RETURN NEW;
END
$$;

CREATE TRIGGER erase_names BEFORE INSERT OR UPDATE ON usage_pieces FOR EACH ROW EXECUTE FUNCTION tidegate_erase_names();

-- Each view has the prefix tidegate_ if its name is taken.
DO $$
DECLARE
    schema text := quote_ident(current_schema());
    lines text := $lines$
        unnest(piece.consumers, piece.credentials, piece.services, piece.usernames, piece.custom_ids,
            piece.service_names, piece.hours, piece.requests, piece.refused, piece.units, piece.prompt_tokens,
            piece.completion_tokens, piece.costs, piece.context_numbers, piece.as_of_ms, piece.failed,
            piece.failed_units, piece.estimated_tokens, piece.estimated_costs)
        AS line (consumer, credential, service, username, custom_id, service_name, hour, requests, refused, units,
            prompt_tokens, completion_tokens, cost, context, as_of_ms, failed, failed_units, estimated_tokens,
            estimated_cost)
    $lines$;
    -- The arguments are the name, the lines, the nil id, and further columns to group by.
    report text := $view$
        CREATE OR REPLACE VIEW %1$I AS
        SELECT part.day,
            (part.day + make_interval(mins => 15 * span.first)) AT TIME ZONE 'UTC' AS starts_at,
            (span.next - span.first + 3) / 4 AS hours,
            part.region,
            nullif(line.consumer, %3$L) AS consumer_id,
            CASE WHEN present.id IS NULL THEN line.username ELSE present.doc ->> 'username' END AS username,
            CASE WHEN present.id IS NULL THEN line.custom_id ELSE present.doc ->> 'custom_id' END AS custom_id,
            nullif(line.credential, %3$L) AS credential_id,
            nullif(line.service, %3$L) AS service_id, line.service_name,
            sum(line.requests) AS requests, sum(line.refused) AS refused, sum(line.units) AS units,
            sum(line.prompt_tokens) AS prompt_tokens, sum(line.completion_tokens) AS completion_tokens,
            trim_scale(sum(line.cost) * 0.000000001) AS cost,
            (part.day + make_interval(mins => 15 * span.next)) AT TIME ZONE 'UTC' AS ends_at,
            coalesce(sum(line.failed), 0) AS failed, coalesce(sum(line.failed_units), 0) AS failed_units,
            coalesce(sum(line.estimated_tokens), 0) AS estimated_tokens,
            trim_scale(coalesce(sum(line.estimated_cost), 0) * 0.000000001) AS estimated_cost %4$s
        FROM (
            SELECT day, process, region, ARRAY(
                SELECT get_byte(cuts, place) FROM generate_series(0, length(cuts) - 1) AS place
                UNION SELECT generate_series(0, 96, CASE WHEN is_folded THEN 96 ELSE 4 END) ORDER BY 1) AS bounds
            FROM usage_parts GROUP BY day, process
        ) AS part
        JOIN usage_pieces AS piece USING (day, process)
        CROSS JOIN LATERAL (
            SELECT array_agg(quarter) AS quarters, array_agg(route_id) AS ids, array_agg(route_name) AS names
            FROM jsonb_to_recordset(piece.contexts) AS context (quarter integer, route_id uuid, route_name text)
        ) AS contexts
        CROSS JOIN %2$s
        CROSS JOIN LATERAL (
            SELECT contexts.ids[line.context] AS route_id, contexts.names[line.context] AS route_name,
                width_bucket(4 * line.hour + coalesce(contexts.quarters[line.context], 0), part.bounds) AS bound
        ) AS own
        CROSS JOIN LATERAL (SELECT part.bounds[own.bound] AS first, part.bounds[own.bound + 1] AS next) AS span
        LEFT JOIN entities AS present ON present.kind = 'consumers' AND present.id = line.consumer
        WHERE line.hour IS NOT NULL
        GROUP BY 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 17 %4$s
    $view$;
    statements text := $view$
        CREATE VIEW %1$I AS
        SELECT total.consumer_id,
            CASE WHEN present.id IS NULL THEN total.names[2] ELSE present.doc ->> 'username' END AS username,
            CASE WHEN present.id IS NULL THEN total.names[3] ELSE present.doc ->> 'custom_id' END AS custom_id,
            nullif(chosen.terms[3], '') COLLATE "default" AS plan,
            total.limit_name, total.starts_at, total.ends_at,
            amounts.included, amounts.credited, amounts.used,
            greatest(amounts.used - amounts.included - amounts.credited, 0) AS excess,
            coalesce(total.ends_at <= (SELECT until FROM usage_finality), false) AS final
        FROM (
            -- Each array begins with the time of its line, so the greatest one is the latest.
            SELECT line.consumer AS consumer_id, terms.limit_name, terms.starts_at, terms.ends_at,
                sum(line.units) AS used,
                max(ARRAY[dated.terms[1] COLLATE "default", line.username, line.custom_id])
                    FILTER (WHERE coalesce(line.username, line.custom_id) IS NOT NULL) AS names,
                max(dated.terms) FILTER (WHERE line.hour IS NOT NULL) AS requested,
                max(dated.terms) FILTER (WHERE line.hour IS NULL AND NOT terms.is_unlisted) AS configured,
                max(ARRAY[line.as_of_ms, terms.credited, (NOT terms.is_unlisted)::integer])
                    FILTER (WHERE line.hour IS NULL) AS noted
            FROM usage_pieces AS piece
            CROSS JOIN LATERAL (
                SELECT context.number, own.*, own.period ->> 'name' AS limit_name,
                    to_timestamp((own.period ->> 'start_s')::bigint) AS starts_at,
                    to_timestamp((own.period ->> 'end_s')::bigint) AS ends_at
                FROM jsonb_array_elements(piece.contexts) WITH ORDINALITY AS context (value, number),
                    jsonb_to_recordset(context.value -> 'limits')
                    AS own (period jsonb, plan text, included bigint, credited bigint, is_unlisted boolean)
            ) AS terms
            JOIN %2$s ON line.context = terms.number AND line.consumer <> %3$L
            CROSS JOIN LATERAL (
                SELECT ARRAY[lpad(line.as_of_ms::text, 19, '0'), lpad(terms.included::text, 19, '0'),
                    coalesce(terms.plan, ''), terms.is_unlisted::text] COLLATE "C" AS terms
            ) AS dated
            GROUP BY 1, 2, 3, 4
        ) AS total
        -- The usage that an earlier release has recorded belongs to each limit of its customer and time.
        LEFT JOIN (
            SELECT line.consumer, array_agg(line.units) AS units,
                array_agg((piece.day + make_interval(hours => line.hour)) AT TIME ZONE 'UTC') AS times
            FROM usage_parts AS part JOIN usage_pieces AS piece USING (day, process) CROSS JOIN %2$s
            WHERE part.head IS DISTINCT FROM part.detailed_head AND coalesce(line.context, 0) = 0
            GROUP BY 1
        ) AS earlier ON earlier.consumer = total.consumer_id
        CROSS JOIN LATERAL (
            SELECT CASE WHEN total.requested[4] = 'true' THEN total.requested
                ELSE coalesce(total.configured, total.requested) END AS terms
        ) AS chosen
        CROSS JOIN LATERAL (
            SELECT chosen.terms[2]::bigint AS included, coalesce(total.noted[2], 0) AS credited,
                total.used + coalesce(sum(hour.units), 0) AS used
            FROM unnest(earlier.times, earlier.units) AS hour (starts_at, units)
            WHERE hour.starts_at >= date_trunc('hour', total.starts_at, 'UTC')
                AND hour.starts_at < date_trunc('hour', total.ends_at, 'UTC')
        ) AS amounts
        LEFT JOIN entities AS present ON present.kind = 'consumers' AND present.id = total.consumer_id
        WHERE chosen.terms IS NOT NULL
            AND (total.noted[3] = 1 AND total.ends_at - total.starts_at > interval '25 hours'
                OR total.requested IS NOT NULL OR amounts.used > 0 OR amounts.credited > 0)
    $view$;
    nil text := '00000000-0000-0000-0000-000000000000';
BEGIN
    EXECUTE format(report,
        CASE WHEN to_regclass(schema || '.tidegate_usage') IS NULL THEN 'usage' ELSE 'tidegate_usage' END,
        lines, nil, '');
    EXECUTE format(report,
        CASE WHEN to_regclass(schema || '.usage_by_route') IS NULL THEN '' ELSE 'tidegate_' END || 'usage_by_route',
        lines, nil, ', own.route_id, own.route_name');
    EXECUTE format(statements,
        CASE WHEN to_regclass(schema || '.usage_statements') IS NULL THEN '' ELSE 'tidegate_' END || 'usage_statements',
        lines, nil);
END
$$;
