//! The task that starts the jobs which the scheduler plans. Without the plugin it wakes only for new snapshots.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tidegate_base::clock::unix_s;
use tidegate_cluster::core::view::{ClusterView, MemberState};
use tidegate_core::plugin::tools::outbound::Outbound;
use tidegate_plugins::security::issuance::schedule::{AcmeJob, AcmeScheduler, IssuerPeers, WantedName};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::node::acme::authority::AuthorityClient;
use crate::node::acme::job::NameJob;
use crate::node::acme::store::{AcmeStore, NotStored};
use crate::node::acme::survey::{Survey, SurveyInput};

/// The longest sleep while a job is planned, because the wall clock can jump.
const SLEEP_MAX_S: i64 = 600;

pub(in crate::node) struct AcmeTask {
    pub(super) store: Arc<AcmeStore>,
    pub(super) outbound: Arc<dyn Outbound>,
    /// The latest survey.
    pub(super) surveys: watch::Sender<Arc<Survey>>,
}

impl AcmeTask {
    pub(in crate::node) fn new(store: AcmeStore, outbound: Arc<dyn Outbound>) -> Arc<Self> {
        Arc::new(Self { store: Arc::new(store), outbound, surveys: watch::Sender::default() })
    }

    /// Gives the proxy the certificates in the map. Call it before the proxy opens, and `run` after that.
    pub(in crate::node) fn prepare(&self) {
        if self.store.map.is_some() {
            refresh(&self.store, &self.surveys);
        }
    }

    /// Returns the survey of the current configuration and records.
    pub(super) async fn survey(&self) -> Arc<Survey> {
        if SurveyInput::current(&self.store) != self.surveys.borrow().input {
            let store = Arc::clone(&self.store);
            let surveys = self.surveys.clone();
            let _ = tokio::task::spawn_blocking(move || refresh(&store, &surveys)).await;
        }
        Arc::clone(&self.surveys.borrow())
    }

    pub(in crate::node) async fn run(&self) {
        let mut scheduler = AcmeScheduler::new(unix_s());
        let mut publications = self.store.live.publications();
        let mut map_changes = self.store.map.as_ref().map(|map| map.version.subscribe());
        let mut jobs = FuturesUnordered::new();
        loop {
            let survey = self.survey().await;
            let mut wake_at_s = None;
            if survey.paused_until_s > unix_s() {
                wake_at_s = Some(survey.paused_until_s);
            } else if let Some(instance) = &survey.input.instance {
                let peers = peers(self.store.cluster.view());
                let plan = scheduler.plan(&instance.config, &survey.wanted, survey.has_account, &peers, unix_s());
                for (position, kind) in plan.jobs {
                    let WantedName { name, record, .. } = &survey.wanted[position];
                    let job = NameJob {
                        store: Arc::clone(&self.store),
                        instance: Arc::clone(instance),
                        client: AuthorityClient::new(Arc::clone(&self.outbound)),
                        node: peers.me.clone(),
                        name: name.clone(),
                        record: record.clone(),
                        certificate: survey.certificates.get(name).cloned(),
                    };
                    jobs.push(run_job(job, kind));
                }
                wake_at_s = plan.wake_at_s;
            }
            let pause =
                wake_at_s.map(|at_s| Duration::from_secs((at_s - unix_s()).clamp(0, SLEEP_MAX_S).unsigned_abs()));
            tokio::select! {
                Some((name, is_stored)) = jobs.next() => scheduler.ended(&name, is_stored, unix_s()),
                _ = publications.changed() => {}
                () = or_never(map_changes.as_mut().map(watch::Receiver::changed)) => {}
                () = or_never(pause.map(sleep)) => {}
            }
        }
    }
}

/// Replaces the survey. Blocking.
fn refresh(store: &AcmeStore, surveys: &watch::Sender<Arc<Survey>>) {
    let previous = Arc::clone(&surveys.borrow());
    let survey = Survey::new(store, SurveyInput::current(store), &previous, unix_s());
    if let Some(map) = &store.map {
        map.offer_challenges();
    }
    // Of two concurrent surveys the older may end last. It is then dropped, or replaced because its input is outdated.
    surveys.send_if_modified(|latest| {
        let is_newer = Arc::ptr_eq(latest, &previous) || latest.input != SurveyInput::current(store);
        if is_newer {
            store.live.acme.certificates.store(Arc::new(survey.served()));
            *latest = Arc::new(survey);
        }
        is_newer
    });
}

/// Runs a job as a task of its own. Returns its name, and whether its writes were stored.
async fn run_job(job: NameJob, kind: AcmeJob) -> (String, bool) {
    let name = job.name.clone();
    let task = tokio::spawn(async move {
        match kind {
            AcmeJob::Order => job.order().await,
            AcmeJob::AskForAdvice => job.ask_for_advice().await,
        }
    });
    let result = AbortOnDropHandle::new(task).await.unwrap_or_else(|panic| Err(NotStored(panic.to_string())));
    if let Err(NotStored(reason)) = &result {
        tracing::warn!(name, reason, "acme: cannot write to the store: nothing is ordered until that succeeds");
    }
    (name, result.is_ok())
}

async fn or_never(future: Option<impl Future>) {
    match future {
        Some(future) => drop(future.await),
        None => pending().await,
    }
}

fn peers(view: ClusterView) -> IssuerPeers {
    let mut peers =
        IssuerPeers { has_mesh: view.has_mesh(), is_converged: view.converged, me: view.me, ..IssuerPeers::default() };
    for peer in view.nodes.into_iter().skip(1) {
        if peer.state == MemberState::Alive { &mut peers.alive } else { &mut peers.lost }.push(peer.node_id);
    }
    peers
}
