-- What `tidegate migrations import-kong` has read from Kong's tables. It is written together with the entities.

-- The last import.
CREATE TABLE kong_import (
    one boolean PRIMARY KEY DEFAULT true CHECK (one),
    number bigint NOT NULL,
    kong_schema text NOT NULL,
    -- A hash of Kong's tables. Null while conflicts are open.
    digest text,
    at timestamptz NOT NULL DEFAULT now()
);

-- The base of the next merge: a JSON object with a digest of each field. An erasure of the customer sets it to null.
CREATE TABLE kong_bases (
    kind text NOT NULL,
    id uuid NOT NULL,
    customer uuid,
    digests text,
    PRIMARY KEY (kind, id)
);

-- How much of each of Kong's counters the table `counts` has received. The key is that of a count book.
CREATE TABLE kong_counts (
    key bigint NOT NULL,
    ends_s bigint NOT NULL,
    count bigint NOT NULL,
    PRIMARY KEY (key, ends_s)
);
