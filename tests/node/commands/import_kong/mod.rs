//! `tidegate migrations import-kong` with the tables of Kong in a real PostgreSQL.

mod conversion;
mod scale;
pub mod shop;
mod side_by_side;
mod swap;

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};

use crate::commands::command::check;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, settings_of};

/// Creates the tables of Kong 3.9.
const TABLES: &str = include_str!("../../kong_3_9.sql");

/// Id of every row, whatever its table. Foreign keys refer to it, too.
const ID: &str = "6b1f1f6c-0c5e-4a0e-9d5e-2f6f0b7c9a01";

/// Time of creation: as text in the columns of Kong, and in Unix seconds in an entity.
const CREATED_AT: (&str, i64) = ("2026-11-01T00:00:00+00:00", 1_793_491_200);
/// Time of the last update, in the same two forms.
const UPDATED_AT: (&str, i64) = ("2026-11-02T00:00:00+00:00", 1_793_577_600);

/// A row of a table of Kong, and the entity that the Admin API must show for it.
struct Row {
    table: &'static str,
    /// Path of the collection in the Admin API; `None` if it does not show the kind.
    path: Option<&'static str>,
    /// Members that the row and the entity have in common.
    both: Value,
    /// Columns that the entity lacks or shows in another form.
    columns: Value,
    /// The other members of the entity.
    fields: Value,
}

impl Row {
    /// Returns the statement that inserts the row.
    fn insert(&self) -> String {
        let Self { table, both, columns, .. } = self;
        let times = json!({ "id": ID, "created_at": CREATED_AT.0, "updated_at": UPDATED_AT.0 });
        let row = merged([&times, both, columns]).to_string().replace('\'', "''");
        format!("INSERT INTO {table} SELECT * FROM json_populate_record(NULL::{table}, '{row}');\n")
    }

    fn entity(&self) -> Value {
        let is_api_key = self.table == "keyauth_credentials";
        let own = if is_api_key { json!({ "hash_key": false, "last_used_at": null }) } else { json!({}) };
        merged([&json!({ "id": ID, "created_at": CREATED_AT.1 }), &self.both, &self.fields, &own])
    }

    /// Returns the imported entity, from the Admin API if that shows the kind, else from the schema `tidegate`.
    fn imported(&self, node: &Node, database: &Database) -> Value {
        match self.path {
            Some(path) => node.read(&format!("{path}/{ID}")),
            None => {
                let query = format!("SELECT doc FROM tidegate.entities WHERE kind = '{}'", self.table);
                serde_json::from_str(&database.sql(&query)).unwrap()
            }
        }
    }
}

fn merged<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Value {
    objects.into_iter().flat_map(|object| object.as_object().unwrap().clone()).collect()
}

/// Creates a certificate and its key in PEM, and returns the SHA-256 of the certificate, too.
fn certificate(is_ca: bool) -> (String, String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["a.test".to_owned()]).unwrap();
    if is_ca {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let certificate = params.self_signed(&key).unwrap();
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, certificate.der());
    let digest = digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    (certificate.pem(), key.serialize_pem(), digest)
}

