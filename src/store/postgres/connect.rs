//! Connections to PostgreSQL: TLS, timeouts and age limits, and pools of one connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::AbortHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::{AsyncMessage, Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::entity::syntax::pem;
use crate::listen::certificate_verifier::{CertificateVerifier, TrustedCertificates};
use crate::listen::resolver;
use crate::store::StoreError;
use crate::store::postgres::error::{PostgresError, within};
use crate::store::postgres::fingerprints::RevisionFingerprints;
use crate::store::postgres::options::{PostgresOptions, quoted};
use crate::store::postgres::schema;

/// Maximum age of a connection. Fly.io's proxy closes connections 600 s after it begins to restart, so they are
/// replaced earlier.
const LIFETIME_MAX: Duration = Duration::from_secs(540);

/// Maximum idle time of a connection. Firewalls and load balancers drop idle connections after 300 s or more.
const IDLE_MAX: Duration = Duration::from_secs(240);

/// Opens connections.
pub struct PostgresConnector {
    pub(super) options: PostgresOptions,
    /// The connection parameters without the server's addresses.
    config: Config,
    tls: MakeRustlsConnect,
    /// Whether the schema was checked and fits this program. It is then not checked again: during a deployment, newer
    /// migrations are applied before the last node of this version stops.
    verified: AtomicBool,
    pub fingerprints: RevisionFingerprints,
}

/// An open connection and the task that drives it. Dropping it closes the connection at once, and the server rolls back
/// an open transaction.
pub struct PostgresConnection {
    pub client: Client,
    driver: AbortHandle,
    opened_at: Instant,
    /// Time at which the connection was last released.
    released_at: Instant,
}

/// Keeps one connection open and lends it to one task at a time.
pub struct SingleConnectionPool {
    connector: Arc<PostgresConnector>,
    connection_slot: Arc<Mutex<Option<PostgresConnection>>>,
}

/// A borrowed connection. `release` returns it to its pool; otherwise it is closed.
pub struct LeasedConnection {
    pub connection: PostgresConnection,
    pub connector: Arc<PostgresConnector>,
    connection_slot: OwnedMutexGuard<Option<PostgresConnection>>,
}

impl PostgresConnector {
    pub fn new(options: PostgresOptions) -> Result<Self, StoreError> {
        let mut config = Config::new();
        config
            .user(&options.user)
            .dbname(&options.database)
            .application_name("tidegate")
            .ssl_mode(if options.ssl { SslMode::Require } else { SslMode::Disable })
            .connect_timeout(options.timeout)
            .tcp_user_timeout(options.timeout * 2)
            .keepalives_idle(Duration::from_secs(30))
            .keepalives_interval(Duration::from_secs(10))
            .keepalives_retries(3);
        if let Some(password) = &options.password {
            config.password(password);
        }
        let tls = MakeRustlsConnect::new(tls(&options).map_err(StoreError::Broken)?);
        Ok(Self {
            options,
            config,
            tls,
            verified: AtomicBool::new(false),
            fingerprints: RevisionFingerprints::default(),
        })
    }

    /// Opens a connection without checking the schema.
    pub async fn connect(&self) -> Result<PostgresConnection, PostgresError> {
        self.connect_with_notifications(|_| ()).await
    }

    /// Like `connect`; `receive` is called with the payload of each notification.
    pub async fn connect_with_notifications(
        &self,
        receive: impl Fn(&str) + Send + 'static,
    ) -> Result<PostgresConnection, PostgresError> {
        let config = self.config_with_addresses().await?;
        // The driver tries several addresses in turn, each with its own time limit.
        let connecting = config.connect(self.tls.clone());
        let (client, mut driver) = within(self.options.timeout * 2, connecting).await?;
        let driver = tokio::spawn(async move {
            while let Some(message) = poll_fn(|context| driver.poll_message(context)).await {
                match message {
                    Ok(AsyncMessage::Notification(notification)) => receive(notification.payload()),
                    Ok(_) => {}
                    Err(error) => {
                        tracing::debug!(%error, "a connection to the database failed");
                        return;
                    }
                }
            }
        });
        let now = Instant::now();
        Ok(PostgresConnection { client, driver: driver.abort_handle(), opened_at: now, released_at: now })
    }

    /// Returns the connection parameters with the current addresses of the server.
    async fn config_with_addresses(&self) -> Result<Config, PostgresError> {
        let (PostgresOptions { host, port, timeout, .. }, mut config) = (&self.options, self.config.clone());
        if host.starts_with('/') {
            config.host(host).port(*port);
            return Ok(config);
        }
        let resolved = tokio::time::timeout(*timeout, resolver::addresses(host, *port)).await;
        let resolved = resolved.unwrap_or_else(|_| Err("timeout".to_owned()));
        for address in resolved.map_err(|why| PostgresError::unavailable(format!("cannot resolve {host}: {why}")))? {
            config.host(host).hostaddr(address.ip()).port(address.port());
        }
        Ok(config)
    }

