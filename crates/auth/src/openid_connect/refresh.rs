//! Gives a session the tokens that it needs: those that the cluster keeps, or new ones that one node obtains for all.

use std::sync::Arc;
use std::time::Duration;

use tidegate_core::plugin::tools::sessions::replica::ClaimOutcome;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::openid_connect::browser::kept::{ENDED, SessionRecords};
use crate::openid_connect::browser::sessions::{BrowserSession, TokenNeed};
use crate::openid_connect::engine::OpenidEngine;
use crate::openid_connect::failure::{AuthFailure, AuthResult};
use crate::openid_connect::provider::endpoints::CallContext;
use crate::openid_connect::provider::lookups::spawn;
use crate::openid_connect::tokens::TokenSet;

/// Longest wait for a refresh while the old token is valid. A later request gets the result.
const EARLY_REFRESH_WAIT: Duration = Duration::from_secs(2);
/// Longest wait for the refresh of another request, a little more than the default time limit of a call.
const CLAIM_WAIT: Duration = Duration::from_secs(15);
/// Maximum number of steps to get valid tokens: ask the peers, adopt the result of another node's refresh, and refresh
/// again if that has expired too.
const ROUNDS_MAX: usize = 3;

pub(crate) async fn provide_tokens(
    engine: &Arc<OpenidEngine>,
    session: &mut BrowserSession,
    context: &CallContext,
) -> AuthResult<()> {
    let Some(sessions) = &engine.sessions else { return Ok(()) };
    let records = &sessions.records;
    let now_s = || context.clock.now_s() as u64;
    records.check_open(&session.key, now_s()).await?;

    for _ in 0..ROUNDS_MAX {
        let (tokens, is_new) = match sessions.need(session, now_s()) {
            TokenNeed::Nothing => break,
            TokenNeed::Search => (sessions.search(session, now_s()).await?, false),
            TokenNeed::EarlyRefresh => {
                match timeout(EARLY_REFRESH_WAIT, refresh_once(engine, records, session, context)).await {
                    Ok(Ok(refreshed)) => refreshed,
                    Ok(Err(_)) | Err(_) => break,
                }
            }
            TokenNeed::Refresh => refresh_once(engine, records, session, context).await?,
            TokenNeed::NewLogin => return Err(AuthFailure::Invalid("the access token has expired".into())),
        };
        sessions.adopt(session, tokens, now_s());
        if is_new {
            break;
        }
    }

    if records.has_ended(&session.key, now_s()) { Err(ENDED) } else { Ok(()) }
}

/// Returns newer tokens, and whether this request has obtained them from the provider.
async fn refresh_once(
    engine: &Arc<OpenidEngine>,
    records: &SessionRecords,
    session: &BrowserSession,
    context: &CallContext,
) -> AuthResult<(TokenSet, bool)> {
    let key = session.key;
    let old = session.content.tokens.clone();
    let claimed = records.replica.claim(key.tokens_id, old.received_s, context.clock.now_s() as u64);
    let claim = match timeout(CLAIM_WAIT, claimed).await.map_err(|_| AuthFailure::Busy)? {
        ClaimOutcome::Granted(claim) => claim,
        ClaimOutcome::Outdated(record) => return Ok((key.open(&record)?, false)),
    };
    let (sender, result) = oneshot::channel();
    let engine = Arc::clone(engine);
    let context = context.clone();
    let own_records = records.clone();
    // A task, because the old refresh token is spent even if the client leaves.
    spawn(&*records.tasks, async move {
        let refreshed = engine.refresh(&old, &context).await.and_then(|new| {
            own_records.keep_refreshed(&key, &old, &new, context.clock.now_s() as u64)?;
            Ok((new, true))
        });
        drop(claim);

        match (refreshed, own_records.requested_revocation(&key, context.clock.now_s() as u64)) {
            (Ok((new, _)), Some(revoked)) => {
                revoked.revoke(&new, engine.endpoints(), &context).await;
                drop(sender.send(Err(ENDED)));
            }
            (refreshed, _) => drop(sender.send(refreshed)),
        }
    });
    result.await.unwrap_or_else(|_| Err(AuthFailure::Provider("no refresh was made: the node is stopping".into())))
}
