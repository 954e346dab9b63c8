//! Makes the calls that requests wait for: joins equal ones, limits their number, and caches their answers.
//!
//! A call runs as a task of the node. It completes even if its client leaves, because the provider accepts a code or a
//! rotating refresh token only once. A cache such as moka would cancel the call together with its first waiter.

use std::sync::{Arc, Mutex};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use http::StatusCode;
use serde_json::Value;
use tidegate_base::lock::Lock;
use tidegate_base::memory::MemoryShare;
use tidegate_core::plugin::tools::Tools;
use tidegate_core::plugin::tools::outbound::{HttpCall, Outbound, OutboundError};
use tidegate_core::plugin::tools::tasks::Tasks;
use tidegate_entity::Doc;
use tidegate_entity::document_size::document_bytes;
use tidegate_plugin_kit::bounded_map::{BoundedMap, HeapSize};
use tidegate_plugin_kit::decode::tree_memory::reserve_tree;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use crate::digest::digest;
use crate::openid_connect::clock::RequestClock;
use crate::openid_connect::failure::{AuthFailure, AuthResult, error_code};

/// Maximum number of calls that are sent and not yet answered.
pub(crate) const CALLS_MAX: usize = 64;
/// Maximum number of calls that are sent or wait for their turn. Requests that need a further one are refused.
pub(crate) const PENDING_MAX: usize = 1_024;
/// Maximum memory in bytes of the accepted answers.
const ACCEPTED_BYTES_MAX: usize = 32 << 20;
/// The same for refusals. They are kept apart, so that invented tokens evict no valid one.
const REFUSED_BYTES_MAX: usize = 2 << 20;
/// Memory in bytes of a cached answer without its body.
const ENTRY_BYTES: usize = 256;

/// SHA-256 of a call and its `Retention`.
type CallDigest = [u8; 32];
type Outcome = AuthResult<Arc<ProviderAnswer>>;

pub(crate) struct ProviderLookups {
    state: Mutex<LookupState>,
    turns: Semaphore,
    tasks: Arc<dyn Tasks>,
}

struct LookupState {
    accepted: BoundedMap<CachedAnswer>,
    refused: BoundedMap<CachedAnswer>,
    pending: HashMap<CallDigest, watch::Receiver<Option<Outcome>>, RandomState>,
}

struct CachedAnswer {
    answer: Arc<ProviderAnswer>,
    /// Memory in bytes of the parsed body; 0 for a refusal, whose body is not kept.
    body_bytes: usize,
}

impl HeapSize for CachedAnswer {
    fn heap_bytes(&self) -> usize {
        ENTRY_BYTES + self.body_bytes
    }
}

/// A response with which the provider accepts or refuses a token or a grant.
pub(crate) struct ProviderAnswer {
    pub(crate) status: StatusCode,
    /// The body, or the error code of a refusal.
    pub(crate) body: Result<Arc<Doc>, String>,
    /// Unix time in seconds.
    pub(crate) received_s: f64,
    /// Unix time in seconds until which the answer may be reused.
    pub(crate) valid_until_s: f64,
}

/// How long answers are reused.
#[derive(Clone)]
pub(crate) struct AnswerRetention {
    pub(crate) accepted_s: f64,
    pub(crate) refused_s: f64,
    /// Returns the Unix time at which an accepted body ends, given the time at which it was received.
    pub(crate) end_of: fn(&Doc, f64) -> Option<f64>,
    /// Part of the key of the answers.
    pub(crate) salt: Arc<str>,
}

impl ProviderLookups {
    pub(crate) fn new(tools: &Tools) -> Arc<Self> {
        let state = LookupState {
            accepted: BoundedMap::within(ACCEPTED_BYTES_MAX, Some(MemoryShare::Tokens)),
            refused: BoundedMap::new(REFUSED_BYTES_MAX),
            pending: HashMap::default(),
        };
        let tasks = Arc::clone(&tools.tasks);
        Arc::new(Self { state: Mutex::new(state), turns: Semaphore::new(CALLS_MAX), tasks })
    }

