//! Ends a session at its logout, and revokes its newest tokens.
//!
//! A refresh may run on any node meanwhile. The logout first requests the revocation from all nodes, and then searches for
//! newer tokens. A refresh first keeps its tokens, and then looks for that request. So one of the two revokes them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use tidegate_core::plugin::Step;
use tidegate_core::plugin::tools::entity_writer::EntityWriteError;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::openid_connect::browser::sessions::{BrowserSession, SessionCookies, TokenNeed};
use crate::openid_connect::engine::OpenidEngine;
use crate::openid_connect::provider::endpoints::CallContext;
use crate::openid_connect::provider::lookups::spawn;
use crate::openid_connect::tokens::TokenSet;

/// Longest wait for the peers in each of the two steps, so that a silent one does not keep the session open.
const PEER_WAIT: Duration = Duration::from_secs(1);

/// Returns the step of a logout. A task does the work, because the session must end even if the client leaves.
pub(crate) fn end_session(
    engine: &Arc<OpenidEngine>,
    sessions: &SessionCookies,
    session: BrowserSession,
    context: CallContext,
) -> Step {
    let (sender, result) = oneshot::channel();
    let own_engine = Arc::clone(engine);
    let own_context = context.clone();
    spawn(&*sessions.records.tasks, async move {
        drop(sender.send(end(&own_engine, &session, &own_context).await));
    });

    let engine = Arc::clone(engine);
    Step::wait_for(async move {
        match result.await {
            Ok(Ok(id_token)) => engine.logout.respond(id_token.as_deref(), engine.endpoints(), &context).await,
            Ok(Err(error)) => Step::Fail(format!("openid-connect: copies of a session were not ended: {error}").into()),
            Err(_) => Step::Fail("openid-connect: copies of a session were not ended: the node is stopping".into()),
        }
    })
}

/// Returns the ID token of the session.
async fn end(
    engine: &OpenidEngine,
    session: &BrowserSession,
    context: &CallContext,
) -> Result<Option<String>, EntityWriteError> {
    let Some(sessions) = &engine.sessions else { return Ok(None) };
    let now_s = context.clock.now_s() as u64;
    let known = match sessions.need(session, now_s) {
        TokenNeed::Search => sessions.search(session, now_s).await.ok(),
        _ => Some(session.content.tokens.clone()),
    };

    let revoked = engine.logout.revoked;
    let mut newer = None;
    if revoked.access || revoked.refresh {
        let version = known.as_ref().unwrap_or(&session.content.tokens).received_s;
        let _ = timeout(PEER_WAIT, sessions.records.request_revocation(&session.key, revoked, now_s)).await;
        newer = newer_tokens(sessions, session, version, now_s).await;
    }

    let revoke = async {
        for tokens in newer.iter().chain(&known) {
            revoked.revoke(tokens, engine.endpoints(), context).await;
        }
    };
    let (ended, ()) = join(sessions.end(session, now_s), revoke).await;
    ended.map(|()| newer.or(known).and_then(|tokens| tokens.id))
}

async fn newer_tokens(
    sessions: &SessionCookies,
    session: &BrowserSession,
    version: u64,
    now_s: u64,
) -> Option<TokenSet> {
    let replica = &sessions.records.replica;
    let _ = timeout(PEER_WAIT, replica.search(session.key.tokens_id, version, now_s)).await;
    let record = replica.find(session.key.tokens_id, now_s).filter(|record| record.head.version > version)?;
    session.key.open(&record).ok()
}
