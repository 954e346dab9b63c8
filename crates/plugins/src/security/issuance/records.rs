//! The values that nodes keep in `acme_storage`: accounts, challenges, and the state of each name. Times are Unix
//! seconds. Nodes of other releases read these values, so members can only be added.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::security::issuance::config::{AcmeConfig, authority_base};

/// The path at which an authority asks for the token that follows it.
pub const CHALLENGE_PATH: &str = "/.well-known/acme-challenge/";

const NAME_PREFIX: &str = "tidegate:name:";
const CHALLENGE_SUFFIX: &str = "#http-01";

/// Number of certificates that are ordered for a name in a week without a request. Let's Encrypt issues five, so one
/// is left for the operator.
pub(super) const ISSUES_MAX: usize = 4;
/// Number of certificates that are ordered for a name in a day on the authority's advice, which its limits do not count.
/// This only bounds an authority that advises to replace each new certificate at once.
pub(super) const ADVISED_ISSUES_MAX: usize = 8;
/// Maximum length of the reason of a failure in bytes.
const REASON_LEN_MAX: usize = 1_000;

/// An entity of `acme_storage`.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct AcmeEntry {
    pub key: String,
    pub value: String,
    pub expires_at: Option<i64>,
}

/// The state of one name.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
pub struct NameRecord {
    /// The `api_uri` to which `order`, `failure` and `issued_at` belong.
    pub authority: String,
    /// Number of orders that have ended, well or not.
    pub attempts: u64,
    /// Whether an operator has asked for a new certificate.
    pub is_requested: bool,
    pub claim: Option<OrderClaim>,
    pub order: Option<PendingOrder>,
    pub failure: Option<OrderFailure>,
    pub issuer: Option<CertificateOrigin>,
    /// When the latest certificates were issued, the oldest first.
    pub issued_at: Vec<i64>,
    pub advice: Option<RenewalAdvice>,
}

/// The node that works on an order.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct OrderClaim {
    pub node: String,
    pub until: i64,
}

/// An order at the authority, which any node can complete.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct PendingOrder {
    pub url: String,
    /// The private key of the future certificate, as PEM.
    pub key: String,
}

/// The last of the orders that have failed in a row. Under `pause_key`, a failure that any other name would have had, too.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct OrderFailure {
    pub count: u32,
    pub at: i64,
    /// The end of the pause that the authority has asked for.
    pub retry_at: i64,
    pub reason: String,
}

/// Where the latest certificate comes from.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct CertificateOrigin {
    pub authority: String,
    pub node: String,
}

/// The authority's renewal information (ARI, RFC 9773).
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct RenewalAdvice {
    /// The start of the validity of the certificate that the advice is about.
    pub not_before: i64,
    /// A moment in the suggested window; `None` if the authority suggests none.
    pub renew_at: Option<i64>,
    /// When to ask again.
    pub ask_at: i64,
}

impl NameRecord {
    /// Reads a stored record. The failures and limits of another authority than `api_uri` do not count.
    pub fn read(value: Option<&str>, config: &AcmeConfig) -> Self {
        let mut record: Self = value.and_then(|value| serde_json::from_str(value).ok()).unwrap_or_default();
        let issuer = record.issuer.as_mut().map(|issuer| &mut issuer.authority);
        for authority in issuer.into_iter().chain([&mut record.authority]) {
            if authority_base(authority) == authority_base(&config.api_uri) {
                authority.clone_from(&config.api_uri);
            }
        }
        if record.authority == config.api_uri {
            return record;
        }
        Self { authority: config.api_uri.clone(), order: None, failure: None, issued_at: Vec::new(), ..record }
    }

    pub fn is_claimed_by(&self, node: &str) -> bool {
        self.claim.as_ref().is_some_and(|claim| claim.node == node)
    }

    /// Returns the record after `node` has received a certificate.
    #[must_use]
    pub fn issued(mut self, node: &str, now_s: i64) -> Self {
        self.count_issue(now_s);
        let issuer = Some(CertificateOrigin { authority: self.authority.clone(), node: node.to_owned() });
        Self { order: None, failure: None, advice: None, issuer, ..self.ended() }
    }

    /// Counts a certificate that the authority has issued, also one that cannot be used.
    pub fn count_issue(&mut self, now_s: i64) {
        self.issued_at.push(now_s);
        self.issued_at.drain(..self.issued_at.len().saturating_sub(ADVISED_ISSUES_MAX));
    }

    /// Returns the record after a failure. `retry_at_s`: the end of the pause that the authority has asked for.
    #[must_use]
    pub fn failed(self, reason: &str, retry_at_s: i64, now_s: i64) -> Self {
        let count = self.failure.as_ref().map_or(1, |failure| failure.count.saturating_add(1));
        let reason = reason[..reason.floor_char_boundary(REASON_LEN_MAX)].to_owned();
        Self { failure: Some(OrderFailure { count, at: now_s, retry_at: retry_at_s, reason }), ..self.ended() }
    }

    fn ended(self) -> Self {
        Self { attempts: self.attempts.saturating_add(1), is_requested: false, claim: None, ..self }
    }
}

impl OrderFailure {
    /// Returns until when this failure under `pause_key` holds all names: as long as the authority demands. While there is
    /// no account, also for `fail_backoff_minutes`, because the next name would repeat the same call.
    pub fn holds_all_until_s(&self, config: &AcmeConfig, has_account: bool) -> i64 {
        if has_account { self.retry_at } else { self.retry_at.max(self.at.saturating_add(config.fail_backoff_s)) }
    }
}

/// Returns the key of a new account. Another authority, address or binding has another account.
pub fn account_key(config: &AcmeConfig) -> String {
    format!("tidegate:account:{}", account_id(&config.api_uri, config))
}

/// Returns the keys under which the account may be stored, one for each spelling of `api_uri`; `account_key` first.
pub fn account_keys(config: &AcmeConfig) -> impl Iterator<Item = String> {
    let spellings = ["/directory", "", "/", "/directory/"].map(|end| [authority_base(&config.api_uri), end].concat());
    let others = spellings.map(|api_uri| format!("tidegate:account:{}", account_id(&api_uri, config)));
    std::iter::once(account_key(config)).chain(others)
}

/// Returns the key of the `OrderFailure` that concerns all names of the account.
pub fn pause_key(config: &AcmeConfig) -> String {
    format!("tidegate:pause:{}", account_id(authority_base(&config.api_uri), config))
}

fn account_id(api_uri: &str, config: &AcmeConfig) -> Uuid {
    let binding = config.external_account.as_ref().map(|(id, _)| id.as_str());
    let parts = [api_uri, &config.account_email, binding.unwrap_or_default()].join("\n");
    Uuid::new_v5(&Uuid::NAMESPACE_URL, parts.as_bytes())
}

/// Returns the key of a `NameRecord`.
pub fn name_key(name: &str) -> String {
    format!("{NAME_PREFIX}{name}")
}

/// Returns the name if `key` is that of a `NameRecord`.
pub fn recorded_name(key: &str) -> Option<&str> {
    key.strip_prefix(NAME_PREFIX)
}

/// Returns the key of the answer to a challenge, as in Kong.
pub fn challenge_key(token: &str) -> String {
    format!("{token}{CHALLENGE_SUFFIX}")
}

/// Returns the token if `key` is that of a challenge.
pub fn challenge_token(key: &str) -> Option<&str> {
    key.strip_suffix(CHALLENGE_SUFFIX)
}
