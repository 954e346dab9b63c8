//! The work on one name: an order from its claim to the stored certificate, or a question for renewal information.

use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder;
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeStatus, ChallengeType, Error,
    ExternalAccountKey, Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, RsaKeySize};
use serde_json::json;
use tidegate_base::clock::unix_s;
use tidegate_base::supervisor::retry_pauses;
use tidegate_core::listen::tls::certified_key;
use tidegate_plugins::security::issuance::AcmeInstance;
use tidegate_plugins::security::issuance::records::{
    NameRecord, OrderClaim, PendingOrder, RenewalAdvice, account_key, account_keys,
};
use tidegate_plugins::security::issuance::schedule::LEASE_S;
use tidegate_snapshot::acme::ManagedCertificate;

use crate::node::acme::authority::{AcmeDirectory, AuthorityAway, AuthorityClient, described};
use crate::node::acme::store::{AcmeStore, NewCertificate, NotStored, PemPair};

/// Time limit for an order, which ends before its claim.
const ORDER_TIMEOUT: Duration = Duration::from_secs(LEASE_S.unsigned_abs() - 30);
/// The first and the longest pause between two looks at an order.
const POLL_MIN: Duration = Duration::from_millis(250);
const POLL_MAX: Duration = Duration::from_secs(4);
/// The longest `Retry-After` in seconds for which a job waits itself, and how often it does so after refusals.
const WAIT_MAX_S: i64 = 60;
const WAITS_MAX: usize = 3;
/// Number of failures in a row after which an order that the authority does not deliver is given up.
const FAILURES_MAX: u32 = 4;
/// Pause after a failed question for renewal information, in seconds.
const ADVICE_RETRY_S: i64 = 3_600;

pub(super) struct NameJob {
    pub store: Arc<AcmeStore>,
    pub instance: Arc<AcmeInstance>,
    pub client: AuthorityClient,
    /// The id of this node.
    pub node: String,
    pub name: String,
    /// The record and the certificate from which the job was planned.
    pub record: NameRecord,
    pub certificate: Option<ManagedCertificate>,
}

/// Why an order has no certificate.
enum OrderError {
    /// The order cannot succeed.
    Refused(String),
    /// The authority has issued a certificate that cannot be used.
    Unusable(String),
    /// The next attempt continues the order.
    Interrupted(String),
    /// Another node has the claim.
    Yielded,
    NotStored(NotStored),
}

impl NameJob {
    /// Claims the name, obtains its certificate, and stores it or the failure.
    pub(super) async fn order(&self) -> Result<(), NotStored> {
        let name = self.name.as_str();
        if let Some(map) = &self.store.map {
            map.pull_all().await;
        }
        let is_claimed = self.update(None, |record| (record == self.record).then(|| self.claimed(record))).await?;
        // Of two nodes that claim at once, both see the same winner when their writes have reached all nodes.
        if !is_claimed || !self.is_mine(&self.store.record(name, &self.instance.config)) {
            return Ok(());
        }
        tracing::info!(name, "acme: ordering a certificate");
        let timed_out =
            |_| Err(OrderError::Interrupted("the authority has not completed the order in time".to_owned()));
        let obtained = tokio::time::timeout(ORDER_TIMEOUT, self.obtain_patiently()).await.unwrap_or_else(timed_out);
        let is_issued = matches!(obtained, Err(OrderError::Unusable(_)));
        let (reason, is_final) = match obtained {
            Ok(certificate) => {
                let is_first =
                    |record: &NameRecord| record.attempts == self.record.attempts || record.failure.is_some();
                self.update(Some(&certificate), |record| {
                    is_first(&record).then(|| record.issued(&self.node, unix_s()))
                })
                .await?;
                tracing::info!(name, not_after = certificate.not_after_s, "acme: received a certificate");
                return Ok(());
            }
            Err(OrderError::Yielded) => return Ok(()),
            Err(OrderError::NotStored(error)) => return Err(error),
            Err(OrderError::Refused(reason) | OrderError::Unusable(reason)) => (reason, true),
            Err(OrderError::Interrupted(reason)) => (reason, false),
        };
        tracing::warn!(name, reason, "acme: the order failed: GET /acme/names shows the next attempt");
        let pause = self.client.pause();
        let retry_at_s = unix_s() + pause.refusal_s.max(if is_final { 0 } else { pause.poll_s });
        let failed = |mut record: NameRecord| {
            record.order.take_if(|_| is_final);
            if is_issued {
                record.count_issue(unix_s());
            }
            self.is_mine(&record).then(|| record.failed(&reason, retry_at_s, unix_s()))
        };
        self.update(None, failed).await.map(drop)
    }

