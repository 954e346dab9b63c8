//! Decides by verified claims whether a request is admitted, and as which consumer, credential and groups.

use std::sync::Arc;

use http::HeaderValue;
use serde::Deserialize;
use tidegate_core::plugin::Exchange;
use tidegate_core::plugin::directory::groups::{AuthenticatedGroups, ClaimedGroups, GroupList};
use tidegate_core::plugin::directory::{Directory, Principal};
use tidegate_core::plugin::exchange::external_user::ExternalUser;
use tidegate_entity::document_size::text_bytes;
use tidegate_plugin_kit::bounded_map::HeapSize;
use tidegate_plugin_kit::identity_names::AUTHENTICATED_GROUPS;

use crate::authentication::set_external_user;
use crate::digest::user_id;
use crate::openid_connect::claims::{VerifiedClaims, claim_header};
use crate::openid_connect::config::{AuthMethod, EngineConfig};
use crate::openid_connect::failure::{AuthFailure, AuthResult, ensure};
use crate::openid_connect::tokens::UnverifiedToken;
use crate::openid_connect::verifier::Evidence;

/// A path of member names.
type ClaimPath = Vec<String>;

pub(crate) struct ClaimPolicy {
    requirements: Vec<Requirement>,
    /// Whether `requirements` hold for presented tokens only.
    exempts_logins: bool,
    forbidden_claims: Vec<String>,
    domains: Vec<String>,
    /// Longest time in seconds since the user authenticated, with the leeway.
    age_max_s: Option<f64>,
    credential_claim: ClaimPath,
    /// The claim for `X-Credential-Identifier`; empty: that of the credential.
    identifier_claim: ClaimPath,
    consumer_claims: Vec<ClaimPath>,
    consumer_fields: Vec<ConsumerField>,
    ignores_case: bool,
    requires_consumer: bool,
    consumer_groups_claim: ClaimPath,
    requires_consumer_group: bool,
    authenticated_groups_claim: ClaimPath,
}

struct Requirement {
    /// The start of its options, such as `scopes`.
    name: &'static str,
    claim: ClaimPath,
    /// Alternatives, each with words that are all needed.
    alternatives: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ConsumerField {
    Id,
    Username,
    CustomId,
}

/// Who the claims say that the client is. Consumers and their groups are looked up for each request.
pub(crate) struct ClaimedIdentity {
    pub(crate) user: ExternalUser,
    pub(crate) identifier: Option<HeaderValue>,
    consumer_names: Vec<String>,
    consumer_groups: Vec<String>,
    groups: Option<GroupList>,
}

impl HeapSize for ClaimedIdentity {
    fn heap_bytes(&self) -> usize {
        let listed = self.consumer_names.iter().chain(&self.consumer_groups).map(String::as_str);
        // The header of the groups repeats their names.
        let groups = self.groups.iter().flat_map(GroupList::names).flat_map(|name| [name; 2]);
        let names = listed.chain(groups).chain([self.user.subject()]);
        names.map(|name| size_of::<String>() + text_bytes(name)).sum()
    }
}

impl ClaimPolicy {
    pub(crate) fn new(config: &EngineConfig) -> Result<Self, String> {
        let requirement = |name: &'static str| {
            let option = format!("{name}_required");
            let claim = config.texts(&format!("{name}_claim"));
            let alternatives = config.texts(&option);
            (!alternatives.is_empty()).then_some(Requirement { name, claim, alternatives })
        };
        let mut consumer_claims: Vec<ClaimPath> = config.list("consumer_claims")?;
        consumer_claims.extend(Some(config.texts("consumer_claim")).filter(|path| !path.is_empty()));
        let consumer_groups_claim = config.texts("consumer_groups_claim");
        Ok(Self {
            requirements: ["audience", "scopes", "roles", "groups"].into_iter().filter_map(requirement).collect(),
            exempts_logins: config.flag("separate_logins"),
            forbidden_claims: config.texts("claims_forbidden"),
            domains: config.texts("domains"),
            age_max_s: config.seconds("max_age").map(|age_s| age_s + config.seconds("leeway").unwrap_or_default()),
            credential_claim: config.texts("credential_claim"),
            identifier_claim: config.texts("identifier_claim"),
            requires_consumer: !consumer_claims.is_empty() && !config.flag("consumer_optional"),
            consumer_claims,
            consumer_fields: config.list("consumer_by")?,
            ignores_case: config.flag("by_username_ignore_case"),
            requires_consumer_group: !consumer_groups_claim.is_empty() && !config.flag("consumer_groups_optional"),
            consumer_groups_claim,
            authenticated_groups_claim: config.texts("authenticated_groups_claim"),
        })
    }

