//! Converts errors of the PostgreSQL driver to store errors: whether a retry may help, whether the schema does not fit,
//! or whether it is a bug.

use std::error::Error;
use std::io;
use std::time::Duration;

use rustls::CertificateError::{NotValidForName, NotValidForNameContext, UnknownIssuer};
use tokio_postgres::error::{DbError, SqlState};

use crate::StoreError;

/// Parts of the reasons why a connection cannot be opened, each with the way out. Only the text identifies these: the
/// driver keeps the kinds of its errors private, and the server has one code for all refusals by `pg_hba.conf`.
const WAYS_OUT_BY_TEXT: [(&str, &str); 5] = [
    ("password missing", "set pg_password, or add the password to the URL"),
    ("does not support TLS", "turn on TLS in the server, or remove pg_ssl and sslmode"),
    ("no encryption", "if the server requires TLS, set pg_ssl = on or sslmode=require"),
    ("client certificate", "set pg_ssl_cert and pg_ssl_cert_key"),
    ("did not use channel binding", "use TLS and a SCRAM password, or remove channel_binding from the URL"),
];

/// A failed operation.
#[derive(Debug)]
pub struct PostgresError {
    pub error: StoreError,
    /// Whether the connection was closed, so that another connection may succeed.
    pub connection_lost: bool,
    /// Whether the server refused the connection because all that it allows are in use.
    pub is_server_full: bool,
}

impl PostgresError {
    pub fn unavailable(reason: impl Into<String>) -> Self {
        StoreError::Unavailable(reason.into()).into()
    }

    pub fn schema(reason: impl Into<String>) -> Self {
        StoreError::Schema(reason.into()).into()
    }

    pub fn broken(reason: impl Into<String>) -> Self {
        StoreError::Broken(reason.into()).into()
    }

    /// Returns the same error with another text.
    pub fn reworded(mut self, reword: impl FnOnce(&str) -> String) -> Self {
        match &mut self.error {
            StoreError::Unavailable(text)
            | StoreError::Unknown(text)
            | StoreError::Schema(text)
            | StoreError::Broken(text) => *text = reword(text),
            StoreError::ReadOnly => {}
        }
        self
    }
}

impl From<StoreError> for PostgresError {
    fn from(error: StoreError) -> Self {
        Self { error, connection_lost: false, is_server_full: false }
    }
}

impl From<PostgresError> for StoreError {
    fn from(error: PostgresError) -> Self {
        error.error
    }
}

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        match error.as_db_error() {
            Some(error) => from_server(error),
            None => Self {
                connection_lost: true,
                ..Self::unavailable(format!("cannot reach the database: {}", with_causes(&error)))
            },
        }
    }
}

/// Converts the error of an attempt to connect. Its text is the bare reason, with the way out if one is known.
pub fn while_connecting(error: tokio_postgres::Error) -> PostgresError {
    let reason = match error.as_db_error() {
        Some(error) => format!("{} ({})", error.message(), error.code().code()),
        None => with_causes(&error),
    };
    let by_text = || WAYS_OUT_BY_TEXT.iter().find(|(part, _)| reason.contains(part)).map(|(_, way_out)| *way_out);
    let way_out = way_out(&error).or_else(by_text);

    PostgresError::from(error).reworded(|_| match way_out {
        Some(way_out) => format!("{reason}: {way_out}"),
        None => reason,
    })
}

/// Returns the way out of a failure to connect that its code or its type identifies.
fn way_out(error: &tokio_postgres::Error) -> Option<&'static str> {
    if error.code() == Some(&SqlState::INVALID_PASSWORD) {
        return Some("check pg_user and pg_password, or the URL");
    }
    if error.code() == Some(&SqlState::INVALID_CATALOG_NAME) {
        return Some("create the database, or correct pg_database or the URL");
    }

    let cause = error.source()?.downcast_ref::<io::Error>()?;
    if cause.kind() == io::ErrorKind::ConnectionRefused {
        return Some("check that the server runs, and pg_host and pg_port or the URL");
    }

    match cause.get_ref()?.downcast_ref::<rustls::Error>()? {
        rustls::Error::InvalidCertificate(UnknownIssuer) => {
            Some("name the certificate of its authority in lua_ssl_trusted_certificate or sslrootcert")
        }
        rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. }) => {
            Some("use the host name that the certificate has, or sslmode=verify-ca")
        }
        _ => None,
    }
}

/// Runs `step` with a time limit.
pub async fn within<T, E: Into<PostgresError>>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, PostgresError> {
    match tokio::time::timeout(limit, step).await {
        Ok(result) => result.map_err(Into::into),
        Err(_) => {
            Err(PostgresError::unavailable(format!("the database did not respond within {} ms", limit.as_millis())))
        }
    }
}

/// Whether this error of a `COMMIT` means that nothing was committed.
pub fn is_commit_rejected(error: &tokio_postgres::Error) -> bool {
    let class = |error: &DbError| matches!(error.code().code().get(..2), Some("23" | "25" | "40"));
    error.as_db_error().is_some_and(class)
}

/// Converts an error that the server reported.
fn from_server(error: &DbError) -> PostgresError {
    let text = format!("the database reported an error: {} ({})", error.message(), error.code().code());
    let code = error.code();
    if [SqlState::UNDEFINED_TABLE, SqlState::UNDEFINED_COLUMN, SqlState::INVALID_SCHEMA_NAME].contains(code) {
        return PostgresError::schema(format!("{text}: run `tidegate migrations status`"));
    }
    if error.routine() == Some("report_untranslatable_char") {
        return PostgresError::unavailable(format!("{text}: move to a database with the encoding UTF8"));
    }
    // A server ends sessions with these codes while it shuts down or starts, and after `idle_session_timeout`. A new
    // connection may succeed.
    let connection_lost = [
        SqlState::ADMIN_SHUTDOWN,
        SqlState::CRASH_SHUTDOWN,
        SqlState::CANNOT_CONNECT_NOW,
        SqlState::IDLE_SESSION_TIMEOUT,
    ]
    .contains(code);
    // Classes of errors that an operator or a retry can resolve: connection (08), authentication (28), unknown database
    // (3D), deadlock and serialization (40), resources (53), locks and timeouts (55, 57), I/O (58). Also a read-only
    // standby (25006), and a statement that was sent together with a failed one, if its error is read first (25P02).
    let class = code.code().get(..2).unwrap_or_default();
    let outage = matches!(class, "08" | "28" | "3D" | "40" | "53" | "55" | "57" | "58")
        || [SqlState::READ_ONLY_SQL_TRANSACTION, SqlState::IN_FAILED_SQL_TRANSACTION].contains(code);
    PostgresError {
        error: if outage { StoreError::Unavailable(text) } else { StoreError::Broken(text) },
        connection_lost,
        is_server_full: *code == SqlState::TOO_MANY_CONNECTIONS,
    }
}

/// Returns the text of an error and all its causes. The driver's own text often is only "error connecting to server".
pub fn with_causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
