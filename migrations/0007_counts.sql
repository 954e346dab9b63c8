-- The counts of rate limits with windows of an hour and longer.

CREATE TABLE counts (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    -- A count book, as specified in proto/README.md. Nodes add small ones, and replace many by their merge.
    book bytea NOT NULL,
    at timestamptz NOT NULL DEFAULT now()
);
-- Books consist mostly of hashes, which cannot be compressed.
ALTER TABLE counts ALTER book SET STORAGE EXTERNAL;
