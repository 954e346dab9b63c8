//! Passes the strict limits and the weights of the configuration to `Escrow`.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_cluster::driver::strict::StrictConfig;
use tidegate_entity::Kind;
use tidegate_limits::counter::strict::ConfiguredLimit;
use tidegate_plugins::bundled::strict_limits;
use tidegate_proto::Revision;
use tidegate_snapshot::compile_cache::CompileCache;
use tidegate_snapshot::live::LiveSnapshot;
use tokio::sync::watch;

use crate::node::strict::context::StrictContext;

/// Pause after a failed attempt to read the weights from the database.
const CONFIRM_RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time after which a node asks for a share although it could not read the weights.
const JOIN_WAIT: Duration = Duration::from_secs(5);

/// Applies the configuration whenever plugins or weights change, and sends it to `sender`.
pub(super) async fn follow(context: &StrictContext, sender: &watch::Sender<StrictConfig>, live: &LiveSnapshot) {
    if context.has_database() {
        tokio::join!(follow_changes(context, sender), confirm(context));
    } else {
        tokio::join!(follow_changes(context, sender), join_when_current(context, live));
    }
}

async fn follow_changes(context: &StrictContext, sender: &watch::Sender<StrictConfig>) {
    let mut revisions = context.ledger.revisions();
    // For each plugin entity, its strict limits. Only changed entities are evaluated again, without holding the lock.
    let mut plugins = CompileCache::<Vec<ConfiguredLimit>>::default();
    let mut applied_digests = None;
    loop {
        let changed = context.ledger.read(|catalog| {
            let digests =
                [Kind::PLUGINS, Kind::STRICT_WEIGHTS, Kind::AUTOMATIC_WEIGHTS].map(|kind| catalog.digest(kind));
            (applied_digests.replace(digests) != Some(digests)).then(|| catalog.all(Kind::PLUGINS).cloned().collect())
        });
        if let Some(entities) = changed {
            plugins.refresh_all(entities, |plugin, _| (Some(strict_limits(plugin)), None));
            let limits: BTreeSet<ConfiguredLimit> = plugins.compiled().flatten().copied().collect();
            let in_use = !limits.is_empty();
            let weights = context.stored_weights();
            // Before `sender`, because unknown strict limits may have any family and period.
            context.escrow.change(|escrow, now| escrow.set_limits(limits, now));
            sender.send_replace(Some((weights.in_force, in_use)));
            context.is_needed.send_replace(in_use || weights.automatic.is_some());
        }
        if revisions.changed().await.is_err() {
            return;
        }
    }
}

/// Reads the weights from the database before they may list this node. They show whether it was removed, and whether
/// an earlier disk of it may have had a share.
async fn confirm(context: &StrictContext) {
    let _ = context.ledger.revisions().wait_for(|revision| *revision != Revision::default()).await;
    if context.stored_weights().automatic.is_some() {
        let _ = tokio::time::timeout(JOIN_WAIT, read_weights(context)).await;
    }
    allow_joining(context);

    let is_unconfirmed = || context.escrow.read(|escrow, _| escrow.needs_confirmation() || escrow.needs_verification());
    while is_unconfirmed() && !read_weights(context).await {
        tokio::time::sleep(CONFIRM_RETRY_PAUSE).await;
    }
}

/// Keeps a node from deriving weights from its embedded store while peers may have later ones, which may show that it
/// was removed. The first snapshot is published when the node has caught up with them.
async fn join_when_current(context: &StrictContext, live: &LiveSnapshot) {
    let mut publications = live.publications();
    let is_alone = async {
        tokio::time::sleep(context.remaining_discovery().unwrap_or_default()).await;
        // A node that has found no peer stops waiting now, so that it has its share by the time its proxy opens.
        if !context.peers().is_empty() {
            pending::<()>().await;
        }
    };
    tokio::select! {
        _ = publications.wait_for(|_| live.load().is_some()) => {}
        () = is_alone => {}
    }
    allow_joining(context);
}

fn allow_joining(context: &StrictContext) {
    context.may_join.store(true, Ordering::Relaxed);
    context.is_needed.send_modify(|_| {});
}

/// Returns whether the database has answered.
pub(super) async fn read_weights(context: &StrictContext) -> bool {
    let has_answered = context.ledger.catch_up().await.is_ok();
    if has_answered {
        context.apply_weights();
        context.escrow.change(|escrow, _| escrow.confirm_assignment());
    }
    has_answered
}
