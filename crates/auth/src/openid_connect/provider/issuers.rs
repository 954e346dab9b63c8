//! The issuers that an instance accepts, and the key sets that may sign for each (RFC 8725 §3.8).
//!
//! In all functions, `discovered` is the member `issuer` of the discovery document. Key set 0 is the provider's own, and
//! those of `extra_jwks_uris` follow.

use std::sync::Once;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use tidegate_core::plugin::tools::http_url::HttpUrl;
use tidegate_entity::Doc;
use uuid::Uuid;

use crate::openid_connect::config::EngineConfig;
use crate::openid_connect::failure::{AuthFailure, AuthResult, ensure, shown_issuer};
use crate::openid_connect::users::ANY_TENANT;

/// The domains of Entra ID and Azure AD B2C. Their documents name a tenant by its id, and often on another of these hosts.
const MICROSOFT_DOMAINS: &[&str] = &[
    "b2clogin.com",
    "ciamlogin.com",
    "login.chinacloudapi.cn",
    "login.microsoft.com",
    "login.microsoftonline.com",
    "login.microsoftonline.us",
    "login.partner.microsoftonline.cn",
    "login.windows.net",
    "sts.chinacloudapi.cn",
    "sts.windows.net",
];
/// The names in the paths of those documents.
const SHARED_NAMES: [&str; 2] = ["common", "organizations"];
const NO_TENANT_LISTED: &str = "the provider serves every tenant of Entra ID, and none passes until it is listed: add the \
    issuer of each of your tenants to issuers_allowed, such as https://login.microsoftonline.com/TENANT_ID/v2.0 or for \
    version 1 https://sts.windows.net/TENANT_ID/, or that address with {tenantid} to admit all tenants";
/// Google's tokens have this issuer with or without its scheme.
const GOOGLE: &str = "https://accounts.google.com";

pub(crate) struct TrustedIssuers {
    /// `issuer` of the config, without the path of the discovery document.
    configured: String,
    /// Unless it is empty, this list replaces the provider's issuer.
    allowed: Vec<String>,
    extra_keys_urls: Vec<String>,
    has_own_keys: bool,
    /// Whether the discovered issuer must be the configured one.
    compares_discovered: bool,
    /// Logs `NO_TENANT_LISTED`.
    first_refusal: Once,
}

/// The parts of a URL by which issuers are compared.
#[derive(PartialEq)]
struct IssuerUrl {
    /// Scheme, host and port, in lower case.
    origin: String,
    segments: Vec<String>,
    is_of_microsoft: bool,
}

impl TrustedIssuers {
    pub(crate) fn new(config: &EngineConfig) -> Self {
        let issuer = config.text("issuer").unwrap_or_default();
        let allowed = config.texts("issuers_allowed");
        // RFC 8414 §3.1 puts the issuer's path after the name of the document.
        let document = issuer.split('?').next().and_then(|url| url.split_once("/.well-known/"));
        let path = document.and_then(|(_, name)| name.get(name.find('/')?..)).unwrap_or_default();
        Self {
            configured: [config.issuer(), path.trim_end_matches('/')].concat(),
            extra_keys_urls: config.texts("extra_jwks_uris"),
            has_own_keys: !config.flag("using_pseudo_issuer") || config.text("jwks_endpoint").is_some(),
            // The config of `oidc` has the address of a document, and no issuer.
            compares_discovered: allowed.is_empty()
                && config.flag("verify_claims")
                && config.text("discovery_url").is_none(),
            allowed,
            first_refusal: Once::new(),
        }
    }

    /// Whether an issuer is listed, or is the configured one. Needs no discovery document, and admits nobody.
    pub(crate) fn is_named_by(&self, issuer: &str) -> bool {
        let [configured, named] = [&*self.configured, issuer].map(IssuerUrl::parse);
        self.accepts(issuer, None, None)
            || configured.zip(named).is_some_and(|(own, named)| own == named || own.stands_for(&named))
    }

    pub(crate) fn has_list(&self) -> bool {
        !self.allowed.is_empty()
    }

    pub(crate) fn has_extra_keys(&self) -> bool {
        !self.extra_keys_urls.is_empty()
    }