    /// Returns the answer to a call: a cached one, that of an equal call that is pending, or a new one.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        outbound: &Arc<dyn Outbound>,
        call: HttpCall,
        retention: AnswerRetention,
        clock: RequestClock,
    ) -> Outcome {
        let key = call_digest(&call, &retention);
        let (mut outcome, sender) = {
            let mut state = self.state.locked();
            let valid = |CachedAnswer { answer, .. }: &CachedAnswer| {
                (answer.valid_until_s > clock.now_s()).then(|| Arc::clone(answer))
            };
            let accepted = state.accepted.get(&key).and_then(valid);
            if let Some(answer) = accepted.or_else(|| state.refused.get(&key).and_then(valid)) {
                return Ok(answer);
            }
            match state.pending.get(&key).cloned() {
                Some(outcome) => (outcome, None),
                None if state.pending.len() >= PENDING_MAX => return Err(AuthFailure::Busy),
                None => {
                    let (sender, outcome) = watch::channel(None);
                    state.pending.insert(key, outcome.clone());
                    (outcome, Some(sender))
                }
            }
        };
        if let Some(sender) = sender
            && !spawn(&*self.tasks, Arc::clone(self).run(key, Arc::clone(outbound), call, retention, clock, sender))
        {
            self.state.locked().pending.remove(&key);
        }
        let found = outcome.wait_for(Option::is_some).await.ok().and_then(|outcome| outcome.clone());
        found.unwrap_or_else(|| Err(AuthFailure::Provider("the provider was not asked: the node is stopping".into())))
    }

    async fn run(
        self: Arc<Self>,
        key: CallDigest,
        outbound: Arc<dyn Outbound>,
        call: HttpCall,
        retention: AnswerRetention,
        clock: RequestClock,
        sender: watch::Sender<Option<Outcome>>,
    ) {
        let turn = timeout(call.timeout, self.turns.acquire()).await;
        // One receiver is the one in `pending`.
        let result = match turn.is_ok() && sender.receiver_count() > 1 {
            true => Self::send(&*outbound, call, &retention, clock).await,
            false => Err(AuthFailure::Busy),
        };
        let mut state = self.state.locked();
        state.pending.remove(&key);
        if let Ok(answer) = &result
            && answer.valid_until_s > answer.received_s
        {
            let cached = |body_bytes| CachedAnswer { answer: Arc::clone(answer), body_bytes };
            match &answer.body {
                Ok(body) => state.accepted.put(&key, cached(document_bytes(body))),
                Err(_) => state.refused.put(&key, cached(0)),
            }
        }
        sender.send_replace(Some(result));
    }

    /// Errors contain nothing of the body, which may repeat the request.
    async fn send(
        outbound: &dyn Outbound,
        call: HttpCall,
        retention: &AnswerRetention,
        clock: RequestClock,
    ) -> Outcome {
        let remote = call.remote.to_string();
        let reply = outbound.http(call).await.map_err(|error| match error {
            OutboundError::Busy => AuthFailure::Busy,
            other => AuthFailure::Provider(other.to_string()),
        })?;
        let status = reply.status;
        let received_s = clock.now_s();
        let _memory = reserve_tree(&reply.body)
            .map_err(|shortage| AuthFailure::Provider(format!("cannot parse the response of {remote}: {shortage}")))?;
        let body = match (status.as_u16(), serde_json::from_slice::<Doc>(&reply.body).ok()) {
            (200, Some(doc)) if doc.get("active") == Some(&Value::Bool(false)) => Err("not active".to_owned()),
            (200, Some(doc)) => Ok(Arc::new(doc)),
            (200 | 204, None) if reply.body.trim_ascii().is_empty() => Err("empty response".to_owned()),
            (200, None) => return Err(AuthFailure::Provider(format!("the response of {remote} is no JSON object"))),
            (400 | 401 | 403, doc) => {
                let code = doc.as_ref().and_then(|doc| doc.get("error")?.as_str());
                Err(error_code(code.unwrap_or_default()).to_owned())
            }
            (other, _) => return Err(AuthFailure::Provider(format!("{remote} responded with status {other}"))),
        };
        let valid_until_s = match &body {
            Ok(doc) => (received_s + retention.accepted_s).min((retention.end_of)(doc, received_s).unwrap_or(f64::MAX)),
            Err(_) => received_s + retention.refused_s,
        };
        Ok(Arc::new(ProviderAnswer { status, body, received_s, valid_until_s }))
    }
}

/// Starts a task that ends when the node stops. Returns whether it was started.
pub(crate) fn spawn(tasks: &dyn Tasks, task: impl Future<Output = ()> + Send + 'static) -> bool {
    let started = tasks.spawn(
        "openid-connect",
        Box::new(|stop| {
            Box::pin(async move {
                stop.run_until_cancelled(task).await;
            })
        }),
    );
    started.is_ok()
}

fn call_digest(call: &HttpCall, retention: &AnswerRetention) -> CallDigest {
    let options = format!("{} {} {}", call.remote, retention.accepted_s, retention.refused_s);
    let parts = [options.as_bytes(), retention.salt.as_bytes(), call.target.as_bytes(), &call.body[..]];
    let headers = call.headers.iter().flat_map(|(name, value)| [name.as_str().as_bytes(), value.as_bytes()]);
    digest(parts.into_iter().chain(headers))
}
