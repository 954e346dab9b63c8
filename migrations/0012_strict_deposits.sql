-- The rights of strict limits that nodes have left when they stopped without a peer. One later process claims each row.
CREATE TABLE strict_deposits (
    id uuid PRIMARY KEY,
    -- That of the table revision. A row of an earlier epoch has come back with a backup, and may have been claimed.
    epoch bigint NOT NULL,
    -- Null once it is claimed. The row stays for a while, so that a repeated statement changes nothing.
    parcel bytea,
    claimant uuid,
    at timestamptz NOT NULL DEFAULT now()
);
