//! Settings of the database: which store holds the entities, and how to reach it.

use std::path::PathBuf;
use std::time::Duration;

use tidegate_store::postgres::ServerAddress;

use crate::settings::reader::SettingsReader;

/// The store that holds the entities.
#[derive(Clone, Debug)]
pub enum Database {
    /// A file under `prefix`.
    Embedded,
    Postgres(PostgresSettings),
    Off(DeclarativeSettings),
}

/// Settings `pg_*`, with the parts of the connection URL: the connection to PostgreSQL.
#[derive(Clone, Debug)]
pub struct PostgresSettings {
    /// One server, or several with commas between them.
    pub host: String,
    pub port: u16,
    pub user: String,
    pub password: Option<String>,
    pub database: String,
    pub schema: Option<String>,
    /// Time limit for connecting and for each query.
    pub timeout: Duration,
    pub ssl: bool,
    /// Whether to verify the server's certificate and its host name.
    pub ssl_verify: bool,
    /// PEM files with certificate authorities that are trusted in addition to the system's.
    pub trusted_certificates: Vec<PathBuf>,
    /// Interval for polling the changes of other nodes.
    pub poll_interval: Duration,
}

/// The configuration to serve without a database.
#[derive(Clone, Debug, Default)]
pub struct DeclarativeSettings {
    pub file: Option<PathBuf>,
    /// The configuration itself, in YAML or JSON. Takes precedence over `file`.
    pub text: Option<String>,
}

impl Database {
    pub fn read(reader: &mut SettingsReader) -> Self {
        match reader.text("database").as_deref() {
            Some("postgres") => Self::Postgres(PostgresSettings::read(reader)),
            Some("off") => Self::Off(DeclarativeSettings {
                file: reader.text("declarative_config").map(PathBuf::from),
                text: reader.text("declarative_config_string"),
            }),
            _ => Self::Embedded,
        }
    }

    /// Returns the value of the setting `database`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Embedded => "embedded",
            Self::Postgres(_) => "postgres",
            Self::Off(_) => "off",
        }
    }
}

impl PostgresSettings {
    fn read(reader: &mut SettingsReader) -> Self {
        let text = |name| reader.text(name).unwrap_or_default();
        let host = text("pg_host");
        let user = text("pg_user");
        let database = text("pg_database");
        if let Some(Err(why)) = reader.text("pg_host").map(|host| ServerAddress::parse_list(&host, 1)) {
            reader.add_problem(format!("pg_host is not valid: {why}; a URL belongs into database_url"));
        }
        let poll = reader.seconds("db_update_frequency").unwrap_or(Duration::from_secs(1));
        Self {
            host,
            user,
            database,
            port: reader.whole("pg_port", 1..=65_535).unwrap_or(5432) as u16,
            password: reader.text("pg_password"),
            schema: reader.text("pg_schema"),
            timeout: Duration::from_millis(reader.whole("pg_timeout", 1..=3_600_000).unwrap_or(5_000)),
            ssl: reader.flag("pg_ssl") || reader.flag("pg_ssl_required"),
            ssl_verify: reader.flag("pg_ssl_verify"),
            trusted_certificates: reader.trusted_bundles(None),
            poll_interval: poll.max(Duration::from_millis(100)),
        }
    }
}