    /// Fails if the discovery document is that of another issuer (OpenID Connect Discovery §4.3). One for all tenants
    /// may name any host: each token is then refused with `NO_TENANT_LISTED`.
    pub(crate) fn check_discovered(&self, discovered: Option<&str>) -> AuthResult<()> {
        let discovered = discovered.filter(|issuer| !issuer.contains(ANY_TENANT));
        let differs = |issuer: &&str| self.compares_discovered && issuer.trim_end_matches('/') != self.configured;
        let Some(discovered) = discovered.filter(differs) else { return Ok(()) };
        let configured = IssuerUrl::parse(&self.configured);
        if configured.as_ref().zip(IssuerUrl::parse(discovered)).is_some_and(|(own, found)| own.stands_for(&found)) {
            return Ok(());
        }
        Err(AuthFailure::Provider(format!(
            "the discovery document of the issuer '{}' names the issuer '{}': correct issuer, or list the issuer of the \
             tokens in issuers_allowed",
            self.shown_configured(),
            shown_issuer(discovered)
        )))
    }

    /// Whether the provider issues tokens for every tenant of Entra ID. Anybody can have a tenant.
    pub(crate) fn serves_all_tenants(&self, discovered: Option<&str>) -> bool {
        match discovered {
            Some(discovered) => discovered.contains(ANY_TENANT),
            None => IssuerUrl::parse(&self.configured).is_some_and(|url| url.is_shared()),
        }
    }

