-- The latest process of each node of the cluster. Of two rows of a node, the greater (incarnation, renewals, fate) wins.
CREATE TABLE cluster_members (
    node_id text PRIMARY KEY,
    address text NOT NULL,
    region text NOT NULL,
    version text NOT NULL,
    incarnation bigint NOT NULL,
    renewals bigint NOT NULL,
    -- 0: should run; 1: another node has its disk; 2: removed by an operator; 3: has left.
    fate smallint NOT NULL,
    -- The end of the process, or else a sign of life. Running nodes do not update it.
    at timestamptz NOT NULL,
    -- Hashes of the address and the instance of the database as the writer saw them. A copy elsewhere has neither, so
    -- its nodes do not look for those of the original.
    database_address bigint NOT NULL,
    database_instance bigint NOT NULL
);
