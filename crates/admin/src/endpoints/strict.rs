//! The rights of strict limits: the request for the first weights that the embedded store needs, the reclaim, and what
//! the response to a write of a strict limit says while there are no weights, or while the node has lost its rights.

use std::sync::{Arc, Weak};
use std::time::Duration;

use http::StatusCode;
use serde_json::Value;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::unix_s;
use tidegate_base::problem_codes;
use tidegate_cluster::core::view::Cluster;
use tidegate_cluster::core::{first_weights, weights_entity};
use tidegate_entity::Kind;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::declare::EntityLookup;
use tidegate_entity::kinds::automatic_weights::AutomaticWeights;
use tidegate_limits::counter::Window;
use tidegate_limits::escrow::reclaim::ReclaimError;
use tidegate_plugins::bundled::strict_limits;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::STRICT_BEGIN;
use tidegate_store::ledger::{Ledger, WriteError};
use tokio_util::sync::CancellationToken;

use crate::answers::counters::ReclaimReport;
use crate::handles::AdminHandles;

/// Time for which a response waits for the first weights, so that the client's next request is admitted.
const WEIGHTS_WAIT: Duration = Duration::from_secs(3);

/// Passes a request for the first weights to the only node that may write them (`first_weights`).
#[derive(Clone)]
pub(crate) struct FirstWriter {
    ledger: Arc<Ledger>,
    cluster: Arc<dyn Cluster>,
    draining: CancellationToken,
}

/// Why no node will write the first weights.
enum BeginError {
    /// The reason, with the way out.
    Refused(String),
    Write(WriteError),
}

impl FirstWriter {
    pub(crate) fn new(handles: &AdminHandles) -> Self {
        Self { ledger: handles.ledger.clone(), cluster: handles.cluster.clone(), draining: handles.draining.clone() }
    }

    /// Answers the call `STRICT_BEGIN`.
    pub(crate) async fn answer(self, (): ()) -> Result<Option<String>, CallError> {
        match self.ask(unix_s()).await {
            Ok(()) => Ok(None),
            Err(BeginError::Refused(reason)) => Ok(Some(reason)),
            Err(BeginError::Write(_)) => Err(CallError::Lost),
        }
    }

    async fn ask(&self, now_s: i64) -> Result<(), BeginError> {
        if self.ledger.read(has_weights) {
            return Ok(());
        }

        // A database orders the writes of all nodes, so any node may write, whatever its seeds do.
        let is_embedded = self.ledger.store().name() != "postgres";
        let attendance = if is_embedded { self.cluster.attendance() } else { self.cluster.view().into() };
        if let Some(reason) = first_weights::obstacle(&attendance) {
            return Err(BeginError::Refused(reason));
        }
        if !is_embedded {
            return self.write_request(attendance.view.me, now_s).await;
        }

        let me = &attendance.view.me;
        if self.cluster.has_unresolved_seed() {
            let reason =
                format!("the node {me} cannot resolve one of its seeds; start that seed, or correct cluster_seeds");
            return Err(BeginError::Refused(reason));
        }
        // The peer decides again by its own members. Each further call goes to a lower id, so the calls end.
        for peer in first_weights::preceding_writers(&attendance) {
            match self.cluster.call(STRICT_BEGIN, &peer, &()).await {
                Ok(None) => return Ok(()),
                Ok(Some(reason)) => return Err(BeginError::Refused(reason)),
                // Release 0.4.0 lacks the call, so all nodes skip this peer.
                Err(CallError::Unknown) => {}
                // The peer may be writing the weights, so no other node may.
                Err(CallError::Busy | CallError::TooLong | CallError::Lost) => {
                    let reason = format!("the node {peer}, which writes them, has not answered; repeat the request");
                    return Err(BeginError::Refused(reason));
                }
            }
        }
        // A node that stops no longer writes weights.
        if self.draining.is_cancelled() {
            let reason = format!("the node {me}, which writes them, is stopping; repeat the request when it has left");
            return Err(BeginError::Refused(reason));
        }
        self.write_request(attendance.view.me, now_s).await
    }

    /// Stores weights with the number 0, which their only node replaces with the first weights.
    async fn write_request(&self, me: String, now_s: i64) -> Result<(), BeginError> {
        let request = AutomaticWeights { nodes: [(me, 0)].into(), ..AutomaticWeights::default() };
        let written = self.ledger.write_from_anywhere(now_s, |draft| match has_weights_in(draft) {
            true => Ok(()),
            false => weights_entity::write(draft, &request, now_s),
        });
        written.await.map(drop).map_err(BeginError::Write)
    }
}

