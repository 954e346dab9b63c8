//! TLS to PostgreSQL with certificates that OpenSSL makes as in PostgreSQL's manual, compared with `psql`.

use std::process::Command;

use serde_json::json;
use tempfile::TempDir;

use crate::commands::command::check;
use crate::harness::postgres::{Database, Server};
use crate::harness::process::{Node, START_LIMIT};
use crate::harness::tools;
use crate::storage::connections::{check_like_psql, connect};

/// Creates `NAME.crt` and `NAME.key`. Without extensions, OpenSSL before 3.2 issues certificates of version 1.
const CERTIFICATES: &str = r#"
set -e
curve='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
self_signed() { openssl req -new -x509 -days 2 -nodes -text $3 -out $1.crt -keyout $1.key -subj "/CN=$2"; }
# Name, common name, issuer, extensions, days.
issue() {
    openssl req -new -nodes -text $curve -out $1.csr -keyout $1.key -subj "/CN=$2"
    printf "$4" >$1.ext
    openssl x509 -req -in $1.csr -text -days ${5:-2} ${4:+-extfile $1.ext} -CA $3.crt -CAkey $3.key -CAcreateserial -out $1.crt
    [ $3 = root ] || [ $3 = impostor ] || cat $3.crt >>$1.crt
}
authority='basicConstraints=critical,CA:TRUE\n'
self_signed root root
self_signed impostor root "$curve"
self_signed own localhost "$curve"
issue signed localhost root
issue numeric 127.0.0.1 root
issue modern other root 'subjectAltName=DNS:localhost'
issue forged localhost impostor
issue expired localhost root '' 0
issue middle middle root "$authority"
issue chained localhost middle
issue of_leaf localhost modern
issue confined confined root "${authority}nameConstraints=permitted;DNS:example.com"
issue outside db.test confined
issue outside_v3 db.test confined 'basicConstraints=CA:FALSE'
issue signer signer root "${authority}keyUsage=digitalSignature"
issue of_signer other signer 'subjectAltName=DNS:localhost'
issue last last root 'basicConstraints=critical,CA:TRUE,pathlen:0'
issue beyond beyond last "$authority"
issue too_deep localhost beyond
issue company company root "${authority}policyConstraints=critical,requireExplicitPolicy:0\nnameConstraints=permitted;dirName:d\n[d]\nCN=db"
issue member db company 'certificatePolicies=critical,1.2.3.4\nsubjectAltName=DNS:localhost'
issue foreign other company 'subjectAltName=DNS:localhost'
issue ann ann root
issue bob bob root
chmod 600 *.key
"#;

/// The superuser is for the harness. `ann` needs a certificate, `secure` TLS, and `plain` a connection without TLS.
const RULES: &str = "host all kong all trust\nhostssl all ann all cert\nhostssl all secure all trust\n\
                     hostnossl all plain all trust\n";

/// A server of its own, and a folder with certificates.
struct Site {
    server: Server,
    database: Database,
    folder: TempDir,
}

