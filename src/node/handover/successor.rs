//! A successor, as the process that has the node sees it.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::process::Signal;
use tidegate_base::memory::processes;
use tidegate_core::listen::held_sockets::NodeSocket;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::node::handover::lender::Lender;
use crate::node::handover::protocol::{InheritedState, SUCCESSOR_ARGUMENTS, SuccessorNews};
use crate::node::process::control::ControlConnection;
use crate::node::process::other_process::OtherProcess;

/// Time limit for each step of a successor while the node serves: enough for a large configuration on a small machine.
const PREPARATION_MAX: Duration = Duration::from_secs(600);
/// The same limit after the release, while clients wait.
const START_MAX: Duration = Duration::from_secs(60);
/// Time for a failed successor to end by itself.
const EXIT_MAX: Duration = Duration::from_secs(2);

pub(crate) struct Successor {
    pub process: OtherProcess,
    connection: ControlConnection,
    /// `None` for the process of the command `restart`.
    child: Option<Child>,
    /// Set by `prepared`.
    lender: Option<Lender>,
    /// As in `SuccessorNews::Prepared`.
    pub answers_questions: bool,
}

/// The sources of a successor's settings.
pub(crate) struct SuccessorSources {
    pub prefix: String,
    pub file: Option<PathBuf>,
    pub environment: BTreeMap<String, String>,
}

/// The request to release the node for a prepared successor.
pub(crate) struct Takeover {
    pub successor: Successor,
    pub sockets: Vec<NodeSocket>,
    pub legacy: InheritedState,
    /// A reload keeps a drain and a posted configuration. The command `restart` begins anew, like a start.
    pub is_reload: bool,
    /// Gets the result once either process serves.
    pub result: oneshot::Sender<Result<(), String>>,
}

impl Successor {
    pub(crate) fn connected(connection: ControlConnection, process: OtherProcess) -> Self {
        Self { process, connection, child: None, lender: None, answers_questions: false }
    }

    /// Starts a successor that writes to the same standard output and error.
    pub(crate) fn spawn(program: &Path, sources: SuccessorSources) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        let connection = ControlConnection::from_socket(ours)?;
        let mut command = Command::new(program);
        command.args(SUCCESSOR_ARGUMENTS).arg("--prefix").arg(sources.prefix);
        if let Some(file) = sources.file {
            command.arg("--conf").arg(file);
        }
        let child =
            command.env_clear().envs(sources.environment).stdin(OwnedFd::from(theirs)).process_group(0).spawn()?;
        Ok(Self {
            process: OtherProcess::open(child.id())?,
            connection,
            child: Some(child),
            lender: None,
            answers_questions: false,
        })
    }

    pub(crate) fn is_child(&self) -> bool {
        self.child.is_some()
    }

    /// Waits until the successor has passed its checks and loaded the configuration, and returns its sockets. After an
    /// error, its process has ended.
    pub(crate) async fn prepared(&mut self, lender: Lender) -> Result<Vec<NodeSocket>, String> {
        self.lender = Some(lender);
        processes::add(self.process.id);
        match self.next_news(PREPARATION_MAX).await {
            Ok(SuccessorNews::Prepared { sockets, answers_questions }) => {
                self.answers_questions = answers_questions;
                Ok(sockets)
            }
            other => Err(self.end(other).await),
        }
    }

    /// Sends the lock and the sockets, and waits until the successor serves. After an error, its process has ended.
    pub(crate) async fn take_node(
        &mut self,
        legacy: InheritedState,
        files: io::Result<Vec<OwnedFd>>,
    ) -> Result<(), String> {
        let news = async {
            self.connection.send_with_files(&legacy, &files?).await?;
            self.next_news(START_MAX).await
        };
        match news.await {
            Ok(SuccessorNews::Serving) => Ok(()),
            other => Err(self.end(other).await),
        }
    }

    /// Ends the process, which may have the node's files open.
    pub(crate) async fn kill(&mut self) -> Option<ExitStatus> {
        self.process.signal(Signal::KILL);
        self.process.ended().await;
        processes::remove(self.process.id);
        self.child.as_mut().and_then(|child| child.wait().ok())
    }

    /// Answers the questions of the successor, and returns the first message that is none.
    async fn next_news(&mut self, limit: Duration) -> io::Result<SuccessorNews> {
        let late = |_| io::Error::other(format!("it has not started within {} s", limit.as_secs()));
        loop {
            match (timeout(limit, self.connection.receive()).await.map_err(late)??, &mut self.lender) {
                (SuccessorNews::NoDatabase, Some(lender)) => {
                    self.connection.send(&lender.ledger.catch_up().await.is_ok()).await?;
                }
                (SuccessorNews::CheckingDatabase { store }, Some(lender)) => {
                    self.connection.send(&lender.is_hanging(&store).await).await?;
                }
                (SuccessorNews::Loading { store }, Some(lender)) => {
                    let mut files = Vec::new();
                    let answer = lender.lend(&store).map(|(state, pipe)| {
                        files.extend(pipe);
                        state
                    });
                    self.connection.send_with_files(&answer, &files).await?;
                }
                (news, _) => return Ok(news),
            }
        }
    }

    /// Ends the process, and returns why it has failed.
    async fn end(&mut self, last_news: io::Result<SuccessorNews>) -> String {
        let has_ended = timeout(EXIT_MAX, self.process.ended()).await.is_ok();
        let status = self.kill().await;

        match (last_news, status) {
            (Ok(SuccessorNews::Failed { reason }), _) => reason,
            (Err(error), _) if !has_ended => error.to_string(),
            (_, Some(status)) => format!("it has ended at its start ({status}): see the error log"),
            (_, None) => "it has ended at its start".to_owned(),
        }
    }
}
