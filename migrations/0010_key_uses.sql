-- When each API key was last used. The id is that of the entity; nodes remove the rows of deleted keys.
CREATE TABLE key_uses (
    id uuid PRIMARY KEY,
    -- The beginning of the hour.
    used_at timestamptz NOT NULL,
    written_at timestamptz NOT NULL DEFAULT now()
);

-- When a key is hashed, its earlier states in the log are overwritten.
CREATE INDEX changes_of_api_keys ON changes (id) WHERE kind = 'keyauth_credentials';
