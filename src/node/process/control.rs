//! The socket over which a command instructs the node in its prefix, and gets the result. It needs neither an Admin API
//! nor a token; like a signal, it is open to the node's user and to root.
//!
//! The socket has a random abstract name, which the node records in the prefix. Not a socket file, because its path has at
//! most 107 bytes, some volumes cannot hold one, and it makes copies of the prefix fail. Each side sends one JSON document.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidegate_base::file_writer::FileWriter;
use tidegate_base::write_watch::HANG_TIME;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use uuid::Uuid;

/// Maximum size of a message in bytes; above the kernel's limit on the environment of a command.
const MESSAGE_BYTES_MAX: u64 = 16 << 20;
/// Maximum time for which a node waits for a command to send or to read a message.
const TRANSFER_MAX: Duration = Duration::from_secs(10);
const ROOT: u32 = 0;

/// An instruction to a node. Commands of later releases send it too, so members can only be added.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ControlRequest {
    Reload(ReloadRequest),
    Drain,
}

/// What the command `reload` was started with. The default stands for SIGHUP.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReloadRequest {
    pub working_directory: PathBuf,
    /// The value of `--conf`.
    pub file: Option<PathBuf>,
    pub environment: BTreeMap<String, String>,
    /// Whether the command's own settings name a declarative configuration.
    pub names_configuration: bool,
}

/// The result of an instruction, in sentences for the user.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ControlReport {
    pub done: Vec<String>,
    pub failures: Vec<String>,
}

/// The node's end of the socket.
pub(crate) struct ControlListener(UnixListener);

/// A connection between a command and a node.
pub(crate) struct ControlConnection(UnixStream);

#[derive(Serialize, Deserialize)]
struct SocketRecord {
    name: Uuid,
    user: u32,
}

impl ControlListener {
    /// Opens the socket of this process, which holds the lock of `prefix`.
    pub(crate) fn bind(prefix: &Path) -> io::Result<Self> {
        let record = SocketRecord { name: Uuid::new_v4(), user: geteuid().as_raw() };
        let listener = UnixListener::bind(record.address())?;

        let path = record_path(prefix);
        let content = serde_json::to_vec(&record)?;
        // The record ends with this process, so it need not be durable.
        let write = move || path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, &content));
        let _ = FileWriter::default().submit(record_path(prefix), write).wait_blocking(HANG_TIME);
        Ok(Self(listener))
    }

    /// Waits for a connection of this user or of root, and closes those of others.
    pub(crate) async fn accept(&self) -> io::Result<ControlConnection> {
        loop {
            let (stream, _) = self.0.accept().await?;
            if [ROOT, geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
                return Ok(ControlConnection(stream));
            }
        }
    }
}

impl ControlConnection {
    /// Connects to the node in `prefix`.
    pub(crate) async fn open(prefix: &Path) -> io::Result<Self> {
        let record: SocketRecord = serde_json::from_slice(&fs::read(record_path(prefix))?)?;
        let stream = UnixStream::connect(record.address()).await?;
        // Anybody can take the name of an ended process, and a request contains secrets.
        if stream.peer_cred()?.uid() != record.user {
            return Err(io::Error::other("the socket belongs to another user"));
        }
        Ok(Self(stream))
    }

    /// Sends an instruction, and waits for its result.
    pub(crate) async fn ask(mut self, request: &ControlRequest) -> io::Result<ControlReport> {
        self.send(request).await?;
        self.receive().await
    }

    pub(crate) async fn request(&mut self) -> io::Result<ControlRequest> {
        timeout(TRANSFER_MAX, self.receive()).await?
    }

    pub(crate) async fn answer(mut self, report: &ControlReport) -> io::Result<()> {
        timeout(TRANSFER_MAX, self.send(report)).await?
    }

    async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.0.write_all(&serde_json::to_vec(message)?).await?;
        self.0.shutdown().await
    }

    async fn receive<Message: DeserializeOwned>(&mut self) -> io::Result<Message> {
        let mut bytes = Vec::new();
        (&mut self.0).take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
        // The parser's error can quote a secret.
        serde_json::from_slice(&bytes).map_err(|_| io::Error::other("the connection ended without a valid message"))
    }
}

impl SocketRecord {
    fn address(&self) -> String {
        format!("\0tidegate-{}", self.name)
    }
}

fn record_path(prefix: &Path) -> PathBuf {
    prefix.join("pids").join("tidegate.control")
}
