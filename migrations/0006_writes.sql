-- The ids of recent writes, for a node that did not get the answer to one.

CREATE TABLE writes (
    id uuid PRIMARY KEY,
    -- The revision that contains the write. Null if its node has given up on it; the row then prevents a late commit.
    number bigint,
    at timestamptz NOT NULL DEFAULT now()
);
CREATE INDEX writes_by_age ON writes (at);