    /// Asks the authority when to renew the certificate, and stores the answer.
    pub(super) async fn ask_for_advice(&self) -> Result<(), NotStored> {
        let Some(certificate) = &self.certificate else { return Ok(()) };
        let advice =
            |window, pause_s| RenewalAdvice::new(&self.name, certificate.not_before_s, window, pause_s, unix_s());
        let window = match self.client.directory(&self.instance.config.api_uri).await {
            Ok(directory) => self.client.renewal_window(&directory, certificate).await,
            Err(reason) if self.client.pause().refusal_s > 0 => {
                self.share_pause(&reason).await.map(|()| Err(reason))?
            }
            Err(reason) => Err(reason),
        };
        let advice = match window {
            Ok((window, pause_s)) => advice(window, pause_s),
            Err(reason) => {
                tracing::info!(name = self.name, reason, "acme: the authority gave no renewal information");
                let previous =
                    self.record.advice.as_ref().filter(|advice| advice.not_before == certificate.not_before_s);
                let renew_at = previous.and_then(|previous| previous.renew_at);
                RenewalAdvice { renew_at, ..advice(None, ADVICE_RETRY_S.max(self.client.pause().refusal_s)) }
            }
        };
        let advised = |record| (record == self.record).then(|| NameRecord { advice: Some(advice.clone()), ..record });
        self.update(None, advised).await.map(drop)
    }

    async fn update(
        &self,
        certificate: Option<&NewCertificate<'_>>,
        change: impl Fn(NameRecord) -> Option<NameRecord> + Send + Sync,
    ) -> Result<bool, NotStored> {
        self.store.update((&self.name, &self.instance.config), certificate, change).await
    }

    fn claimed(&self, record: NameRecord) -> NameRecord {
        NameRecord { claim: Some(OrderClaim { node: self.node.clone(), until: unix_s() + LEASE_S }), ..record }
    }

    /// Whether this node may continue. A concurrent write that is not a claim can have replaced its claim.
    fn is_mine(&self, record: &NameRecord) -> bool {
        record.attempts == self.record.attempts && (record.claim.is_none() || record.is_claimed_by(&self.node))
    }