    /// Returns the warning about a config that admits no tenant.
    pub(crate) fn missing_tenants(&self, discovered: Option<&str>) -> Option<&'static str> {
        (!self.has_list() && self.serves_all_tenants(discovered)).then_some(NO_TENANT_LISTED)
    }

    /// For a provider that serves all tenants: fails unless the first of `documents` that names a tenant names a listed one.
    pub(crate) fn check_tenant<'d>(
        &self,
        documents: impl Iterator<Item = &'d Doc>,
        discovered: Option<&str>,
    ) -> AuthResult<()> {
        if !self.has_list() {
            return Err(self.refusal("", discovered));
        }

        let lists = |tenant: &str| self.allowed.iter().any(|issuer| issuer.split('/').any(|part| part == tenant));
        for claims in documents {
            let [issuer, tenant] = ["iss", "tid"].map(|name| claims.get(name).and_then(Value::as_str));
            match (issuer, tenant) {
                (Some(issuer), _) if self.accepts(issuer, tenant, discovered) => return Ok(()),
                (Some(issuer), _) => return Err(self.refusal(issuer, discovered)),
                (None, Some(tenant)) if Uuid::try_parse(tenant).is_ok() && lists(tenant) => return Ok(()),
                (None, Some(_)) => break,
                (None, None) => {}
            }
        }
        ensure(lists(ANY_TENANT), "neither iss nor tid of the token names a tenant of issuers_allowed")
    }

    /// `tenant` is the claim `tid` of a token, which must fill `ANY_TENANT`; `None`: any id may fill it.
    pub(crate) fn accepts(&self, issuer: &str, tenant: Option<&str>, discovered: Option<&str>) -> bool {
        let fits = |accepted: &str| match accepted.split_once(ANY_TENANT) {
            Some((start, end)) => {
                let id = issuer.strip_prefix(start).and_then(|rest| rest.strip_suffix(end));
                id.is_some_and(|id| Uuid::try_parse(id).is_ok() && tenant.is_none_or(|tenant| tenant == id))
            }
            None => issuer == accepted,
        };
        match discovered {
            _ if self.has_list() => self.allowed.iter().any(|allowed| fits(allowed)),
            Some(discovered) if discovered.contains(ANY_TENANT) => false,
            Some(discovered) => issuer == discovered || (discovered == GOOGLE && issuer == spelling(GOOGLE)),
            None => issuer.trim_end_matches('/') == self.configured,
        }
    }

    /// Returns the refusal of a token of this issuer.
    pub(crate) fn refusal(&self, issuer: &str, discovered: Option<&str>) -> AuthFailure {
        if let Some(reason) = self.missing_tenants(discovered) {
            self.first_refusal.call_once(|| tracing::warn!("openid-connect: '{}': {reason}", self.shown_configured()));
            return AuthFailure::Invalid(reason.into());
        }

        let accepted = match discovered {
            _ if self.has_list() => self.allowed.join("' or '"),
            Some(discovered) => shown_issuer(discovered),
            None => self.shown_configured(),
        };
        let reason = format!(
            "the token is of another issuer, '{}', than '{accepted}': to accept both, list them in issuers_allowed",
            shown_issuer(issuer)
        );
        AuthFailure::Invalid(reason.into())
    }

    /// Returns the name of an issuer with its scheme, so that a user has one credential under both spellings.
    pub(crate) fn usual_name<'s>(&'s self, issuer: &'s str) -> &'s str {
        let mut known = self.allowed.iter().chain([&self.configured]).map(String::as_str).chain([GOOGLE]);
        known.find(|known| known.split_once("://").is_some_and(|(_, rest)| rest == issuer)).unwrap_or(issuer)
    }

    /// Whether an issuer is accepted, and not that of a further provider.
    pub(crate) fn accepts_as_own(&self, issuer: &str, discovered: Option<&str>) -> bool {
        self.accepts(issuer, None, discovered) && self.key_sets(issuer, discovered).contains(&0)
    }

    /// Whether `issuers_allowed` has the provider itself.
    pub(crate) fn lists_own(&self, discovered: Option<&str>) -> bool {
        self.allowed.iter().any(|issuer| self.is_own(issuer, discovered))
    }

    /// Returns the key sets that may sign for an issuer.
    ///
    /// The config has a list of issuers and a list of key sets. The sets whose URLs name no issuer are paired by position
    /// with the further issuers that have no set. Without such sets, those issuers are other names of the provider.
    pub(crate) fn key_sets(&self, issuer: &str, discovered: Option<&str>) -> Vec<usize> {
        if !self.has_extra_keys() {
            return vec![0];
        }
        let name = |issuer| spelling(if self.is_own(issuer, discovered) { &self.configured } else { issuer });
        let own = spelling(&self.configured);
        let issuer = name(issuer);
        let mut further = Vec::new();
        for listed in self.allowed.iter().map(|listed| name(listed)) {
            if listed != own && !further.contains(&listed) {
                further.push(listed);
            }
        }
        let has_further = !further.is_empty();
        let mut owners: Vec<Vec<&str>> =
            self.extra_keys_urls.iter().map(|url| self.named_by(url).into_iter().map(name).collect()).collect();
        further.retain(|listed| !owners.iter().any(|names| names.contains(listed)));
        let mut unnamed: Vec<_> = owners.iter_mut().filter(|names| names.is_empty()).collect();
        if further.len() == unnamed.len() + 1 && self.has_own_keys && !self.lists_own(discovered) {
            // The provider is reached under an internal address, and listed first under its public one.
            further.remove(0);
        }
        if unnamed.is_empty() {
            further.clear();
        }
        match (unnamed.len(), further.len()) {
            (1, _) | (_, 1) => unnamed.iter_mut().for_each(|names| names.extend(&further)),
            (sets, issuers) if sets == issuers => {
                unnamed.iter_mut().zip(&further).for_each(|(names, listed)| names.push(listed));
            }
            _ => {}
        }
        let is_named = further.contains(&issuer) || owners.iter().any(|names| names.contains(&issuer));
        let is_own = issuer == own || !is_named;
        let signs = |names: &[&str]| {
            names.contains(&issuer) || (is_own && (names.contains(&own) || (names.is_empty() && !has_further)))
        };
        let extra = (1..).zip(&owners).filter(|(_, names)| signs(names)).map(|(set, _)| set);
        is_own.then_some(0).into_iter().chain(extra).collect()
    }

    /// Returns the issuers that the URL of a key set names: the one after `#`, or else those under whose path it lies.
    fn named_by<'s>(&'s self, url: &'s str) -> Vec<&'s str> {
        if let Some((_, issuer)) = url.split_once('#').filter(|(_, issuer)| !issuer.is_empty()) {
            return vec![issuer];
        }
        let Some(url) = IssuerUrl::parse(url).filter(|_| self.has_list()) else { return Vec::new() };
        let candidates = self.allowed.iter().chain([&self.configured]);
        let ranked: Vec<_> =
            candidates.filter_map(|issuer| Some((IssuerUrl::parse(issuer)?.nearness(&url)?, &**issuer))).collect();
        let Some(best @ (path_len, is_same_server)) = ranked.iter().map(|(rank, _)| *rank).max() else {
            return Vec::new();
        };
        let nearest: Vec<_> = ranked.iter().filter(|(rank, _)| *rank == best).map(|(_, issuer)| *issuer).collect();
        // Realms on two servers can have one name, and the provider's server can publish the keys of others.
        let is_unique = nearest.windows(2).all(|pair| spelling(pair[0]) == spelling(pair[1]));
        let is_own = nearest.contains(&&*self.configured);
        let is_certain = if is_same_server { path_len > 0 || !is_own } else { is_unique };
        if is_certain { nearest } else { Vec::new() }
    }

    /// Not the option's text, which can have a password.
    fn shown_configured(&self) -> String {
        let url = IssuerUrl::parse(&self.configured);
        url.map(|url| [vec![url.origin], url.segments].concat().join("/")).unwrap_or_default()
    }

    fn is_own(&self, issuer: &str, discovered: Option<&str>) -> bool {
        let is_of_tenant = |(start, end): (&str, &str)| issuer.starts_with(start) && issuer.ends_with(end);
        [&*self.configured].into_iter().chain(discovered).any(|own| spelling(own) == spelling(issuer))
            || discovered.and_then(|template| template.split_once(ANY_TENANT)).is_some_and(is_of_tenant)
    }
}

