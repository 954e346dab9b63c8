-- The view of the credentials of mtls-auth, as in 0003_views.sql: named after the kind, or tidegate_KIND if the name is
-- taken.

DO $$
DECLARE
    kind constant text := 'mtls_auth_credentials';
BEGIN
    EXECUTE format(
        'CREATE VIEW %I AS SELECT id, doc ->> ''subject_name'' AS subject_name,
             (doc -> ''ca_certificate'' ->> ''id'')::uuid AS ca_certificate_id,
             (doc -> ''consumer'' ->> ''id'')::uuid AS consumer_id, doc -> ''tags'' AS tags,
             to_timestamp((doc ->> ''created_at'')::double precision) AS created_at, doc
         FROM entities WHERE kind = %L',
        CASE WHEN to_regclass(quote_ident(current_schema()) || '.' || kind) IS NULL THEN kind ELSE 'tidegate_' || kind END,
        kind);
END
$$;