    /// Continues the order after the short pauses that a busy authority demands.
    async fn obtain_patiently(&self) -> Result<NewCertificate<'_>, OrderError> {
        let mut waits = 0;
        loop {
            let result = self.obtain().await;
            if let Err(OrderError::Interrupted(reason) | OrderError::Refused(reason)) = &result {
                self.share_pause(reason).await?;
            }
            let pause_s = self.client.pause().refusal_s;
            match result {
                Err(OrderError::Interrupted(reason)) if waits < WAITS_MAX && (1..=WAIT_MAX_S).contains(&pause_s) => {
                    tracing::info!(name = self.name, reason, pause_s, "acme: waiting for the authority");
                }
                result => return result,
            }
            tokio::time::sleep(Duration::from_secs(pause_s.unsigned_abs())).await;
            self.client.end_pause();
            waits += 1;
        }
    }

    /// Stores a failure for all names, if it does not depend on this one.
    async fn share_pause(&self, reason: &str) -> Result<(), NotStored> {
        let pause = self.client.pause();
        let now_s = unix_s();
        let is_relevant = pause.is_for_all && (pause.refusal_s > 0 || self.stored_account().is_none());
        // The clock has whole seconds, so one more keeps the other names from being early.
        let retry_at_s = now_s + pause.refusal_s + i64::from(pause.refusal_s > 0);
        match NameRecord::default().failed(reason, retry_at_s, now_s).failure.filter(|_| is_relevant) {
            Some(failure) => self.store.put_pause(&self.instance.config, &failure).await,
            None => Ok(()),
        }
    }

    async fn obtain(&self) -> Result<NewCertificate<'_>, OrderError> {
        let config = &self.instance.config;
        let directory = self.client.directory(&config.api_uri).await.map_err(OrderError::Interrupted)?;
        let mut account = match self.stored_account() {
            Some(stored) => Account::builder_with_http(Box::new(self.client.clone())).from_credentials(stored).await?,
            None => self.create_account(&directory).await?,
        };
        let (mut order, key) = match self.resumed(&account).await? {
            Some(resumed) => resumed,
            None => self.begin(&mut account, &directory).await?,
        };
        let cert = self.complete(&mut order, &key).await?;
        let unusable = |reason: String| OrderError::Unusable(format!("the certificate cannot be used: {reason}"));
        certified_key(cert.as_bytes(), key.as_bytes()).map_err(unusable)?;
        let read = ManagedCertificate::read(&cert).ok_or_else(|| unusable("it cannot be read".to_owned()))?;
        Ok(NewCertificate { name: &self.name, pair: PemPair { cert, key }, not_after_s: read.not_after_s })
    }

    /// Leads an order from any status to its certificate.
    async fn complete(&self, order: &mut Order, key: &str) -> Result<String, OrderError> {
        if order.state().status == OrderStatus::Pending {
            self.answer_challenges(order).await?;
        }
        let mut pauses = retry_pauses(POLL_MIN, POLL_MAX).build();
        loop {
            if order.state().status == OrderStatus::Ready {
                order.finalize_csr(&signing_request(&self.name, key)?).await?;
            }
            match order.state().status {
                OrderStatus::Pending | OrderStatus::Ready | OrderStatus::Processing => {}
                OrderStatus::Valid => break,
                OrderStatus::Invalid => return Err(OrderError::Refused(why_invalid(order).await)),
            }
            let demanded_s = self.client.pause().poll_s;
            if demanded_s > WAIT_MAX_S {
                return Err(OrderError::Interrupted(format!("the authority needs {demanded_s} s for the order")));
            }
            let demanded = Duration::from_secs(demanded_s.unsigned_abs());
            tokio::time::sleep(pauses.next().unwrap_or(POLL_MAX).max(demanded)).await;
            order.refresh().await?;
        }
        // The certificate exists, so even a refusal does not end the order at once.
        order.certificate().await.map(Option::unwrap_or_default).map_err(|error| match self.gives_up() {
            true => OrderError::Unusable(reason_of(&error)),
            false => OrderError::Interrupted(reason_of(&error)),
        })
    }

    /// Whether another failure ends an order that might still succeed.
    fn gives_up(&self) -> bool {
        let has_failed_often = self.record.failure.as_ref().is_some_and(|failure| failure.count >= FAILURES_MAX);
        has_failed_often && self.record.order.is_some() && self.client.pause().refusal_s == 0
    }

    fn stored_account(&self) -> Option<AccountCredentials> {
        account_keys(&self.instance.config).find_map(|key| serde_json::from_str(&self.store.value(&key)?).ok())
    }

    async fn create_account(&self, directory: &AcmeDirectory) -> Result<Account, OrderError> {
        let config = &self.instance.config;
        let contact = format!("mailto:{}", config.account_email);
        let new = NewAccount { contact: &[&contact], terms_of_service_agreed: true, only_return_existing: false };
        let binding = config.external_account.as_ref().map(|(id, key)| ExternalAccountKey::new(id.clone(), key));
        let builder = Account::builder_with_http(Box::new(self.client.clone()));
        let created = builder.create(&new, directory.url.clone(), binding.as_ref()).await;
        let (account, credentials) = created.inspect_err(|_| self.client.pause_all_names())?;
        self.store.put(&account_key(config), &json!(credentials).to_string()).await?;
        Ok(account)
    }

    /// Returns the order that an earlier attempt has begun, with its key, if it can still succeed.
    async fn resumed(&self, account: &Account) -> Result<Option<(Order, String)>, OrderError> {
        let Some(pending) = self.store.record(&self.name, &self.instance.config).order else { return Ok(None) };
        match account.order(pending.url).await {
            Ok(mut order) => Ok((order.state().status != OrderStatus::Invalid).then_some((order, pending.key))),
            Err(error @ Error::Api(_)) if !self.is_temporary(&error) => Ok(None),
            Err(_) if self.gives_up() => Ok(None),
            Err(error) => Err(OrderError::Interrupted(reason_of(&error))),
        }
    }

    fn is_temporary(&self, error: &Error) -> bool {
        is_temporary(error) || self.client.pause().refusal_s > 0
    }

    /// Creates an order, and stores it with a new key, so that any node can complete it.
    async fn begin(&self, account: &mut Account, directory: &AcmeDirectory) -> Result<(Order, String), OrderError> {
        if let Some(profile) = self.instance.config.profile() {
            directory.check_profile(profile).map_err(OrderError::Refused)?;
        }
        let rsa_bits = self.instance.config.rsa_bits;
        let generated = tokio::task::spawn_blocking(move || new_key(rsa_bits)).await;
        let key = generated.map_err(|error| OrderError::Interrupted(error.to_string()))??;
        let order = match self.new_order(account, directory).await {
            Err(Error::Api(problem)) if has_type(&problem, "accountDoesNotExist") => {
                *account = self.create_account(directory).await?;
                self.new_order(account, directory).await
            }
            result => result,
        };
        let order = order.inspect_err(|error| {
            if is_limit_of_account(&reason_of(error), &self.name) {
                self.client.pause_all_names();
            }
        })?;
        let pending = PendingOrder { url: order.url().to_owned(), key: key.clone() };
        let with_order =
            |record| self.is_mine(&record).then(|| NameRecord { order: Some(pending.clone()), ..self.claimed(record) });
        if self.update(None, with_order).await? { Ok((order, key)) } else { Err(OrderError::Yielded) }
    }

    /// Names the certificate that the order replaces, which frees it from the authority's limits. The authority refuses
    /// that for a certificate that was replaced before, or is that of another account.
    async fn new_order(&self, account: &Account, directory: &AcmeDirectory) -> Result<Order, Error> {
        let identifiers = [Identifier::Dns(self.name.clone())];
        let new = || self.instance.config.profile().into_iter().fold(NewOrder::new(&identifiers), NewOrder::profile);
        // An outage is no reason to give the exemption up, unless it repeats.
        let is_refused = |error: &Error| {
            !self.is_temporary(error) || (self.record.failure.is_some() && self.client.pause().refusal_s == 0)
        };
        let replaced = self.certificate.as_ref().filter(|_| directory.renewal_info.is_some());
        if let Some(id) = replaced.and_then(|replaced| CertificateIdentifier::try_from(&replaced.der).ok()) {
            match account.new_order(&new().replaces(id)).await {
                Err(error) if is_refused(&error) => {
                    tracing::debug!(name = self.name, %error, "acme: the order cannot replace the certificate");
                }
                result => return result,
            }
        }
        account.new_order(&new()).await
    }

    async fn answer_challenges(&self, order: &mut Order) -> Result<(), OrderError> {
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let missing = || OrderError::Refused("the authority does not offer the challenge http-01".to_owned());
            let mut challenge = authorization.challenge(ChallengeType::Http01).ok_or_else(missing)?;
            let answer = challenge.key_authorization();
            self.store.put_challenge(&challenge.token, answer.as_str()).await?;
            if challenge.status == ChallengeStatus::Pending {
                challenge.set_ready().await?;
            }
        }
        Ok(())
    }
}

