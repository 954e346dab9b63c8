//! Obeys the commands `reload` and `drain`, and the signals that do not stop a node, until the end of its drain.
//!
//! A reload applies what it can, and fails with all that it cannot apply. So a setting that waits for a restart delays
//! neither the revocation of a key nor the rotation of a log.

mod declarative;
mod sources;

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidegate_admin::config_file::ConfigFileLoader;
use tidegate_admin::readiness::Readiness;
use tidegate_base::pace;
use tidegate_base::problem_codes;
use tidegate_base::problems::ProblemBoard;
use tidegate_base::supervisor::Supervisor;
use tidegate_cluster::core::view::Cluster;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::node::listener_resources::ListenerResources;
use crate::node::process::control::{ControlConnection, ControlListener, ControlReport, ControlRequest, ReloadRequest};
use crate::node::reload::declarative::LoadedFile;
use crate::node::reload::sources::ReloadSources;
use crate::node::telemetry::Telemetry;
use crate::settings::Settings;

/// Pause after a failure of the socket, such as a lack of file descriptors.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The handlers of a node that is starting. Signals and commands wait until `start`.
pub(super) struct ReloadTasks {
    reloader: Reloader,
    rotation: Signal,
    upgrade: Signal,
}

/// The parts of a node on which signals and commands act.
#[derive(Clone)]
pub(super) struct ReloadTargets {
    pub telemetry: Telemetry,
    pub listeners: ListenerResources,
    pub loader: ConfigFileLoader,
    pub readiness: Arc<Readiness>,
    pub cluster: Arc<dyn Cluster>,
    pub problems: Arc<ProblemBoard>,
}

/// Performs one reload at a time.
struct Reloader {
    hangup: Signal,
    /// `None` if the prefix cannot be written.
    commands: Option<ControlListener>,
    sources: ReloadSources,
    loaded: LoadedFile,
}

impl ReloadTasks {
    /// Call this before the node reads the files that its settings name, so that each later change counts as one.
    pub(super) fn prepare(settings: &Settings) -> Result<Self, String> {
        let listen = |kind| signal(kind).map_err(|error| format!("cannot install signal handlers: {error}"));
        let commands = ControlListener::bind(&settings.node.prefix)
            .inspect_err(|error| tracing::warn!(%error, "the commands reload and drain cannot reach this node"));

        Ok(Self {
            rotation: listen(SignalKind::user_defined1())?,
            upgrade: listen(SignalKind::user_defined2())?,
            reloader: Reloader {
                hangup: listen(SignalKind::hangup())?,
                commands: commands.ok(),
                sources: ReloadSources::of_process(settings),
                loaded: LoadedFile::at_start(&settings.database),
            },
        })
    }

    pub(super) fn start(self, targets: ReloadTargets, supervisor: &Supervisor) {
        let state = (self.rotation, targets.clone());
        supervisor.spawn("log rotation", state, |(signal, targets)| Box::pin(rotate_logs(signal, targets)));
        supervisor.spawn("upgrade signal", self.upgrade, |signal| Box::pin(decline_upgrades(signal)));
        supervisor.spawn("reload", (self.reloader, targets), |(reloader, targets)| Box::pin(reloader.run(targets)));
    }
}

impl Reloader {
    async fn run(&mut self, targets: &ReloadTargets) {
        loop {
            tokio::select! {
                Some(()) = self.hangup.recv() => self.obey_signal(targets).await,
                accepted = next_command(self.commands.as_ref()) => {
                    if let Err(error) = self.obey_command(accepted, targets).await {
                        tracing::warn!(%error, "cannot answer a command");
                        tokio::time::sleep(FAILURE_PAUSE).await;
                    }
                }
            }
        }
    }

    /// The sender of a signal gets no result, so a failure is a problem of the node.
    async fn obey_signal(&mut self, targets: &ReloadTargets) {
        let report = self.reload(ReloadRequest::default(), targets).await;
        if !report.failures.is_empty() {
            targets.problems.set(
                problem_codes::RELOAD_FAILED,
                "SIGHUP has not applied all changes: run `tidegate reload` to see why",
            );
        }
    }

    async fn obey_command(
        &mut self,
        accepted: io::Result<ControlConnection>,
        targets: &ReloadTargets,
    ) -> io::Result<()> {
        let mut connection = accepted?;
        let report = match connection.request().await? {
            ControlRequest::Reload(request) => self.reload(request, targets).await,
            ControlRequest::Drain => targets.drain(),
        };
        connection.answer(&report).await
    }

    async fn reload(&mut self, request: ReloadRequest, targets: &ReloadTargets) -> ControlReport {
        targets.reopen_logs();
        let mut report = ControlReport { done: Vec::new(), failures: targets.listeners.reload_certificates() };
        if report.failures.is_empty() {
            report.done.push("Tidegate reloaded its certificates and log files".to_owned());
        }

        if let Err(error) = self.load_files(request, &targets.loader, &mut report).await {
            report.failures.push(error);
        }

        for sentence in &report.done {
            tracing::info!("{sentence}");
        }
        for sentence in &report.failures {
            tracing::error!("{sentence}");
        }
        if report.failures.is_empty() {
            targets.problems.clear(problem_codes::RELOAD_FAILED);
        }
        report
    }

    /// Compares the settings, and loads the declarative configuration that they name.
    async fn load_files(
        &mut self,
        request: ReloadRequest,
        loader: &ConfigFileLoader,
        report: &mut ControlReport,
    ) -> Result<(), String> {
        let is_named = request.names_configuration;
        let sources = self.sources.clone();
        let read = pace::run_in_background(move || sources.read(request)).await;
        let read = read.map_err(|error| format!("cannot read the settings: {error}"))??;
        report.failures.extend(read.unapplied);

        if let Some(declarative) = read.declarative {
            report.done.push(self.loaded.reload(declarative, is_named, loader).await?);
        }
        self.sources = read.next;
        Ok(())
    }
}

impl ReloadTargets {
    fn reopen_logs(&self) {
        self.telemetry.reopen();
        self.listeners.reopen_logs();
        tracing::info!("the log files were opened again");
    }

    fn drain(&self) -> ControlReport {
        tracing::info!("draining: requested by the command drain");
        self.readiness.is_drain_requested.store(true, Ordering::Relaxed);
        self.cluster.set_drain_requested(true);

        let done = vec!["Tidegate's status successfully changed to 'draining'".to_owned()];
        ControlReport { done, failures: Vec::new() }
    }
}

async fn next_command(listener: Option<&ControlListener>) -> io::Result<ControlConnection> {
    match listener {
        Some(listener) => listener.accept().await,
        None => std::future::pending().await,
    }
}

async fn rotate_logs(signal: &mut Signal, targets: &ReloadTargets) {
    while signal.recv().await.is_some() {
        targets.reopen_logs();
    }
}

async fn decline_upgrades(signal: &mut Signal) {
    while signal.recv().await.is_some() {
        tracing::warn!("SIGUSR2 is ignored: restart the node to run a new program");
    }
}