impl Site {
    fn start() -> Self {
        tools::require(&["openssl"]);
        let folder = tempfile::tempdir().unwrap();
        let made = Command::new("sh").args(["-c", CERTIFICATES]).current_dir(folder.path()).output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        let server = Server::start();
        let database = server.create_empty_database();
        database.sql("CREATE ROLE ann LOGIN SUPERUSER; CREATE ROLE secure LOGIN; CREATE ROLE plain LOGIN");
        let site = Self { server, database, folder };
        site.server.reconfigure(&[("pg_hba.conf", RULES), ("root.crt", &site.text("root.crt"))]);
        site
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    fn text(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Makes the server present a certificate, with at most this version of TLS.
    fn present(&self, name: &str, version: &str) {
        let (certificate, key) = (self.text(&format!("{name}.crt")), self.text(&format!("{name}.key")));
        let settings = format!("ssl_ca_file = 'root.crt'\nssl_max_protocol_version = 'TLSv{version}'\n");
        self.server.reconfigure(&[
            ("server.crt", &certificate),
            ("server.key", &key),
            ("postgresql.auto.conf", &settings),
        ]);
    }

    /// `login` is `USER@HOST`. In `query`, `~` stands for the folder.
    fn url(&self, login: &str, query: &str) -> String {
        let Database { port, name } = &self.database;
        format!("postgres://{login}:{port}/{name}?hostaddr=127.0.0.1&{}", query.replace('~', &self.path("")))
    }
}

#[test]
fn certificates_are_accepted_and_refused_as_by_psql() {
    let site = Site::start();
    server_certificates(&site);
    rules_of_the_server(&site);
    client_certificate_of_a_node(&site);
}

fn server_certificates(site: &Site) {
    const FULL: &str = "sslmode=verify-full&sslrootcert=~root.crt";
    const AUTHORITY: &str = "sslmode=verify-ca&sslrootcert=~root.crt";
    let (unknown, misnamed) = (Err("name the certificate of its authority"), Err("use the host name"));
    let mut presented = ("", "");
    for (certificate, version, host, query, expected) in [
        ("own", "1.3", "localhost", "sslmode=verify-full&sslrootcert=~own.crt", Ok(())),
        ("own", "1.3", "localhost", FULL, unknown),
        ("signed", "1.3", "localhost", FULL, Ok(())),
        ("signed", "1.3", "db.test", FULL, misnamed),
        ("signed", "1.3", "db.test", AUTHORITY, Ok(())),
        ("signed", "1.3", "db.test", "sslmode=require", Ok(())),
        ("signed", "1.3", "localhost", "sslmode=require&sslrootcert=~own.crt", unknown),
        ("signed", "1.3", "localhost", "sslmode=verify-full", unknown),
        ("signed", "1.3", "localhost", "sslmode=verify-ca", Err("no certificate is trusted")),
        ("signed", "1.3", "localhost", "sslmode=verify-ca&sslrootcert=~gone.crt", Err("gone.crt")),
        ("signed", "1.2", "localhost", FULL, Ok(())),
        ("root", "1.2", "root", FULL, Ok(())),
        ("numeric", "1.3", "127.0.0.1", FULL, Ok(())),
        ("modern", "1.3", "localhost", FULL, Ok(())),
        ("modern", "1.3", "other", FULL, misnamed),
        ("modern", "1.3", "other", AUTHORITY, Ok(())),
        ("chained", "1.3", "localhost", FULL, Ok(())),
        ("member", "1.3", "localhost", FULL, Ok(())),
        ("member", "1.3", "db.test", FULL, misnamed),
        ("foreign", "1.3", "localhost", FULL, Err("invalid peer certificate")),
        ("forged", "1.3", "localhost", AUTHORITY, Err("invalid peer certificate")),
        ("of_leaf", "1.3", "localhost", AUTHORITY, Err("invalid peer certificate")),
        ("outside", "1.3", "db.test", FULL, Err("invalid peer certificate")),
        ("outside_v3", "1.3", "db.test", FULL, Err("for this name")),
        ("of_signer", "1.3", "localhost", FULL, Err("keyCertSign")),
        ("too_deep", "1.3", "localhost", AUTHORITY, Err("invalid peer certificate")),
        ("expired", "1.3", "localhost", AUTHORITY, Err("xpired")),
    ] {
        if std::mem::replace(&mut presented, (certificate, version)) != (certificate, version) {
            site.present(certificate, version);
        }
        println!("{certificate} with TLS {version}");
        check_like_psql(&site.url(&format!("secure@{host}"), query), expected);
    }

    // psql would also need the root.
    site.present("chained", "1.3");
    assert_eq!(connect(&site.url("secure@localhost", "sslmode=verify-ca&sslrootcert=~middle.crt")), Ok(()));
}

fn rules_of_the_server(site: &Site) {
    site.present("signed", "1.3");
    for (user, query, expected) in [
        ("secure", "sslmode=allow", Ok(())),
        ("secure", "sslmode=disable", Err("set pg_ssl = on or sslmode=require")),
        ("plain", "sslmode=prefer", Ok(())),
        ("plain", "sslmode=require", Err("pg_hba.conf")),
        ("ann", "sslcert=~ann.crt&sslkey=~ann.key", Ok(())),
        ("ann", "sslmode=require", Err("set pg_ssl_cert and pg_ssl_cert_key")),
        ("ann", "sslmode=require&sslcert=~bob.crt&sslkey=~bob.key", Err("certificate authentication failed")),
        ("ann", "sslmode=require&sslcert=~ann.crt&sslkey=~bob.key", Err("does not belong to the key")),
    ] {
        check_like_psql(&site.url(&format!("{user}@localhost"), query), expected);
    }
    // Unlike psql, tidegate finds the key in the file of the certificate.
    std::fs::write(site.path("both.pem"), site.text("ann.crt") + &site.text("ann.key")).unwrap();
    connect(&site.url("ann@localhost", "sslcert=~both.pem")).unwrap();
}

/// The settings `pg_*` name the files, and the node reads them again for each connection.
fn client_certificate_of_a_node(site: &Site) {
    let mut node = Node::new([
        ("database", "postgres"),
        ("pg_host", &format!("localhost:{}", site.database.port)),
        ("pg_database", &site.database.name),
        ("pg_user", "ann"),
        ("pg_ssl", "on"),
        ("pg_ssl_verify", "on"),
        ("lua_ssl_trusted_certificate", &site.path("root.crt")),
        ("pg_ssl_cert", &site.path("node.pem")),
    ]);
    let install = |name: &str| {
        let text = site.text(&format!("{name}.crt")) + &site.text(&format!("{name}.key"));
        std::fs::write(site.path("node.pem"), text).unwrap();
    };
    check(&node, "check", 1, "", "pg_ssl_cert or sslcert: ");
    install("ann");
    check(&node, "migrations bootstrap", 0, "Database is up-to-date", "");
    install("bob");
    node.start();
    node.wait_for("no refusal is logged", START_LIMIT, |node| node.log().contains("certificate authentication failed"));
    install("ann");
    node.wait_ready(START_LIMIT);
    node.admin_ok("POST", "/consumers", &json!({"username": "ann"}));
}
