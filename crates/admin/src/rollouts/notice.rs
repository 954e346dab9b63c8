//! Names the running rollout wherever someone looks for the cause of failures.

use tidegate_admin_http::reply::{self, Reply};
use tidegate_base::clock::unix_s;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::StoredRollout;
use tidegate_proto::rollout::RolloutState;

use crate::access::identity::Identity;
use crate::access::team::RolloutOwner;
use crate::answers::rollout_notice::RolloutNotice;
use crate::handles::AdminHandles;
use crate::rollouts::show;

/// The beginnings of the paths whose responses have the notice in the header `Warning`.
const WARNED_PATHS: [&str; 3] = ["/history", "/cluster/tail", "/cluster/failures"];

/// Returns the notice about the running rollout, without asking a peer. A token that does not see the rollout gets only
/// the fact that one runs, as it does when it starts its own.
pub(crate) fn running(handles: &AdminHandles, identity: &Identity) -> Option<RolloutNotice> {
    let running = show::all(handles).into_iter().filter(|rollout| rollout.course.state() == RolloutState::Running);
    let rollout = running.min_by_key(|rollout| rollout.course.start.as_ref().map(|start| start.at_ms))?;
    let owner = handles.ledger.read(|catalog| RolloutOwner::of(&rollout, &Draft::new(catalog, unix_s())));
    if !owner.admits(identity) {
        let message =
            "the rollout of another token is running, and some clients get its changes: an operator can abort it";
        return Some(RolloutNotice { name: None, message: message.to_owned() });
    }

    let name = &rollout.name;
    let (.., stage) = rollout.course.stage()?;
    let regions = if stage.regions.is_empty() { "all regions".to_owned() } else { stage.regions.join(", ") };
    let message = format!(
        "the rollout '{name}' is running, and {}% of the clients in {regions} get its changes: take them back with \
         'tidegate rollout abort {name}'",
        stage.percent
    );
    Some(RolloutNotice { name: Some(name.clone()), message })
}

/// Adds the notice to the response for a path that shows requests or the history, or goes back in it.
pub(crate) fn add_warning(reply: Reply, handles: &AdminHandles, identity: &Identity, path: &str) -> Reply {
    if !WARNED_PATHS.iter().any(|warned| path.starts_with(warned)) {
        return reply;
    }
    reply::with_notices(reply, running(handles, identity).map(|notice| notice.message).as_slice())
}

/// Replaces the id of the rollout of a request with its name, if the token sees the rollout.
pub(crate) fn name_rollout(rollout: &mut Option<String>, handles: &AdminHandles, identity: &Identity) {
    let Some(id) = rollout.as_deref().and_then(|id| id.parse().ok()) else { return };
    let seen = handles.ledger.read(|catalog| {
        let draft = Draft::new(catalog, unix_s());
        StoredRollout::by_id(&draft, id).filter(|stored| RolloutOwner::of(stored, &draft).admits(identity))
    });
    if let Some(seen) = seen {
        *rollout = Some(seen.name);
    }
}
