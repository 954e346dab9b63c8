//! The config of `acme` as orders use it, and the names that it allows.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::Deserialize;
use serde_json::Value;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

/// Maximum length of a domain name in bytes.
const NAME_LEN_MAX: usize = 253;

const TERMS_NOT_ACCEPTED: &str = "acme orders nothing from Let's Encrypt until tos_accepted is true, \
                                  see https://letsencrypt.org/repository/";

pub struct AcmeConfig {
    pub api_uri: String,
    pub account_email: String,
    /// The key id and the key of an external account binding.
    pub external_account: Option<(String, Vec<u8>)>,
    /// The size of new keys; `None`: they are ECDSA keys.
    pub rsa_bits: Option<u32>,
    pub renew_threshold_s: i64,
    pub fail_backoff_s: i64,
    /// Why the authority must not be contacted.
    pub obstacle: Option<&'static str>,
    /// Whether the obstacle is that the terms of the authority are not accepted.
    lacks_consent: bool,
    /// In lower case.
    domains: Vec<String>,
    allows_any_domain: bool,
    profile: Option<String>,
}

/// The config as it is stored. A field that is not required can be null.
#[derive(Deserialize)]
struct Config {
    api_uri: Option<String>,
    account_email: String,
    tos_accepted: Option<bool>,
    eab_kid: Option<String>,
    eab_hmac_key: Option<String>,
    cert_type: Option<String>,
    rsa_key_size: Option<f64>,
    renew_threshold_days: Option<f64>,
    fail_backoff_minutes: Option<f64>,
    domains: Option<Vec<String>>,
    allow_any_domain: Option<bool>,
    profile: Option<String>,
}

/// Warns about configs of `acme` that order less than their author expects.
#[derive(Debug)]
pub(crate) struct AcmeReview;

impl AcmeConfig {
    /// Fails only for a config that is not valid. The plugin is global, so a failure would stop all requests.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the numbers are clamped")]
    pub fn read(doc: &Doc) -> Result<Self, String> {
        let config = Config::deserialize(doc).map_err(|error| error.to_string())?;
        let seconds = |value: Option<f64>, unit_s: f64| (value.unwrap_or_default() * unit_s).clamp(0.0, 1e9) as i64;
        let api_uri = config.api_uri.unwrap_or_default();
        let decode =
            |key: String| URL_SAFE_NO_PAD.decode(key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_"));
        let eab_kid = config.eab_kid;
        let eab_key = config.eab_hmac_key.map(decode);

        let host = HttpUrl::parse(&api_uri, true).map(|url| url.remote.host.to_ascii_lowercase());
        let is_lets_encrypt = host.as_ref().is_ok_and(|host| host.trim_end_matches('.').ends_with(".letsencrypt.org"));
        let lacks_consent = is_lets_encrypt && config.tos_accepted != Some(true);
        let obstacle = match host {
            Err(_) => Some("acme orders nothing until api_uri is an http or https URL"),
            Ok(_) if lacks_consent => Some(TERMS_NOT_ACCEPTED),
            Ok(_) if eab_kid.is_some() != matches!(eab_key, Some(Ok(_))) => {
                Some("acme orders nothing until eab_kid comes with an eab_hmac_key in base64")
            }
            Ok(_) => None,
        };
        let is_ecdsa = config.cert_type.as_deref() == Some("ecc");
        Ok(Self {
            api_uri,
            account_email: config.account_email,
            external_account: eab_kid.zip(eab_key.and_then(Result::ok)),
            rsa_bits: (!is_ecdsa).then(|| config.rsa_key_size.map_or(4096, |bits| bits as u32)),
            renew_threshold_s: seconds(config.renew_threshold_days, 86_400.0),
            fail_backoff_s: seconds(config.fail_backoff_minutes, 60.0),
            obstacle,
            lacks_consent,
            domains: config.domains.iter().flatten().map(|domain| domain.to_ascii_lowercase()).collect(),
            allows_any_domain: config.allow_any_domain == Some(true),
            profile: config.profile,
        })
    }

    /// Returns the profile that orders name; `None` for the authority's default.
    pub fn profile(&self) -> Option<&str> {
        self.profile.as_deref()
    }

    /// Returns the names in `domains` without a wildcard.
    pub fn listed_names(&self) -> impl Iterator<Item = &str> {
        self.domains.iter().map(String::as_str).filter(|domain| is_domain_name(domain))
    }

    /// Whether names that are not listed can get certificates.
    pub fn has_patterns(&self) -> bool {
        self.allows_any_domain || self.domains.iter().any(|domain| domain.contains('*'))
    }

    /// Whether a name in lower case may get a certificate. As in Kong, a wildcard stands for one label or more.
    pub fn allows(&self, name: &str) -> bool {
        let matches = |domain: &String| match domain.split_once('*') {
            Some((start, end)) => name.starts_with(start) && name.ends_with(end),
            None => domain == name,
        };
        is_domain_name(name) && ((self.allows_any_domain && name.contains('.')) || self.domains.iter().any(matches))
    }
}

impl ConfigReview for AcmeReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let is_reference = |field| config.get(field).and_then(Value::as_str).is_some_and(|text| text.starts_with('{'));
        let Some(read) = (plugin == "acme").then(|| AcmeConfig::read(config).ok()).flatten() else { return Vec::new() };
        let obstacle = read.obstacle.filter(|_| read.lacks_consent || !is_reference("eab_hmac_key"));
        let patterns = read.has_patterns().then_some(
            "acme orders no wildcard certificates: it orders one for each allowed name in the hosts or snis of a route",
        );
        let has_address = read.domains.iter().any(|domain| domain.parse::<IpAddr>().is_ok());
        let addresses = has_address.then_some("acme orders no certificates for the IP addresses in domains");
        [obstacle, patterns, addresses].into_iter().flatten().map(str::to_owned).collect()
    }
}

/// Returns an `api_uri` without the endings that make no other authority: `/` and `/directory`.
pub fn authority_base(api_uri: &str) -> &str {
    let trimmed = api_uri.trim_end_matches('/');
    trimmed.strip_suffix("/directory").unwrap_or(trimmed)
}

/// Whether a text in lower case is a domain name, without a wildcard or a port, and not an IP address.
fn is_domain_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    name.len() <= NAME_LEN_MAX
        && name.split('.').all(|label| !label.is_empty() && label.bytes().all(is_allowed))
        && name.parse::<IpAddr>().is_err()
}