/// `POST /cluster/strict`: lets one node write the first automatic weights. Further requests change nothing.
pub(crate) async fn begin(handles: &AdminHandles, now_s: i64) -> Reply {
    if handles.ledger.read(has_weights) {
        return reply::message(StatusCode::OK, "strict limits have weights: nothing was changed");
    }
    if !handles.ledger.store().writable() {
        return reply::bad_request(
            "cannot create automatic weights without a database: add strict_weights to the declarative configuration",
        );
    }
    match FirstWriter::new(handles).ask(now_s).await {
        Err(BeginError::Refused(reason)) => {
            reply::message(StatusCode::CONFLICT, &format!("cannot create automatic weights: {reason}"))
        }
        Err(BeginError::Write(error)) => reply::write_failed(error),
        Ok(()) if wait_for_weights(handles).await => {
            reply::message(StatusCode::CREATED, "the nodes share strict limits equally, and keep the weights current")
        }
        Ok(()) => reply::message(
            StatusCode::ACCEPTED,
            "the weights are written when all nodes that share the limits run, with this version",
        ),
    }
}

/// `POST /cluster/strict/reclaim`: issues the rights again that no running node has.
pub(crate) async fn reclaim(handles: &AdminHandles) -> Reply {
    let reclaimed = match handles.live.reclaimer.get().and_then(Weak::upgrade) {
        Some(reclaimer) => reclaimer.reclaim().await,
        None => Err(ReclaimError::Changing),
    };
    match reclaimed {
        Ok(reclaimed) => reply::ok(&ReclaimReport {
            shares: reclaimed.shares.into_iter().map(|(period, part)| (period.to_string(), part)).collect(),
            unknown_since: reclaimed.unknown_since_s,
        }),
        Err(error @ ReclaimError::Store(_)) => reply::message(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        Err(error) => reply::message(StatusCode::CONFLICT, &error.to_string()),
    }
}

/// Whether the body of a write may make a limit strict.
pub(crate) fn is_mentioned(body: &[u8]) -> bool {
    body.windows(6).any(|part| part == b"strict")
}

/// Returns the response to a write once strict limits have weights, or with a warning if they do not get any or have
/// lost rights. `began_s` is the Unix time at which the write began.
pub(crate) async fn after_write(handles: &AdminHandles, reply: Reply, began_s: i64) -> Reply {
    let ledger = &handles.ledger;
    let view = handles.cluster.view();
    let mut plugins: Vec<_> = ledger.read(|catalog| catalog.all(Kind::PLUGINS).cloned().collect());
    plugins.retain(|plugin| !strict_limits(plugin).is_empty());
    if !reply.status().is_success() || plugins.is_empty() {
        return reply;
    }
    let written =
        plugins.iter().filter(|plugin| plugin.doc().get("updated_at").and_then(Value::as_i64) >= Some(began_s));
    let is_lost = |family, window| handles.cluster.counters().is_some_and(|it| it.strict().is_lost(family, window));
    let windows = written
        .flat_map(|plugin| strict_limits(plugin))
        .map(|it| (it.family, Window::at(it.period, began_s.unsigned_abs())));
    let lost = windows.filter(|(family, window)| is_lost(*family, *window)).map(|(_, window)| window.period);
    // A node that has stopped regularly has given its rights to a peer.
    let is_missing =
        view.nodes.len() == 1 || ledger.problems().list().iter().any(|it| it.0 == problem_codes::STRICT_RIGHTS_MISSING);
    if let Some(period) = lost.max_by_key(|period| period.length_s()).filter(|_| is_missing) {
        let text = format!(
            "this node has no permits of the strict limit per {period} until the window ends, because an earlier process \
             may have spent them: see 'tidegate cluster status'"
        );
        return reply::with_notices(reply, &[text]);
    }
    if ledger.read(has_weights) {
        return reply;
    }
    let warning = match ledger.store().name() {
        "off" if view.has_mesh() => "the declarative configuration has strict_weights",
        "off" => return reply,
        "postgres" => "the nodes have written their weights: 'tidegate cluster status' says why they have not",
        _ => "you send POST /cluster/strict to one node, once: curl -X POST localhost:8001/cluster/strict",
    };
    let may_come = ledger.store().name() == "postgres" || ledger.store().writable() && view.nodes.len() == 1;
    if may_come && wait_for_weights(handles).await || !view.has_mesh() {
        return reply;
    }
    reply::with_notices(reply, &[format!("strict limits refuse all requests until {warning}")])
}

/// Returns whether there are weights within `WEIGHTS_WAIT`.
async fn wait_for_weights(handles: &AdminHandles) -> bool {
    let mut revisions = handles.ledger.revisions();
    let written = async { while !handles.ledger.read(has_weights) && revisions.changed().await.is_ok() {} };
    tokio::time::timeout(WEIGHTS_WAIT, written).await.is_ok()
}

fn has_weights(catalog: &Catalog) -> bool {
    has_weights_in(&Draft::new(catalog, 0))
}

fn has_weights_in(draft: &Draft<'_>) -> bool {
    weights_entity::read(draft).is_some_and(|weights| weights.number > 0)
        || !draft.entities(Kind::STRICT_WEIGHTS.name).is_empty()
}
