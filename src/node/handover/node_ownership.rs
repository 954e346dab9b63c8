//! What makes this process the node's: the lock of the prefix, the sockets, and the records by which commands find it.

use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::OwnedFd;
use std::pin::pin;

use futures_util::FutureExt;
use futures_util::future::{Either, select};
use rustix::process::{Pid, getpid, getppid};
use tidegate_core::listen::held_sockets::{self, NodeSocket};
use tidegate_store::StoreError;
use tidegate_store::postgres::{self, PostgresStore};
use uuid::Uuid;

use crate::node::handover::protocol::{InheritedState, LentState, StoreIdentity, SuccessorNews};
use crate::node::process::control::{self, ControlConnection, RestartMethod};
use crate::node::process::listeners::LocalListeners;
use crate::node::process::pid_file::PrefixLock;
use crate::node::process::{ports, systemd};
use crate::node::stores;
use crate::settings::Settings;
use crate::settings::database::Database;

/// How a process gets its node.
pub(crate) enum NodeOrigin {
    /// The node is a part of another program, which cannot be replaced.
    Embedded,
    /// No node was running. `sockets` are those from systemd.
    Vacancy { lock: PrefixLock, sockets: Vec<OwnedFd> },
    /// From the process at the other end of this socket.
    Predecessor(OwnedFd),
}

pub(in crate::node) struct NodeOwnership {
    /// Lasts until the process ends or has handed over, because other threads may keep the store's file open until then.
    lock: Option<ManuallyDrop<PrefixLock>>,
    /// Until the proxy opens.
    predecessor: Option<ControlConnection>,
    pub legacy: InheritedState,
    /// The name of the socket for commands.
    control: Option<Uuid>,
    /// Whether the records in the prefix may name another process.
    is_shared: bool,
}

impl NodeOwnership {
    /// `inherit` has to follow.
    pub fn begin(origin: NodeOrigin, settings: &Settings, control: Option<Uuid>) -> io::Result<Self> {
        let is_supervised = getpid().is_init() || getppid().is_some_and(Pid::is_init) || systemd::is_listening();
        let legacy = InheritedState { is_supervised, ..InheritedState::default() };
        let mut ownership = Self { lock: None, predecessor: None, legacy, control, is_shared: false };
        match origin {
            NodeOrigin::Embedded => {}
            NodeOrigin::Vacancy { lock, sockets } => {
                held_sockets::hold(sockets)?;
                ownership.lock = Some(ManuallyDrop::new(lock));
            }
            NodeOrigin::Predecessor(socket) => ownership.predecessor = Some(ControlConnection::from_socket(socket)?),
        }

        if !ownership.is_on_trial() {
            ownership.record_control(settings);
        }
        Ok(ownership)
    }

    /// Fails if only the predecessor reaches the database.
    pub(crate) async fn check_database(&mut self, settings: &Settings) -> io::Result<()> {
        let Some(predecessor) = &mut self.predecessor else { return Ok(()) };
        if let Some(Some(error)) = unless_database_hangs(predecessor, settings, database_error(settings)).await? {
            predecessor.send(&SuccessorNews::NoDatabase).await?;
            if predecessor.receive::<bool>().await? {
                return Err(io::Error::other(format!("only the old settings reach the database: {error}")));
            }
        }
        Ok(())
    }

    /// Asks the predecessor for its configuration, as `SuccessorNews::Loading` describes.
    pub(crate) async fn borrow_configuration(&mut self, store: StoreIdentity) -> io::Result<(LentState, Option<File>)> {
        let predecessor = self.predecessor.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        predecessor.send(&SuccessorNews::Loading { store }).await?;
        let (answer, mut files) = predecessor.receive_with_files::<Result<LentState, String>>().await?;
        Ok((answer.map_err(io::Error::other)?, files.pop().map(File::from)))
    }