    /// Opens a connection and checks the schema, unless an earlier check succeeded.
    async fn connect_verified(&self) -> Result<PostgresConnection, PostgresError> {
        let connection = self.connect().await?;
        if !self.verified.load(Ordering::Relaxed) {
            let status = within(self.options.timeout, schema::check(&connection.client, &self.options)).await?;
            if let Some(problem) = status.problem() {
                return Err(PostgresError::schema(problem));
            }
            self.verified.store(true, Ordering::Relaxed);
        }
        Ok(connection)
    }

    /// Returns the SQL that begins a transaction. `mode` is its isolation level, and may contain further statements.
    /// All settings end with the transaction. `tidegate.writer` tells the triggers that this is not an edit in SQL.
    pub fn prelude(&self, mode: &str) -> String {
        format!(
            "BEGIN {mode}; SET LOCAL search_path TO {}; SET LOCAL lock_timeout = 1500; \
             SET LOCAL idle_in_transaction_session_timeout = 15000; SET LOCAL tidegate.writer = 'on'",
            quoted(self.options.schema())
        )
    }
}

impl SingleConnectionPool {
    pub fn new(connector: Arc<PostgresConnector>) -> Self {
        Self { connector, connection_slot: Arc::default() }
    }

    /// Runs `work` on the pool's connection. Opens a new one if there is none. If `work` finds that the server has
    /// closed the connection, `work` runs once more, on a new one. If `work` fails or is dropped, the connection is
    /// closed.
    pub async fn run<T, F: Future<Output = Result<T, PostgresError>>>(
        &self,
        work: impl Fn(LeasedConnection) -> F,
    ) -> Result<T, PostgresError> {
        let mut connection_slot = self.connection_slot.clone().lock_owned().await;
        if let Some(connection) = connection_slot.take().filter(PostgresConnection::is_usable) {
            match work(LeasedConnection { connection, connector: self.connector.clone(), connection_slot }).await {
                Err(error) if error.connection_lost => {
                    connection_slot = self.connection_slot.clone().lock_owned().await
                }
                Err(error) => return Err(self.recheck_schema_after(error)),
                result => return result,
            }
        }
        let connection = self.connector.connect_verified().await?;
        work(LeasedConnection { connection, connector: self.connector.clone(), connection_slot })
            .await
            .map_err(|error| self.recheck_schema_after(error))
    }

    /// After an error about the schema, the next connection checks it again.
    fn recheck_schema_after(&self, error: PostgresError) -> PostgresError {
        if matches!(error.error, StoreError::Schema(_)) {
            self.connector.verified.store(false, Ordering::Relaxed);
        }
        error
    }
}

impl LeasedConnection {
    /// Returns the connection to its pool. No transaction may be open.
    pub fn release(mut self) {
        self.connection.released_at = Instant::now();
        *self.connection_slot = Some(self.connection);
    }

    pub fn timeout(&self) -> Duration {
        self.connector.options.timeout
    }
}

impl PostgresConnection {
    /// Whether the connection can still be used.
    fn is_usable(&self) -> bool {
        !self.client.is_closed() && self.opened_at.elapsed() < LIFETIME_MAX && self.released_at.elapsed() < IDLE_MAX
    }
}

impl Drop for PostgresConnection {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Creates the TLS client configuration.
fn tls(options: &PostgresOptions) -> Result<ClientConfig, String> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier: Arc<dyn ServerCertVerifier> = if options.ssl && options.ssl_verify {
        Arc::new(CertificateVerifier::new(trusted_certificates(options)?, provider.signature_verification_algorithms))
    } else {
        Arc::new(AcceptAnyCertificate(provider.clone()))
    };
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    Ok(config)
}

/// Returns the trusted certificates of the system and of the options. Unreadable ones of the system are skipped.
fn trusted_certificates(options: &PostgresOptions) -> Result<Arc<TrustedCertificates>, String> {
    let bundles = options.roots.iter().filter(|bundle| !bundle.trim_ascii().is_empty());
    let certificates = bundles.map(|bundle| pem::certificates(bundle)).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.map_err(|why| format!("cannot read a trusted certificate: {why}"))?;
    Ok(TrustedCertificates::of_system_and(certificates.concat()))
}

/// Accepts any server certificate: `pg_ssl` without `pg_ssl_verify`. Handshake signatures are still verified.
#[derive(Debug)]
struct AcceptAnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.0.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(
            message,
            certificate,
            signature,
            &self.0.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