/// Returns one row of each kind, with every column.
fn rows() -> Vec<Row> {
    let row = |table, path, both, columns, fields| Row { table, path, both, columns, fields };
    let updated = || json!({ "updated_at": UPDATED_AT.1 });
    let reference = json!({ "id": ID });
    let (cert, key, _) = certificate(false);
    let (ca, _, digest) = certificate(true);
    vec![
        row(
            "certificates",
            Some("/certificates"),
            json!({"cert": cert, "key": key, "cert_alt": null, "key_alt": null, "tags": ["a"]}),
            json!({}),
            json!({"snis": ["a.test"], "updated_at": UPDATED_AT.1}),
        ),
        row(
            "ca_certificates",
            Some("/ca_certificates"),
            json!({"cert": ca, "cert_digest": digest, "tags": null}),
            json!({}),
            updated(),
        ),
        row(
            "snis",
            Some("/snis"),
            json!({"name": "a.test", "tags": []}),
            json!({"certificate_id": ID}),
            json!({"certificate": reference, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "services",
            Some("/services"),
            json!({"name": "s", "retries": 3, "protocol": "https", "host": "u.test", "port": 8443, "path": "/base",
                "connect_timeout": 1000, "write_timeout": 2000, "read_timeout": 3000, "tags": ["a", "b"],
                "tls_verify": true, "tls_verify_depth": 2, "ca_certificates": [ID], "enabled": true}),
            json!({"client_certificate_id": ID}),
            json!({"client_certificate": reference, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "routes",
            Some("/routes"),
            json!({"name": "r", "protocols": ["http", "https"], "methods": ["GET"], "hosts": ["*.a.test"],
                "paths": ["~/a/\\d+$", "/b"], "snis": null, "sources": null, "destinations": null, "regex_priority": 7,
                "strip_path": false, "preserve_host": true, "tags": null, "https_redirect_status_code": 301,
                "headers": {"x-a": ["1", "2"]}, "path_handling": "v1", "request_buffering": false,
                "response_buffering": true}),
            json!({"service_id": ID, "expression": null, "priority": null}),
            json!({"service": reference, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "consumers",
            Some("/consumers"),
            json!({"username": "bob", "custom_id": "7", "tags": null}),
            json!({}),
            updated(),
        ),
        row(
            "plugins",
            Some("/plugins"),
            json!({"name": "key-auth", "instance_name": "keys", "enabled": true, "tags": ["a"],
                "protocols": ["grpc", "grpcs", "http", "https"],
                "config": {"key_names": ["k"], "hide_credentials": true, "anonymous": null, "key_in_header": true,
                    "key_in_query": false, "key_in_body": false, "run_on_preflight": true, "realm": null}}),
            json!({"route_id": ID, "cache_key": "plugins:key-auth"}),
            json!({"route": reference, "service": null, "consumer": null, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "upstreams",
            Some("/upstreams"),
            json!({"name": "u.test", "algorithm": "consistent-hashing", "hash_on": "header", "hash_fallback": "ip",
                "hash_on_header": "X-A", "hash_fallback_header": null, "hash_on_cookie": null,
                "hash_on_cookie_path": "/", "hash_on_query_arg": null, "hash_fallback_query_arg": null,
                "hash_on_uri_capture": null, "hash_fallback_uri_capture": null, "slots": 100, "tags": null,
                "host_header": "a.test", "use_srv_name": false,
                "healthchecks": {"threshold": 50,
                    "active": {"type": "https", "timeout": 2, "concurrency": 5, "http_path": "/up", "https_sni": null,
                        "https_verify_certificate": false, "headers": {"x-a": ["1"]},
                        "healthy": {"interval": 5, "http_statuses": [200], "successes": 2},
                        "unhealthy": {"interval": 5, "http_statuses": [500], "tcp_failures": 1, "timeouts": 1,
                            "http_failures": 1}},
                    "passive": {"type": "http", "healthy": {"http_statuses": [200], "successes": 1},
                        "unhealthy": {"http_statuses": [500], "tcp_failures": 1, "timeouts": 1, "http_failures": 1}}}}),
            json!({"client_certificate_id": null}),
            json!({"client_certificate": null, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "targets",
            Some("/upstreams/u.test/targets"),
            json!({"target": "10.0.0.2:8000", "weight": 50, "tags": null}),
            json!({"upstream_id": ID, "created_at": "2026-11-01T00:00:00.984+00:00", "cache_key": "targets"}),
            json!({"upstream": reference, "created_at": 1_793_491_200.984, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "sm_vaults",
            Some("/vaults"),
            json!({"prefix": "my-vault", "name": "env", "description": "d", "config": {"prefix": "a_"}, "tags": null}),
            json!({}),
            updated(),
        ),
        row("key_sets", Some("/key-sets"), json!({"name": "set", "tags": null}), json!({}), updated()),
        row(
            "keys",
            Some("/keys"),
            json!({"name": "k", "kid": "1", "pem": null, "tags": null,
                "jwk": "{\"kid\":\"1\",\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"AA\",\"y\":\"AA\"}"}),
            json!({"set_id": ID, "cache_key": "keys"}),
            json!({"set": reference, "updated_at": UPDATED_AT.1}),
        ),
        row(
            "keyauth_credentials",
            Some("/key-auths"),
            json!({"key": "secret", "tags": null}),
            json!({"consumer_id": ID, "ttl": null}),
            json!({"consumer": reference, "ttl": null}),
        ),
        of_consumer("acls", "/acls", json!({"group": "admins", "tags": null})),
        of_consumer(
            "basicauth_credentials",
            "/basic-auths",
            json!({"username": "bob", "password": "5f4dcc3b5aa7", "tags": null}),
        ),
        of_consumer("hmacauth_credentials", "/hmac-auths", json!({"username": "bob", "secret": "s", "tags": null})),
        of_consumer(
            "jwt_secrets",
            "/jwts",
            json!({"key": "k", "secret": "s", "algorithm": "HS512", "rsa_public_key": null, "tags": null}),
        ),
        of_consumer(
            "oauth2_credentials",
            "/oauth2",
            json!({"name": "app", "client_id": "c", "client_secret": "$pbkdf2-sha512$i=10000,l=32$a$b",
                "hash_secret": true, "redirect_uris": ["https://a.test/back"], "tags": null,
                "client_type": "confidential"}),
        ),
        row(
            "oauth2_tokens",
            Some("/oauth2_tokens"),
            json!({"access_token": "a", "refresh_token": "r", "token_type": "bearer", "expires_in": 7200,
                "authenticated_userid": "u", "scope": "email"}),
            json!({"credential_id": ID, "service_id": null}),
            json!({"credential": reference, "service": null, "ttl": null}),
        ),
        row(
            "oauth2_authorization_codes",
            None,
            json!({"code": "c", "authenticated_userid": "u", "scope": null, "challenge": "x", "challenge_method": "S256"}),
            json!({"credential_id": ID, "service_id": ID, "plugin_id": ID}),
            json!({"credential": reference, "service": reference, "plugin": reference}),
        ),
        row(
            "sessions",
            Some("/sessions"),
            json!({"session_id": "s", "expires": 1_900_000_000, "data": "d"}),
            json!({}),
            json!({"ttl": null}),
        ),
        row(
            "acme_storage",
            Some("/acme_storage"),
            json!({"key": "kong_acme:a", "value": "v"}),
            json!({}),
            json!({"ttl": null}),
        ),
    ]
}

/// Returns the row of a credential.
fn of_consumer(table: &'static str, path: &'static str, both: Value) -> Row {
    let (columns, fields) = (json!({ "consumer_id": ID }), json!({ "consumer": { "id": ID } }));
    Row { table, path: Some(path), both, columns, fields }
}

/// Creates a database with the tables of Kong, and the settings of a node that uses them.
fn kong_database(last_migration: &str) -> (Database, Node) {
    let database = Server::shared().create_empty_database();
    database.sql(&format!(
        "{TABLES} INSERT INTO schema_meta VALUES ('schema_meta', 'core', NULL, '{{000_base,{last_migration}}}', NULL);
         INSERT INTO workspaces (id, name) VALUES ('{ID}', 'default');
         INSERT INTO parameters (key, value) VALUES ('cluster_id', 'x');"
    ));
    let node = Node::new(settings_of(&database));
    (database, node)
}

/// Returns all objects and rows of the schema `public`.
fn contents(database: &Database) -> String {
    database.sql("SELECT schema_to_xml('public', true, false, '')")
}

#[test]
fn one_row_of_each_kind_is_imported_from_kong() {
    let (database, node) = kong_database("024_380_to_390");
    let rows = rows();
    database.sql(&rows.iter().map(Row::insert).collect::<String>());
    let before = contents(&database);

    let way_out = "the schema 'public' has the tables of Kong: run `tidegate migrations import-kong`";
    check(&node, "start", 1, "", way_out);
    check(&node, "start --run-migrations", 1, "", way_out);
    check(&node, "migrations bootstrap", 1, "", way_out);
    check(&node, "migrations up --dry-run", 1, "", "--dry-run is an option of `tidegate migrations import-kong` only");

    let dry_run = format!("Dry run: would import {} entities into the schema 'tidegate'\n", rows.len());
    check(&node, "migrations import-kong --dry-run", 0, &dry_run, "");
    assert_eq!(database.sql("SELECT to_regnamespace('tidegate') IS NULL"), "t");
    check(&node, "migrations import-kong", 0, "import successful\n", "");
    check(&node, "migrations import-kong", 0, "Changes: 0\n", "");
    check(&node, "migrations import-kong --replace", 0, "Changes: 0\n", "");
    database.sql("UPDATE tidegate.entities SET doc = doc || '{\"username\": \"alice\"}' WHERE kind = 'consumers'");
    let other = ID.replace("6b", "7c");
    database.sql(&format!("INSERT INTO tidegate.entities VALUES ('consumers', '{other}', '{{\"id\": \"{other}\"}}')"));
    check(&node, "migrations import-kong --replace", 0, "import successful\n", "");
    assert_eq!(contents(&database), before, "Kong's tables are not touched");

    let mut settings = settings_of(&database);
    settings.push(("pg_schema".to_owned(), "tidegate".to_owned()));
    let node = Node::started(settings);
    for row in &rows {
        assert_eq!(row.imported(&node, &database), row.entity(), "{}", row.table);
    }
    let count = database.sql("SELECT count(*) FROM tidegate.entities WHERE kind <> 'history_entries'");
    assert_eq!(count, rows.len().to_string());
    let entries = node.read("/history")["data"].take();
    assert_eq!((entries[1]["action"].as_str(), entries[1]["count"].to_string()), (Some("import-kong"), count));
    // With tidegate's schema in the settings, Kong's tables are found in `public`.
    check(&node, "migrations import-kong --dry-run --replace", 0, &dry_run, "");
}

#[test]
fn nothing_is_imported_from_kong_while_rows_are_refused() {
    let (database, node) = kong_database("024_380_to_390");
    database.sql(&format!(
        "INSERT INTO consumers (id, username) VALUES ('{ID}', 'bob');
         INSERT INTO services (id, name, host) VALUES ('{ID}', 'bad', 'a b');
         INSERT INTO routes (id, name, paths, service_id) VALUES ('{ID}', 'of-bad', '{{/}}', '{ID}');
         INSERT INTO plugins (id, name, config) VALUES ('{ID}', 'my-own-plugin', '{{}}');
         INSERT INTO filter_chains (id, name, filters) VALUES ('{ID}', 'chain', '{{}}');"
    ));
    for line in [
        "Rows that cannot be imported: 4\n",
        &format!("  services 'bad' ({ID}): schema violation (host: "),
        &format!("  routes 'of-bad' ({ID}): the foreign key "),
        &format!("  plugins 'my-own-plugin' ({ID}): schema violation (name: plugin 'my-own-plugin' not enabled"),
        &format!("  filter_chains 'chain' ({ID}): schema violation (filter chains are not supported"),
    ] {
        check(&node, "migrations import-kong", 1, line, "nothing was imported: change these rows in Kong");
    }
    assert_eq!(database.sql("SELECT to_regnamespace('tidegate') IS NULL"), "t");
    check(&node, "migrations import-kong --partial", 0, "Importing 1 entities into the schema 'tidegate'", "");
    assert_eq!(
        database.sql("SELECT kind, doc ->> 'username' FROM tidegate.entities ORDER BY kind"),
        "consumers|bob\nhistory_entries|"
    );
}

#[test]
fn databases_of_kong_2_8_are_converted_and_unfinished_migrations_refused() {
    let (database, node) = kong_database("015_270_to_280");
    database.sql(&format!(
        "ALTER TABLE sm_vaults RENAME TO vaults_beta;
         ALTER TABLE routes DROP COLUMN updated_at, DROP COLUMN expression, DROP COLUMN priority;
         INSERT INTO vaults_beta (id, prefix, name) VALUES ('{ID}', 'mine', 'env');
         INSERT INTO routes (id, paths) VALUES ('{ID}', ARRAY['/a/\\d+']);"
    ));
    check(&node, "migrations import-kong", 0, "Reading the tables of Kong 2.8...\n", "");
    assert_eq!(database.sql("SELECT doc -> 'paths' FROM tidegate.entities WHERE kind = 'routes'"), r#"["~/a/\\d+"]"#);
    assert_eq!(database.sql("SELECT doc ->> 'prefix' FROM tidegate.entities WHERE kind = 'vaults'"), "mine");
    database.sql("UPDATE schema_meta SET pending = '{016_280_to_300}'");
    check(&node, "migrations import-kong --replace", 1, "", "run `kong migrations finish`");
    let embedded = Node::new([("database", "embedded")]);
    check(&embedded, "migrations import-kong", 1, "", "set database = postgres");
}
