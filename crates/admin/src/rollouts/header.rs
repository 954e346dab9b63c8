//! The header `Tidegate-Rollout`, with which a call reads and writes the configuration as it would be with a rollout.

use std::sync::Arc;

use http::{HeaderMap, HeaderName, StatusCode};
use tidegate_access::right::Right;
use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::unix_s;
use tidegate_base::pace;
use tidegate_cluster::core::view::Member;
use tidegate_core::plugin::values::utf8_value::utf8_value;
use tidegate_entity::Kind;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::changes;
use tidegate_entity::syntax::misspelling;
use tidegate_proto::call::CallError;
use tidegate_snapshot::compiled::Snapshot;
use tidegate_store::StoreContents;
use tidegate_store::ledger::Ledger;
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::caller::{Caller, OpenRollout};
use crate::handles::AdminHandles;
use crate::rollouts::ending::RolloutFailure;
use crate::rollouts::show;
use crate::rollouts::survey::{about, survey};

/// A response has it too, so that a client can tell that the node has honoured it.
const ROLLOUT: HeaderName = HeaderName::from_static("tidegate-rollout");

/// What the header means for an endpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RolloutUse {
    /// The endpoint would act on the live configuration, or show it.
    Refused,
    /// It uses `Caller::rollout`, or depends on no entity.
    Honoured,
    /// It is about rollouts themselves. Clients send the header with all their requests.
    Ignored,
}

/// Returns the rollout that a request names.
pub(crate) fn open(
    handles: &AdminHandles,
    caller: &Caller,
    headers: &HeaderMap,
    rollout_use: RolloutUse,
    is_read: bool,
) -> Result<Option<Arc<OpenRollout>>, Reply> {
    if let Some(name) = headers.keys().find(|name| !is_read && is_misspelt(name)) {
        return Err(reply::bad_request(&format!("nothing was done: the header {name} is called Tidegate-Rollout")));
    }
    let mut values = headers.get_all(ROLLOUT).iter();
    let Some(value) = values.next().filter(|_| rollout_use != RolloutUse::Ignored) else { return Ok(None) };
    if rollout_use == RolloutUse::Refused {
        let text =
            "this call cannot be part of a rollout, and nothing was done: send it without the header Tidegate-Rollout";
        return Err(reply::bad_request(text));
    }
    if values.any(|other| other != value) {
        return Err(reply::bad_request("the header Tidegate-Rollout names several rollouts: send it once"));
    }
    open_named(handles, caller, &String::from_utf8_lossy(value.as_bytes()), is_read).map(Some)
}

/// Returns the caller as it would be with the header for this rollout, in a request that only reads.
pub(crate) fn reading(handles: &AdminHandles, caller: &Caller, name: &str) -> Result<Caller, Reply> {
    Ok(Caller { rollout: Some(open_named(handles, caller, name, true)?), ..caller.clone() })
}

/// Returns a warning about each member that ignores the header. Its version may have the same number as this one.
pub(super) async fn warnings_about_old_nodes(handles: &AdminHandles, caller: &Caller) -> Vec<String> {
    let survey = survey(handles, about(Uuid::nil())).await;
    let old =
        survey.members().filter(|member| matches!(survey.answers.get(&member.node_id), Some(Err(CallError::Unknown))));
    let sees_nodes = caller.identity.has(Right::CLUSTER, false);
    let warning = |member: &Member| {
        let node = if sees_nodes { format!("the node {}", member.node_id) } else { "a node".to_owned() };
        format!(
            "{node} in {} is too old for the header Tidegate-Rollout, so a write through it reaches all clients at once: \
             upgrade it, or write only to other nodes",
            member.region
        )
    };
    old.map(warning).collect()
}

fn open_named(handles: &AdminHandles, caller: &Caller, name: &str, is_read: bool) -> Result<Arc<OpenRollout>, Reply> {
    let rollout = show::find(handles, caller, name)?;
    if rollout.course.state().has_ended() {
        return Err(RolloutFailure::of_state(&rollout).reply());
    }
    let read = || handles.ledger.read(|catalog| changes::edits(&Draft::new(catalog, unix_s()), rollout.id));
    let edits = if is_read { read().map_err(|text| reply::message(StatusCode::CONFLICT, &text))? } else { Vec::new() };
    Ok(Arc::new(OpenRollout { id: rollout.id, name: rollout.name, states: changes::states(edits) }))
}

/// Whether a header is almost that of rollouts. Its write would reach all regions at once.
fn is_misspelt(name: &HeaderName) -> bool {
    *name != ROLLOUT && misspelling::distance(name.as_str(), ROLLOUT.as_str()) <= 2
}

/// Adds the header to the response of a request that has it.
pub(crate) fn confirm(mut reply: Reply, rollout: Option<&OpenRollout>) -> Reply {
    if let Some(name) = rollout.and_then(|rollout| utf8_value(&rollout.name).ok()) {
        reply.headers_mut().insert(ROLLOUT, name);
    }
    reply
}

/// Returns what `explain` needs to answer as if the rollout were committed: a snapshot, and a temporary ledger with its
/// services and routes, and with the plugins that can apply to the route that `route_in` returns. Do not write to that
/// ledger, because it shares the real store.
pub(crate) async fn preview(
    handles: &AdminHandles,
    rollout: Arc<OpenRollout>,
    route_in: impl FnOnce(&Snapshot) -> Option<Uuid>,
) -> Option<(Arc<Snapshot>, Arc<Ledger>)> {
    let (sender, snapshot) = oneshot::channel();
    // Nothing answers before the first snapshot.
    handles.live.load()?;
    handles.live.previews.get()?.send((rollout.states.clone(), sender)).await.ok()?;
    let snapshot = snapshot.await.ok()?;
    let route = route_in(&snapshot);

    let ledger = Arc::clone(&handles.ledger);
    let copy = pace::run_in_background(move || {
        let mut entities: Vec<_> = ledger.read(|catalog| {
            let draft = Draft::following(catalog, &rollout.states, unix_s());
            [Kind::SERVICES, Kind::ROUTES, Kind::PLUGINS]
                .into_iter()
                .flat_map(|it| draft.visible(it))
                .cloned()
                .collect()
        });
        entities.retain(|entity| entity.reference("route").is_none_or(|id| Some(id) == route));
        Ledger::new(Arc::clone(ledger.store()), StoreContents { entities, ..StoreContents::default() })
    });
    Some((Arc::new(snapshot), Arc::new(copy.await.ok()?)))
}
