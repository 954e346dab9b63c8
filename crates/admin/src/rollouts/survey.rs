//! Asks this node and its peers about a rollout.

use tidegate_cluster::core::rollout::survey::RolloutSurvey;
use tidegate_proto::call::CallError;
use tidegate_proto::call::topics::ROLLOUT;
use tidegate_proto::rollout::{RolloutQuery, RolloutReport};
use uuid::Uuid;

use crate::handles::AdminHandles;

/// Returns a query that changes nothing.
pub(super) fn about(rollout: Uuid) -> RolloutQuery {
    RolloutQuery { rollout, ..RolloutQuery::default() }
}

/// Returns the answer of this node; `None` if the process runs no node.
pub(super) fn own_report(handles: &AdminHandles, query: RolloutQuery) -> Option<RolloutReport> {
    Some(handles.live.rollouts.get()?.upgrade()?.answer(query))
}

/// Asks all nodes. This node adopts an abort that any of them has.
pub(super) async fn survey(handles: &AdminHandles, query: RolloutQuery) -> RolloutSurvey {
    let own = own_report(handles, query.clone()).ok_or(CallError::Lost);
    let peers = handles.cluster.call_all(ROLLOUT, &query).await;
    let view = handles.cluster.view();
    let answers = peers.into_iter().chain([(view.me.clone(), own)]).collect();
    let survey = RolloutSurvey { view, answers, is_store_shared: handles.ledger.store().address().is_some() };
    if let Some(abort) = survey.abort() {
        own_report(handles, RolloutQuery { abort: Some(abort.clone()), ..about(query.rollout) });
    }
    survey
}