impl IssuerUrl {
    fn parse(text: &str) -> Option<Self> {
        let HttpUrl { remote, path, .. } = HttpUrl::parse(text, true).ok()?;
        let scheme = if remote.is_encrypted() { "https" } else { "http" };
        let host = remote.host.to_ascii_lowercase();
        let is_in =
            |domain: &&str| host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
        let segments = path.split('/').filter(|segment| !segment.is_empty());
        Some(Self {
            origin: format!("{scheme}://{}", remote.authority().to_ascii_lowercase()),
            segments: segments.map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned()).collect(),
            is_of_microsoft: MICROSOFT_DOMAINS.iter().any(is_in),
        })
    }

    /// Whether this is the address of one of Entra's documents for several tenants, also behind a proxy.
    fn is_shared(&self) -> bool {
        let name = match &self.segments[..] {
            [name] => name,
            [.., name, version] if version == "v2.0" => name,
            _ => return false,
        };
        SHARED_NAMES.iter().any(|shared| shared.eq_ignore_ascii_case(name))
    }

    /// Whether the document at this URL may name `discovered`. Entra's documents do not repeat their URLs: they have the
    /// id of the tenant in place of its domain or of a name such as `common`, also behind a custom domain or a proxy.
    fn stands_for(&self, discovered: &Self) -> bool {
        let is_id = |segment: &&String| Uuid::try_parse(segment).is_ok();
        let first = discovered.segments.first().filter(|_| discovered.is_of_microsoft);
        let Some(tenant) = discovered.segments.iter().find(is_id).or(first) else { return self == discovered };
        let names_tenant = |segment: &String| {
            let is_domain = segment.rsplit_once('.').is_some_and(|(_, top)| top.starts_with(char::is_alphabetic));
            is_domain
                || [tenant.as_str(), "common", "organizations", "consumers"]
                    .iter()
                    .any(|it| it.eq_ignore_ascii_case(segment))
        };
        (self.is_of_microsoft && discovered.is_of_microsoft)
            || ((self.origin == discovered.origin || discovered.is_of_microsoft)
                && self.segments.iter().any(names_tenant))
    }

    /// Returns the number of segments in this issuer's path, and whether `keys` is on the same server; `None` unless
    /// `keys` lies under that path.
    fn nearness(&self, keys: &Self) -> Option<(usize, bool)> {
        // Entra's issuer `TENANT/v2.0` has its keys under `TENANT/discovery`.
        let path = self.segments.split_last().filter(|(last, _)| *last == "v2.0").map_or(&*self.segments, |it| it.1);
        let is_same_server = self.origin == keys.origin || (self.is_of_microsoft && keys.is_of_microsoft);
        (keys.segments.starts_with(path) && (is_same_server || !path.is_empty()))
            .then_some((path.len(), is_same_server))
    }
}

/// Returns what the spellings of one issuer have in common. Google writes its own with and without the scheme.
fn spelling(issuer: &str) -> &str {
    issuer.split_once("://").map_or(issuer, |(_, rest)| rest).trim_end_matches('/')
}
