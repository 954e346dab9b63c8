//! Keeps temporary credentials until they expire.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use tidegate_core::lock::Lock;

use crate::aws::credential_chain::CredentialChain;
use crate::aws::credentials::{AwsCredentials, EXPIRY_MARGIN_S};

/// Minimum time in seconds between two searches while the last credentials have not expired.
const SEARCH_PAUSE_S: i64 = 5;

/// Result of getting credentials.
type CredentialResult = Result<Arc<AwsCredentials>, Arc<str>>;

/// Credentials, and the Unix time in seconds at which the next search is due.
type SearchResult = Result<(Arc<AwsCredentials>, i64), Arc<str>>;

/// Gets credentials from a chain of sources and keeps them until they expire.
pub(crate) struct CredentialCache {
    chain: Arc<CredentialChain>,
    /// The last search for credentials, which may still run.
    last: Mutex<Option<Shared<BoxFuture<'static, SearchResult>>>>,
}

impl CredentialCache {
    pub(crate) fn new(chain: CredentialChain) -> Self {
        Self { chain: Arc::new(chain), last: Mutex::default() }
    }

    /// Returns valid credentials. Concurrent calls share one search. After an error the next call starts a new one.
    /// `now_s`: the current Unix time in seconds.
    pub(crate) fn credentials(&self, now_s: u64) -> impl Future<Output = CredentialResult> + use<> {
        let mut last = self.last.locked();
        let reusable = last.clone().filter(|search| match search.peek() {
            None => true,
            Some(Ok((_, due_s))) => now_s.cast_signed() < *due_s,
            Some(Err(_)) => false,
        });
        let current = reusable.unwrap_or_else(|| {
            let previous = last.as_ref().and_then(|search| Some(search.peek()?.clone().ok()?.0));
            last.insert(search(Arc::clone(&self.chain), previous, now_s).boxed().shared()).clone()
        });
        current.map(|found| found.map(|(credentials, _)| credentials))
    }
}

/// Searches for new credentials. If that fails, `previous` stay in use until they expire.
async fn search(chain: Arc<CredentialChain>, previous: Option<Arc<AwsCredentials>>, now_s: u64) -> SearchResult {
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
        (Err(reason), None) => return Err(reason.into()),
    };
    let expiry_s = expiry_s(&credentials);
    Ok((credentials, (expiry_s - EXPIRY_MARGIN_S).max(now_s + SEARCH_PAUSE_S).min(expiry_s)))
}