    /// Has the predecessor release the node, if there is one.
    pub async fn inherit(&mut self, settings: &Settings) -> io::Result<()> {
        let Some(predecessor) = &mut self.predecessor else { return Ok(()) };
        predecessor
            .send(&SuccessorNews::Prepared { sockets: ports::sockets(settings), answers_questions: true })
            .await?;
        let (legacy, files) = predecessor.receive_with_files::<InheritedState>().await?;
        let mut files = files.into_iter();
        let lock = PrefixLock::from_shared(files.next().ok_or(io::ErrorKind::InvalidData)?);
        held_sockets::hold(files.collect())?;
        // A health check must not find the node unready in between.
        held_sockets::set_paused(true);

        self.lock = Some(ManuallyDrop::new(lock));
        self.legacy = InheritedState { is_supervised: legacy.is_supervised || self.legacy.is_supervised, ..legacy };
        self.is_shared = true;
        Ok(())
    }

    pub fn can_pass_on(&self) -> bool {
        self.lock.is_some()
    }

    /// Whether the predecessor takes the node back if this process ends.
    pub fn is_on_trial(&self) -> bool {
        self.predecessor.is_some()
    }

    /// Reports to commands, systemd and the predecessor that the proxy of this process is open.
    pub async fn confirm(&mut self, settings: &Settings) {
        let Some(lock) = &self.lock else { return };
        held_sockets::close_unused();
        held_sockets::set_paused(false);
        if std::mem::take(&mut self.is_shared) {
            // Errors are ignored here: `FileWriter` retries a failed write, and the status lists it as a problem.
            self.record_control(settings);
            let _ = LocalListeners::record(settings);
            let _ = lock.record(&settings.node.prefix);
        }

        if self.legacy.stand_in.is_none() {
            systemd::report_ready();
        }
        if let Some(mut predecessor) = self.predecessor.take() {
            // Fails only if the predecessor has ended, and then nobody else has the node.
            let _ = predecessor.send(&SuccessorNews::Serving).await;
        }
    }

    /// Returns copies of the lock and of the `wanted` sockets.
    pub fn share(&mut self, wanted: &[NodeSocket]) -> io::Result<Vec<OwnedFd>> {
        self.is_shared = true;
        let mut files = held_sockets::release(wanted)?;
        files.insert(0, self.lock.as_ref().ok_or(io::ErrorKind::Unsupported)?.share()?);
        Ok(files)
    }

    /// Leaves the lock and the sockets to the successor.
    pub fn end(&mut self) {
        held_sockets::close_all();
        drop(self.lock.take().map(ManuallyDrop::into_inner));
    }

    fn record_control(&self, settings: &Settings) {
        let restart = match (self.can_pass_on(), self.legacy.is_supervised) {
            (false, _) => RestartMethod::StopAndStart,
            (true, false) => RestartMethod::TakeOver,
            (true, true) => RestartMethod::ByNode,
        };
        if let Some(name) = self.control {
            control::record(&settings.node.prefix, name, restart);
        }
    }
}

/// Runs a successor's `check` of the database. Returns `None` if the predecessor reports first that this database hangs.
pub(crate) async fn unless_database_hangs<T>(
    predecessor: &mut ControlConnection,
    settings: &Settings,
    check: impl Future<Output = T>,
) -> io::Result<Option<T>> {
    let store = database_identity(settings).filter(|_| control::reports_hanging_database(&settings.node.prefix));
    let Some(store) = store else { return Ok(Some(check.await)) };
    predecessor.send(&SuccessorNews::CheckingDatabase { store }).await?;

    match select(check.boxed_local(), pin!(predecessor.receive::<bool>())).await {
        // The answer has to be read, because the next message would get it otherwise.
        Either::Left((result, answer)) => answer.await.map(|_| Some(result)),
        Either::Right((is_hanging, check)) => Ok(if is_hanging? { None } else { Some(check.await) }),
    }
}

fn database_identity(settings: &Settings) -> Option<StoreIdentity> {
    let Database::Postgres(database) = &settings.database else { return None };
    let store = PostgresStore::new(stores::postgres_access(settings, database).ok()?).ok()?;
    Some(StoreIdentity::of(&store))
}

async fn database_error(settings: &Settings) -> Option<StoreError> {
    let Database::Postgres(database) = &settings.database else { return None };
    postgres::status(stores::postgres_access(settings, database).ok()?).await.err()
}
