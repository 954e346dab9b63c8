//! The writes that issue a token, and the response that contains it.

use std::sync::Arc;

use serde_json::Value;
use tidegate_core::log_throttled;
use tidegate_core::plugin::tools::entity_writer::{EntityWriteError, EntityWriter};
use tidegate_core::plugin::{PluginResponse, Step};
use tidegate_entity::{Doc, Kind};
use uuid::Uuid;

use crate::oauth2::error::{OauthError, STORE_UNAVAILABLE};
use crate::oauth2::server::AuthorizationServer;

/// What an access token gives access to.
#[derive(Clone, Debug, Default)]
pub(super) struct Grant {
    /// `None`: all services.
    pub(super) service: Option<Uuid>,
    /// Id of the client's entity.
    pub(super) client: Uuid,
    /// The user for whom the client acts; `None`: the client acts for itself.
    pub(super) user_id: Option<String>,
    /// The scopes, separated by spaces.
    pub(super) scope: Option<String>,
}

/// The writes that issue a token.
pub(super) struct TokenIssue {
    /// The code or token that the client exchanges for the new token.
    pub(super) spent: Option<Spent>,
    /// Id of the token entity that is overwritten. `None`: a new entity is created.
    pub(super) renewed: Option<Uuid>,
    /// The document of the token entity.
    pub(super) token: Doc,
}

/// An authorization code or token that the client exchanges for a new token. Only the request that deletes
/// it gets a token, so it can be used only once.
pub(super) struct Spent {
    pub(super) kind: Kind,
    pub(super) id: Uuid,
    /// The error that the client gets if another request has already used the code or token.
    pub(super) error: OauthError,
}

impl AuthorizationServer {
    /// Returns the document of a token entity. A token that never expires has no refresh token.
    pub(super) fn token_doc(&self, grant: Grant, refresh_token: Option<String>, now_s: u64) -> Doc {
        let expires_in = self.config.token_expiration as i64;
        let reference = |id: Option<Uuid>| id.map_or(Value::Null, |id| serde_json::json!({ "id": id }));
        let ttl = (expires_in > 0).then_some(self.config.refresh_token_ttl as i64).filter(|ttl| *ttl > 0);
        let members: [(&str, Value); 8] = [
            ("service", reference(grant.service)),
            ("credential", reference(Some(grant.client))),
            ("authenticated_userid", grant.user_id.into()),
            ("scope", grant.scope.into()),
            ("expires_in", expires_in.into()),
            ("refresh_token", refresh_token.filter(|_| expires_in > 0).into()),
            ("created_at", now_s.into()),
            ("ttl", ttl.into()),
        ];
        members.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Writes the entities, then responds. `respond` receives the new token entity.
    pub(super) fn issue(
        &self,
        issue: TokenIssue,
        respond: impl FnOnce(Result<Doc, OauthError>) -> PluginResponse + 'static,
    ) -> Step {
        let writer = Arc::clone(&self.writer);
        Step::wait_for(async move {
            match write(&*writer, issue).await {
                Ok(token) => Step::Respond(respond(token)),
                Err(error) => write_failed(&error, |error| respond(Err(error))),
            }
        })
    }
}

/// Returns the members of the response with an access token (RFC 6749 §5.1).
pub(super) fn token_members(token: &Doc, state: Option<&str>) -> Doc {
    let names = ["access_token", "expires_in", "refresh_token"];
    let members = names.into_iter().filter_map(|name| Some((name.to_owned(), token.get(name)?.clone())));
    let mut members: Doc = members.filter(|(_, value)| !value.is_null() && *value != 0).collect();
    members.insert("token_type".to_owned(), "bearer".into());
    members.extend(state.map(|state| ("state".to_owned(), state.into())));
    members
}

/// Performs the writes. Returns the new token entity, or the error for the client if the spent code or token no longer
/// exists. That is deleted last, so that the client can repeat a request whose token was not stored.
async fn write(writer: &dyn EntityWriter, issue: TokenIssue) -> Result<Result<Doc, OauthError>, EntityWriteError> {
    let token = match issue.renewed {
        Some(id) => writer.replace(Kind::OAUTH2_TOKENS, id, issue.token),
        None => writer.insert(Kind::OAUTH2_TOKENS, issue.token),
    };
    let token = token.await?;
    let Some(spent) = issue.spent else { return Ok(Ok(token)) };
    let deleted = writer.delete(spent.kind, spent.id).await;
    if deleted == Ok(true) {
        return Ok(Ok(token));
    }
    // No client knows the new token, so it does no harm if this write fails too.
    if let Some(id) = token.get("id").and_then(|id| id.as_str()?.parse().ok()) {
        drop(writer.delete(Kind::OAUTH2_TOKENS, id));
    }
    deleted.map(|_| Err(spent.error))
}

/// Returns the result of a request whose write failed. The reason of a rejection is not logged, because it may contain
/// a token.
pub(super) fn write_failed(error: &EntityWriteError, respond: impl FnOnce(OauthError) -> PluginResponse) -> Step {
    match error {
        EntityWriteError::Rejected(_) => Step::Fail("oauth2 cannot store a token or code: it was refused".into()),
        EntityWriteError::Unavailable(reason) => {
            log_throttled!(error, by: reason, reason, "oauth2 cannot store a token or code");
            Step::Respond(respond(STORE_UNAVAILABLE))
        }
    }
}
