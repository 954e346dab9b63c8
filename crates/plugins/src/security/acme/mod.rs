//! The plugin `acme`, which obtains certificates from an authority such as Let's Encrypt.
//!
//! An instance only answers the authority's challenges (http-01), before routing. A task of the node orders the
//! certificates; `security::issuance` has its decisions.

mod declaration;

use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use tidegate_core::plugin::directory::tickets::{TicketData, TicketKind};
use tidegate_core::plugin::{
    BuildContext, BuildResult, Exchange, Phases, Plugin, PluginDefinition, PluginResponse, PluginState, Step,
};
use tidegate_entity::kind::plugin_facts::reach::Reach;
use tidegate_entity::kind::plugin_facts::{PluginCategory, PluginFacts, SecretUse};
use tidegate_entity::{Entity, Kind};

use crate::security::issuance::AcmeInstance;
use crate::security::issuance::config::AcmeConfig;
use crate::security::issuance::records::{AcmeEntry, CHALLENGE_PATH, challenge_token};

/// The definition of `acme`.
pub static PLUGIN: PluginDefinition =
    PluginDefinition { declaration: &declaration::DECLARATION, credentials: None, build: Some(build) };

/// The facts about `acme`.
pub(crate) static FACTS: PluginFacts = PluginFacts {
    category: PluginCategory::Security,
    keywords: "https ssl letsencrypt certbot domains renewal",
    main_fields: &["account_email", "tos_accepted", "domains", "api_uri"],
    reach: Reach::Always("writes certificates for all routes"),
    secrets: SecretUse::Adds,
    skips_streams: false,
    forwarding: None,
    protection: None,
    counting: None,
};

/// The answers to challenges by their token.
pub(crate) static CHALLENGES: TicketKind = TicketKind { kind: Kind::ACME_STORAGE, read: read_challenge };

struct ChallengeResponder(Arc<AcmeInstance>);

fn read_challenge(entity: &Entity) -> Result<TicketData, Box<str>> {
    let entry: AcmeEntry = entity.read()?;
    let keys = Vec::from_iter(challenge_token(&entry.key).map(Arc::from));
    Ok(TicketData { keys, expires_at_s: entry.expires_at, content: Arc::new(Bytes::from(entry.value)) })
}

fn build(build: BuildContext<'_>) -> BuildResult {
    let challenges = build.previous_state::<AcmeInstance>().map(|previous| Arc::clone(&previous.challenges));
    let instance = AcmeInstance { config: AcmeConfig::read(build.config)?, challenges: challenges.unwrap_or_default() };
    Ok(Box::new(ChallengeResponder(Arc::new(instance))))
}

impl Plugin for ChallengeResponder {
    fn phases(&self) -> Phases {
        Phases { skips_access: true, rewrite: true, ..Phases::default() }
    }

    /// A request for an unknown token continues, because a service may have an ACME client of its own.
    fn rewrite(&self, exchange: &mut Exchange<'_>) -> Step {
        let token = exchange.path.strip_prefix(CHALLENGE_PATH.as_bytes()).and_then(|token| str::from_utf8(token).ok());
        let answer = token.and_then(|token| {
            let stored = exchange.directory.tickets.find::<Bytes>(CHALLENGES.kind, token, exchange.now_s);
            stored.cloned().or_else(|| self.0.challenge(token))
        });
        answer.map_or(Step::Continue, |body| {
            let headers = vec![(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"))];
            Step::Respond(PluginResponse::Exit { status: StatusCode::OK, headers, body })
        })
    }

    fn state(&self) -> Option<PluginState> {
        Some(self.0.clone())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use serde_json::json;
    use tidegate_core::plugin::directory::Directory;
    use uuid::Uuid;

    use super::*;
    use crate::testing::{ExchangeFixture, NOW_S, build_validated, describe};

    #[test]
    fn only_current_challenges_are_answered() {
        let mut directory = Directory::default();
        for (key, end_s) in [("a#http-01", NOW_S + 1), ("old#http-01", NOW_S), ("account", NOW_S + 1)] {
            let doc = json!({"id": Uuid::nil(), "key": key, "value": "answer", "expires_at": end_s});
            let ticket = read_challenge(&Entity::from_doc(CHALLENGES.kind, doc.as_object().unwrap()).unwrap()).unwrap();
            Arc::make_mut(&mut directory.tickets).insert(CHALLENGES.kind, &ticket);
        }
        let plugin = build_validated("acme", json!({"account_email": "a@b.test"})).unwrap();
        let mut fixture = ExchangeFixture::get("/").with_directory(&Arc::new(directory));
        for (token, expected) in
            [("a", "200 as it stands"), ("old", "continue"), ("account", "continue"), ("", "continue")]
        {
            let path = format!("{CHALLENGE_PATH}{token}");
            let mut exchange = Exchange { path: path.as_bytes(), ..fixture.exchange() };
            assert_eq!(describe(&plugin.rewrite(&mut exchange)), expected, "{token}");
        }
    }
}
