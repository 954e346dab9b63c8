//! `?wait=all&timeout_ms=N`: delays the response to a write until every alive node has applied it. A node without
//! contact may still serve requests. So a revocation waits for it too, and any other write names it in a warning.
//!
//! The write is committed before the wait begins, and stays committed if the wait times out. The response itself waits,
//! so that clients do not have to poll.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use tidegate_admin_http::query::QueryArguments;
use tidegate_admin_http::reply::{self, REVISION, Reply, RevokingWrite};
use tidegate_admin_http::time;
use tidegate_cluster::core::databases::DatabaseRelation;
use tidegate_cluster::core::view::Cluster;
use tidegate_proto::{Revision, VersionVector};
use tokio::time::{Instant, timeout_at};

use crate::handles::AdminHandles;

const TIMEOUT_MS_DEFAULT: u64 = 5_000;
const TIMEOUT_MS_MAX: u64 = 60_000;

/// Maximum time to wait until all alive nodes have applied a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WaitForAll(Duration);

impl WaitForAll {
    /// Parses the query arguments. Returns `None` if the query has no `wait`. The error is the message for the client.
    pub(crate) fn parse(query: &QueryArguments) -> Result<Option<Self>, String> {
        let timeout_ms = match query.first("timeout_ms") {
            None => TIMEOUT_MS_DEFAULT,
            Some(text) => timeout_ms(text)
                .ok_or_else(|| format!("timeout_ms must be an integer between 1 and {TIMEOUT_MS_MAX}, not '{text}'"))?,
        };
        match query.first("wait") {
            None => Ok(None),
            Some("all") => Ok(Some(Self(Duration::from_millis(timeout_ms)))),
            Some(other) => Err(format!("wait must be 'all', not '{other}'")),
        }
    }

    /// Returns `reply` once every alive node has applied all changes that this node has now, or a response with status
    /// 504 after the time limit or if nodes use another database. Returns at once if the write was rejected.
    pub(crate) async fn hold(self, reply: Reply, handles: &AdminHandles) -> Reply {
        let Some(revision) = reply.headers().get(REVISION).cloned() else { return reply };
        let vector = handles.ledger.vector();
        let here = self.is_in_effect_here(vector.revision(), handles);
        let is_revocation = reply.extensions().get::<RevokingWrite>().is_some();
        let at_peers = self.lagging_peers(&vector, is_revocation, &*handles.cluster);
        let (is_here, mut missing) = tokio::join!(here, at_peers);
        missing.extend((!is_here).then(|| handles.cluster.view().me));
        if missing.is_empty() {
            let notice =
                |node: &String| format!("the node {node} has no contact, and lacks the write until it returns");
            let notices: Vec<_> = handles.cluster.out_of_contact(&vector).iter().map(notice).collect();
            return reply::with_notices(reply, &notices);
        }

        let databases = handles.cluster.database_relations();
        let text = if missing.iter().any(|node| databases.get(node) == Some(&DatabaseRelation::Other)) {
            "the write stands, but nodes that use another database do not apply it"
        } else if is_revocation {
            &format!(
                "the write stands, but these nodes have not confirmed it, and may still admit what it revokes: {}; \
                 reconnect or stop them, and run 'tidegate cluster remove' for a node that has ended",
                missing.join(", ")
            )
        } else {
            "the write stands, and was not yet applied by every node when time was up"
        };
        let body = json!({ "message": text, "missing": missing });
        let mut late = reply::json(StatusCode::GATEWAY_TIMEOUT, &body);
        late.headers_mut().insert(REVISION, revision);
        late
    }

    /// Waits for the peers, and returns the ids of those that lack transactions in `vector` after the time limit.
    async fn lagging_peers(self, vector: &VersionVector, is_revocation: bool, cluster: &dyn Cluster) -> Vec<String> {
        let deadline = Instant::now() + self.0;
        let mut changes = cluster.view_changes();
        let mut limit = self.0;
        loop {
            // Read before and after the wait, because a node may regain or lose contact meanwhile.
            let had_contact = cluster.out_of_contact(vector).is_empty();
            let mut lagging = cluster.wait_until_applied(vector.clone(), limit).await.err().unwrap_or_default();
            if !is_revocation {
                return lagging;
            }

            let mut silent = cluster.out_of_contact(vector);
            if !lagging.is_empty() || limit.is_zero() || (had_contact && silent.is_empty()) {
                silent.retain(|node| !lagging.contains(node));
                lagging.append(&mut silent);
                return lagging;
            }

            let _ = timeout_at(deadline, changes.next()).await;
            limit = deadline.saturating_duration_since(Instant::now());
        }
    }

    /// Waits until this node's proxy uses `revision`. Returns false if the time limit passes first.
    async fn is_in_effect_here(self, revision: Revision, handles: &AdminHandles) -> bool {
        let mut publications = handles.live.publications();
        let published = publications.wait_for(|(published, _)| *published >= revision);
        // Without a snapshot the proxy is closed.
        handles.live.load().is_none() || tokio::time::timeout(self.0, published).await.is_ok()
    }
}

fn timeout_ms(text: &str) -> Option<u64> {
    let timeout_ms = time::count(text, time::MILLISECOND).filter(|_| !text.starts_with('+'))?;
    (1..=TIMEOUT_MS_MAX).contains(&timeout_ms).then_some(timeout_ms)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn wait_and_timeout_are_parsed() {
        let check = |text: &str, expected: Result<Option<u64>, ()>| {
            let got = WaitForAll::parse(&QueryArguments::parse(Some(text)).unwrap());
            let got = got.map(|wait| wait.map(|WaitForAll(limit)| limit.as_millis() as u64)).map_err(|_| ());
            assert_eq!(got, expected, "{text}");
        };
        check("", Ok(None));
        check("size=3", Ok(None));
        check("wait=all", Ok(Some(5_000)));
        check("wait=all&timeout_ms=1", Ok(Some(1)));
        check("wait=all&timeout_ms=60000", Ok(Some(60_000)));
        check("wait=all&timeout_ms=1.5s", Ok(Some(1_500)));
        check("timeout_ms=100", Ok(None));
        for bad in ["wait=some", "wait=", "wait", "wait=ALL", "wait=all&timeout_ms=0", "wait=all&timeout_ms=60001"] {
            check(bad, Err(()));
        }
        for bad in ["timeout_ms=", "timeout_ms=1.5", "timeout_ms=%2B5", "timeout_ms=-1", "timeout_ms=x"] {
            check(bad, Err(()));
        }
        check(&format!("wait=all&timeout_ms={}", u64::MAX), Err(()));
        check("wait=all&timeout_ms=99999999999999999999999", Err(()));
    }
}