    /// Checks the claims, and shortens the validity of the evidence to `max_age`.
    pub(crate) fn check(&self, evidence: &mut Evidence, now_s: f64) -> AuthResult<()> {
        let forbidden = |reason: String| Err(AuthFailure::Forbidden(reason.into()));
        if let Some(age_max_s) = self.age_max_s {
            let end_s =
                evidence.claims.find(&["auth_time"]).and_then(|time| time.as_f64()).map(|time| time + age_max_s);
            ensure(end_s.is_some_and(|end_s| now_s <= end_s), "the user has not authenticated within max_age")?;
            evidence.limit(end_s.unwrap_or_default());
        }
        let claims = &evidence.claims;
        // Introspection and user info need not repeat the claims of a signed token.
        let is_needed = claims.access_token.is_none() && !self.forbidden_claims.is_empty();
        let own =
            is_needed.then(|| UnverifiedToken::parse(&evidence.tokens.access)).flatten().map(|token| token.claims);
        if self.forbidden_claims.iter().any(|name| claims.documents().chain(&own).any(|doc| doc.contains_key(name))) {
            return forbidden("the token has a claim of claims_forbidden".to_owned());
        }
        let domain = claims.name(&["hd"]);
        if !self.domains.is_empty() && !self.domains.iter().any(|allowed| Some(allowed.as_str()) == domain.as_deref()) {
            return forbidden("the claim hd is not one of domains".to_owned());
        }
        let is_exempt = self.exempts_logins && !AuthMethod::WITH_TOKEN.contains(&evidence.method);
        match self.requirements.iter().find(|requirement| !is_exempt && !requirement.is_met(claims)) {
            Some(requirement) => Err(requirement.failure(claims)),
            None => Ok(()),
        }
    }

    /// `caller` is the name by which the client has obtained the tokens.
    pub(crate) fn identity(&self, claims: &VerifiedClaims, issuer: &str, caller: Option<&str>) -> ClaimedIdentity {
        let name = claims
            .name(&self.credential_claim)
            .or_else(|| claims.name(&["sub"]))
            .or_else(|| claims.name(&["client_id"]));
        // All clients without a name share one credential, so that none escapes its limits.
        let name = name.as_deref().or(caller);
        let subject = name.unwrap_or_default();
        let identifier = claims.name(&self.identifier_claim);
        let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
        ClaimedIdentity {
            user: ExternalUser::new(user_id(issuer, subject), subject),
            identifier: identifier.as_deref().or(name).and_then(|text| claim_header("x-credential-identifier", text)),
            consumer_names: self
                .consumer_claims
                .iter()
                .filter_map(|path| Some(claims.name(path)?.into_owned()))
                .collect(),
            consumer_groups: claims.names(&self.consumer_groups_claim).map(owned).unwrap_or_default(),
            groups: claims
                .names(&self.authenticated_groups_claim)
                .map(|names| GroupList::new(names.into_iter().map(Box::from).collect())),
        }
    }

    /// Sets the consumer, the credential and the groups of the exchange. Changes nothing if a required one is missing.
    pub(crate) fn identify(&self, exchange: &mut Exchange<'_>, identity: &ClaimedIdentity) -> AuthResult<()> {
        let directory = exchange.directory;
        let consumer = identity.consumer_names.iter().find_map(|name| self.consumer(directory, name));
        if consumer.is_none() && self.requires_consumer {
            return Err(AuthFailure::Forbidden("no consumer has the name in the token".into()));
        }
        let known_groups = &directory.credentials.consumer_groups_by_name;
        let groups =
            identity.consumer_groups.iter().filter_map(|name| Some((name.as_str(), *known_groups.get(name.as_str())?)));
        match ClaimedGroups::new(groups.collect()) {
            Some(groups) => exchange.extensions.insert(groups),
            None if self.requires_consumer_group => {
                return Err(AuthFailure::Forbidden("no consumer group has a name in the token".into()));
            }
            None => {}
        }
        // A consumer that an earlier plugin has authenticated remains; the anonymous one does not.
        if consumer.is_some() || exchange.credential.is_none() {
            exchange.set_consumer(consumer.as_ref());
        }
        set_external_user(exchange, exchange.consumer, identity.user.clone(), identity.identifier.clone());
        if let Some(groups) = &identity.groups {
            exchange.request_edits.headers.set_trusted_spelled(&AUTHENTICATED_GROUPS, Some(groups.header().clone()));
            exchange.extensions.insert(AuthenticatedGroups(groups.clone()));
        }
        Ok(())
    }

    fn consumer(&self, directory: &Directory, name: &str) -> Option<Arc<Principal>> {
        let by_username = |name: &str| directory.find_by_username(name);
        self.consumer_fields.iter().find_map(|field| match field {
            ConsumerField::Id => directory.find_consumer(name.parse().ok()?),
            ConsumerField::CustomId => directory.find_by_custom_id(name),
            ConsumerField::Username => {
                by_username(name).or_else(|| self.ignores_case.then(|| by_username(&name.to_ascii_lowercase()))?)
            }
        })
    }
}

impl Requirement {
    fn is_met(&self, claims: &VerifiedClaims) -> bool {
        let scalar = claims.find(&self.claim).filter(|claim| claim.is_boolean() || claim.is_number());
        let scalar = scalar.map(ToString::to_string);
        let present = claims.names(&self.claim).unwrap_or_else(|| Vec::from_iter(scalar.as_deref()));
        self.alternatives.iter().any(|words| {
            let has_all =
                !words.trim_ascii().is_empty() && words.split_ascii_whitespace().all(|word| present.contains(&word));
            has_all || present.contains(&words.as_str())
        })
    }

    fn failure(&self, claims: &VerifiedClaims) -> AuthFailure {
        let Self { name, claim, .. } = self;
        let mut reason = format!("the token does not meet {name}_required");
        if claims.find(claim).is_none() {
            reason += &format!(": it lacks the claim {}, which {name}_claim names", claim.join("."));
        }
        if *name == "audience" {
            AuthFailure::OtherAudience(reason.into())
        } else {
            AuthFailure::Forbidden(reason.into())
        }
    }
}