impl From<Error> for OrderError {
    fn from(error: Error) -> Self {
        match error {
            Error::Api(_) if !is_temporary(&error) => Self::Refused(reason_of(&error)),
            _ => Self::Interrupted(reason_of(&error)),
        }
    }
}

impl From<rcgen::Error> for OrderError {
    fn from(error: rcgen::Error) -> Self {
        Self::Refused(format!("cannot create the key or the signing request: {error}"))
    }
}

impl From<NotStored> for OrderError {
    fn from(error: NotStored) -> Self {
        Self::NotStored(error)
    }
}

/// Returns the error of the failed challenge, or else that of the order.
async fn why_invalid(order: &mut Order) -> String {
    let mut problem = order.state().error.clone();
    if let Some(Ok(mut authorization)) = order.authorizations().next().await
        && let Ok(state) = authorization.refresh().await
    {
        problem = state.challenges.iter().find_map(|challenge| challenge.error.clone()).or(problem);
    }
    problem.as_ref().map_or_else(|| "the authority has declared the order invalid".to_owned(), described)
}

fn reason_of(error: &Error) -> String {
    if let Error::Api(problem) = error { described(problem) } else { error.to_string() }
}

/// Whether the same request may succeed later.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Api(problem) => {
            ["badNonce", "serverInternal", "rateLimited", "orderNotReady"].iter().any(|name| has_type(problem, name))
        }
        Error::Other(other) => other.is::<AuthorityAway>(),
        _ => false,
    }
}

/// Whether the refusal of an order is about the account and not about `name`. ACME has one type of error for all limits,
/// so only the text tells, as in Let's Encrypt's "too many new orders from this account".
fn is_limit_of_account(reason: &str, name: &str) -> bool {
    reason.contains("account") && !reason.contains(name)
}

fn has_type(problem: &Problem, name: &str) -> bool {
    problem.r#type.as_deref().and_then(|urn| urn.strip_prefix("urn:ietf:params:acme:error:")) == Some(name)
}

/// Returns a private key as PEM. An RSA key takes seconds.
fn new_key(rsa_bits: Option<u32>) -> Result<String, rcgen::Error> {
    let rsa = |size| KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, size);
    let key = match rsa_bits {
        None => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
        Some(2048) => rsa(RsaKeySize::_2048),
        Some(3072) => rsa(RsaKeySize::_3072),
        Some(_) => rsa(RsaKeySize::_4096),
    };
    Ok(key?.serialize_pem())
}

fn signing_request(name: &str, key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    Ok(params.serialize_request(&KeyPair::from_pem(key)?)?.der().to_vec())
}
