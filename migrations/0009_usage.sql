-- The usage that the plugin metering records. Read it through the view at the end; the tables may change.

-- The usage of one process on one day, as specified in proto/README.md.
CREATE TABLE usage_parts (
    day date,
    process bigint,
    region text NOT NULL,
    head bytea NOT NULL,
    version bigint NOT NULL,
    -- The version at which the part was last stored whole, and the number of increments since.
    base bigint NOT NULL,
    increments integer NOT NULL,
    is_folded boolean NOT NULL,
    PRIMARY KEY (day, process)
);

-- A part is the sum of its pieces. Arrays, because they are compressed and need no index entry for each element.
CREATE TABLE usage_pieces (
    day date,
    process bigint,
    version bigint,
    place integer,
    consumers uuid[] NOT NULL,
    credentials uuid[] NOT NULL,
    services uuid[] NOT NULL,
    usernames text[] NOT NULL,
    custom_ids text[] NOT NULL,
    service_names text[] NOT NULL,
    hours smallint[] NOT NULL,
    requests bigint[] NOT NULL,
    refused bigint[] NOT NULL,
    units bigint[] NOT NULL,
    prompt_tokens bigint[] NOT NULL,
    completion_tokens bigint[] NOT NULL,
    -- In billionths of the currency.
    costs bigint[] NOT NULL,
    PRIMARY KEY (day, process, version, place),
    FOREIGN KEY (day, process) REFERENCES usage_parts ON DELETE CASCADE
);

-- Named usage, or tidegate_usage if that name is taken.
DO $$
BEGIN
    EXECUTE format(
        $view$
        CREATE VIEW %I AS
        SELECT part.day,
            (part.day + make_interval(hours => counted.hour)) AT TIME ZONE 'UTC' AS starts_at,
            CASE WHEN part.is_folded THEN 24 ELSE 1 END AS hours,
            part.region,
            nullif(counted.consumer, %2$L) AS consumer_id, counted.username, counted.custom_id,
            nullif(counted.credential, %2$L) AS credential_id,
            nullif(counted.service, %2$L) AS service_id, counted.service_name,
            sum(counted.requests) AS requests, sum(counted.refused) AS refused, sum(counted.units) AS units,
            sum(counted.prompt_tokens) AS prompt_tokens, sum(counted.completion_tokens) AS completion_tokens,
            trim_scale(sum(counted.cost) * 0.000000001) AS cost
        FROM usage_parts AS part
        JOIN usage_pieces AS piece USING (day, process),
            unnest(piece.consumers, piece.credentials, piece.services, piece.usernames, piece.custom_ids,
                piece.service_names, piece.hours, piece.requests, piece.refused, piece.units, piece.prompt_tokens,
                piece.completion_tokens, piece.costs)
            AS counted (consumer, credential, service, username, custom_id, service_name, hour, requests, refused, units,
                prompt_tokens, completion_tokens, cost)
        GROUP BY 1, 2, 3, 4, 5, 6, 7, 8, 9, 10
        $view$,
        CASE WHEN to_regclass(quote_ident(current_schema()) || '.usage') IS NULL THEN 'usage' ELSE 'tidegate_usage' END,
        '00000000-0000-0000-0000-000000000000');
END
$$;
