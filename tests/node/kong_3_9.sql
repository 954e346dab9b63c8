-- The tables of Kong 3.9 that hold configuration or counts, without constraints and indexes.
CREATE TABLE acls (
    id uuid, created_at timestamptz, consumer_id uuid, "group" text, cache_key text, tags text[], ws_id uuid
);
CREATE TABLE acme_storage (
    id uuid, key text, value text, created_at timestamptz, ttl timestamptz
);
CREATE TABLE basicauth_credentials (
    id uuid, created_at timestamptz, consumer_id uuid, username text, password text, tags text[], ws_id uuid
);
CREATE TABLE ca_certificates (
    id uuid, created_at timestamptz, cert text, tags text[], cert_digest text, updated_at timestamptz
);
CREATE TABLE certificates (
    id uuid, created_at timestamptz, cert text, key text, tags text[], ws_id uuid, cert_alt text, key_alt text,
    updated_at timestamptz
);
CREATE TABLE consumers (
    id uuid, created_at timestamptz, username text, custom_id text, tags text[], ws_id uuid, updated_at timestamptz
);
CREATE TABLE filter_chains (
    id uuid, name text, enabled boolean, route_id uuid, service_id uuid, ws_id uuid, cache_key text,
    filters jsonb[], tags text[], created_at timestamptz, updated_at timestamptz
);
CREATE TABLE hmacauth_credentials (
    id uuid, created_at timestamptz, consumer_id uuid, username text, secret text, tags text[], ws_id uuid
);
CREATE TABLE jwt_secrets (
    id uuid, created_at timestamptz, consumer_id uuid, key text, secret text, algorithm text, rsa_public_key text,
    tags text[], ws_id uuid
);
CREATE TABLE key_sets (
    id uuid, name text, tags text[], ws_id uuid, created_at timestamptz, updated_at timestamptz
);
CREATE TABLE keyauth_credentials (
    id uuid, created_at timestamptz, consumer_id uuid, key text, tags text[], ttl timestamptz, ws_id uuid
);
CREATE TABLE keys (
    id uuid, set_id uuid, name text, cache_key text, ws_id uuid, kid text, jwk text, pem jsonb, tags text[],
    created_at timestamptz, updated_at timestamptz
);
CREATE TABLE oauth2_authorization_codes (
    id uuid, created_at timestamptz, credential_id uuid, service_id uuid, code text, authenticated_userid text,
    scope text, ttl timestamptz, challenge text, challenge_method text, ws_id uuid, plugin_id uuid
);
CREATE TABLE oauth2_credentials (
    id uuid, created_at timestamptz, name text, consumer_id uuid, client_id text, client_secret text,
    redirect_uris text[], tags text[], client_type text, hash_secret boolean, ws_id uuid
);
CREATE TABLE oauth2_tokens (
    id uuid, created_at timestamptz, credential_id uuid, service_id uuid, access_token text, refresh_token text,
    token_type text, expires_in integer, authenticated_userid text, scope text, ttl timestamptz, ws_id uuid
);
CREATE TABLE parameters (
    key text, value text, created_at timestamptz
);
CREATE TABLE plugins (
    id uuid, created_at timestamptz, name text, consumer_id uuid, service_id uuid, route_id uuid, config jsonb,
    enabled boolean, cache_key text, protocols text[], tags text[], ws_id uuid, instance_name text,
    updated_at timestamptz
);
CREATE TABLE routes (
    id uuid, created_at timestamptz, updated_at timestamptz, name text, service_id uuid, protocols text[],
    methods text[], hosts text[], paths text[], snis text[], sources jsonb[], destinations jsonb[],
    regex_priority bigint, strip_path boolean, preserve_host boolean, tags text[],
    https_redirect_status_code integer, headers jsonb, path_handling text, ws_id uuid, request_buffering boolean,
    response_buffering boolean, expression text, priority bigint
);
CREATE TABLE services (
    id uuid, created_at timestamptz, updated_at timestamptz, name text, retries bigint, protocol text, host text,
    port bigint, path text, connect_timeout bigint, write_timeout bigint, read_timeout bigint, tags text[],
    client_certificate_id uuid, tls_verify boolean, tls_verify_depth smallint, ca_certificates uuid[], ws_id uuid,
    enabled boolean
);
CREATE TABLE sessions (
    id uuid, session_id text, expires integer, data text, created_at timestamptz, ttl timestamptz
);
CREATE TABLE sm_vaults (
    id uuid, ws_id uuid, prefix text, name text, description text, config jsonb, created_at timestamptz,
    updated_at timestamptz, tags text[]
);
CREATE TABLE snis (
    id uuid, created_at timestamptz, name text, certificate_id uuid, tags text[], ws_id uuid, updated_at timestamptz
);
CREATE TABLE targets (
    id uuid, created_at timestamptz, upstream_id uuid, target text, weight integer, tags text[], ws_id uuid,
    cache_key text, updated_at timestamptz
);
CREATE TABLE upstreams (
    id uuid, created_at timestamptz, name text, hash_on text, hash_fallback text, hash_on_header text,
    hash_fallback_header text, hash_on_cookie text, hash_on_cookie_path text, slots integer, healthchecks jsonb,
    tags text[], algorithm text, host_header text, client_certificate_id uuid, ws_id uuid, hash_on_query_arg text,
    hash_fallback_query_arg text, hash_on_uri_capture text, hash_fallback_uri_capture text, use_srv_name boolean,
    updated_at timestamptz
);
CREATE TABLE workspaces (
    id uuid, name text, comment text, created_at timestamptz, meta jsonb, config jsonb, updated_at timestamptz
);
CREATE TABLE schema_meta (
    key text, subsystem text, last_executed text, executed text[], pending text[]
);
CREATE TABLE ratelimiting_metrics (
    identifier text, period text, period_date timestamptz, service_id uuid, route_id uuid, value integer, ttl timestamptz
);
CREATE TABLE response_ratelimiting_metrics (
    identifier text, period text, period_date timestamptz, service_id uuid, route_id uuid, value integer
);
