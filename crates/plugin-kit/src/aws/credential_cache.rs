//! Keeps temporary credentials until they expire.

use std::sync::Arc;
use std::time::Instant;

use crate::aws::credential_chain::CredentialChain;
use crate::aws::credentials::{AwsCredentials, EXPIRY_MARGIN_S};
use crate::renewed::Renewed;

/// Minimum time in seconds between two searches while the last credentials have not expired.
const SEARCH_PAUSE_S: i64 = 5;

/// Gets credentials from a chain of sources and keeps them until they expire.
pub struct CredentialCache {
    chain: Arc<CredentialChain>,
    credentials: Renewed<Arc<AwsCredentials>>,
}

impl CredentialCache {
    pub fn new(chain: CredentialChain) -> Self {
        Self { chain: Arc::new(chain), credentials: Renewed::default() }
    }

    /// Returns valid credentials. `now_s`: the current Unix time in seconds.
    pub fn credentials(&self, now_s: u64) -> impl Future<Output = Result<Arc<AwsCredentials>, String>> + use<> {
        self.credentials.current(now_s, &|previous| Box::pin(search(Arc::clone(&self.chain), previous, now_s)))
    }
}

/// Searches for new credentials, and returns when the next search is due. If the search fails, `previous` stay in use
/// until they expire.
async fn search(
    chain: Arc<CredentialChain>,
    previous: Option<Arc<AwsCredentials>>,
    now_s: u64,
) -> Result<(Arc<AwsCredentials>, u64), String> {
    let started = Instant::now();
    let found = chain.find(now_s).await;
    let now_s = (now_s + started.elapsed().as_secs()).cast_signed();
    let expiry_s = |credentials: &AwsCredentials| credentials.expires_at_s.unwrap_or(i64::MAX);
    let credentials = match (found, previous.filter(|previous| now_s < expiry_s(previous))) {
        (Ok(found), _) => Arc::new(found),
        (Err(reason), Some(previous)) => {
            tracing::warn!(reason, "cannot renew the AWS credentials; the current ones are used until they expire");
            previous
        }
        (Err(reason), None) => return Err(reason),
    };
    let expiry_s = expiry_s(&credentials);
    let due_s = expiry_s.saturating_sub(EXPIRY_MARGIN_S).max(now_s + SEARCH_PAUSE_S).min(expiry_s);
    Ok((credentials, u64::try_from(due_s).unwrap_or(0)))
}
