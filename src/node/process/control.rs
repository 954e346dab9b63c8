//! The socket over which a command instructs the node in its prefix, and gets the result. It needs neither an Admin API
//! nor a token; like a signal, it is open to the node's user and to root.
//!
//! The socket has a random abstract name, which the node records in the prefix. Not a socket file, because its path has at
//! most 107 bytes, some volumes cannot hold one, and it makes copies of the prefix fail. A message is one line of JSON.

use std::collections::BTreeMap;
use std::io::{IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, ReturnFlags, SendAncillaryBuffer, SendAncillaryMessage,
    SendFlags, recvmsg, sendmsg,
};
use rustix::process::geteuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidegate_base::file_writer::FileWriter;
use tidegate_base::write_watch::HANG_TIME;
use tokio::io::{AsyncWriteExt, Interest};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::timeout;
use uuid::Uuid;

/// Maximum size of a message in bytes; above the kernel's limit on the environment of a command.
const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// Number of file descriptors in one system call. The kernel allows 253.
const FILES_PER_CALL: usize = 64;
/// Maximum time for which a node waits for a command to send or to read a message.
const TRANSFER_MAX: Duration = Duration::from_secs(10);
const ROOT: u32 = 0;

/// An instruction to a node. Commands of later releases send it too, so members can only be added.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ControlRequest {
    Reload(ReloadRequest),
    Drain,
    /// The sender wants to become the node. Unless the report has a failure, `handover::protocol` follows.
    TakeOver,
}

/// What the command `reload` was started with. The default stands for SIGHUP.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReloadRequest {
    pub working_directory: PathBuf,
    /// The value of `--conf`.
    pub file: Option<PathBuf>,
    pub environment: BTreeMap<String, String>,
    /// For `restart`: the program of a successor that the node starts even if nothing has changed.
    pub program: Option<PathBuf>,
}

/// The result of an instruction, in sentences for the user.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ControlReport {
    pub done: Vec<String>,
    pub failures: Vec<String>,
}

/// How `restart` replaces the process of a node.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RestartMethod {
    /// The process of the command becomes the successor.
    TakeOver,
    /// The node starts a successor, which so stays with its user, container or service.
    ByNode,
    #[default]
    #[serde(other)]
    StopAndStart,
}

/// The node's end of the socket.
pub(crate) struct ControlListener {
    socket: UnixListener,
    pub name: Uuid,
}

/// A connection between a command and a node. The sides take turns.
pub(crate) struct ControlConnection(UnixStream);

#[derive(Serialize, Deserialize)]
struct SocketRecord {
    name: Uuid,
    user: u32,
    #[serde(default)]
    restart: RestartMethod,
    #[serde(default)]
    lends_configuration: bool,
    #[serde(default)]
    reports_hanging_database: bool,
}

/// Lets commands find the socket `name` of this process, which holds the lock of `prefix`.
pub(crate) fn record(prefix: &Path, name: Uuid, restart: RestartMethod) {
    let record = SocketRecord {
        name,
        user: geteuid().as_raw(),
        restart,
        lends_configuration: true,
        reports_hanging_database: true,
    };
    let path = record_path(prefix);
    // The record ends with this process, so it need not be durable.
    let write = move || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        fs::write(&path, serde_json::to_vec(&record)?)
    };
    let _ = FileWriter::default().submit(record_path(prefix), write).wait_blocking(HANG_TIME);
}

/// Returns how this process can replace the node in `prefix`.
pub(crate) fn restart_method(prefix: &Path) -> RestartMethod {
    match SocketRecord::read(prefix) {
        Ok(SocketRecord { restart: RestartMethod::TakeOver, user, .. }) if user != geteuid().as_raw() => {
            RestartMethod::ByNode
        }
        Ok(record) => record.restart,
        Err(_) => RestartMethod::StopAndStart,
    }
}

/// Whether the node in `prefix` lets a successor load the configuration before the release. Release 0.3.0 does not.
pub(crate) fn lends_configuration(prefix: &Path) -> bool {
    SocketRecord::read(prefix).is_ok_and(|record| record.lends_configuration)
}

/// Whether the node in `prefix` answers a successor's question whether the database hangs. Release 0.4.0 does not.
pub(crate) fn reports_hanging_database(prefix: &Path) -> bool {
    SocketRecord::read(prefix).is_ok_and(|record| record.reports_hanging_database)
}

impl ControlListener {
    pub(crate) fn bind() -> io::Result<Self> {
        let name = Uuid::new_v4();
        Ok(Self { socket: UnixListener::bind(address(name))?, name })
    }

    /// Waits for a connection of this user or of root, and closes those of others.
    pub(crate) async fn accept(&self) -> io::Result<ControlConnection> {
        loop {
            let (stream, _) = self.socket.accept().await?;
            if [ROOT, geteuid().as_raw()].contains(&stream.peer_cred()?.uid()) {
                return Ok(ControlConnection(stream));
            }
        }
    }
}

impl ControlConnection {
    /// Connects to the node in `prefix`.
    pub(crate) async fn open(prefix: &Path) -> io::Result<Self> {
        let record = SocketRecord::read(prefix)?;
        let stream = UnixStream::connect(address(record.name)).await?;
        // Anybody can take the name of an ended process, and a request contains secrets.
        if stream.peer_cred()?.uid() != record.user {
            return Err(io::Error::other("the socket belongs to another user"));
        }
        Ok(Self(stream))
    }

    /// Continues a connection on the current runtime.
    pub(crate) fn from_socket(socket: impl AsFd) -> io::Result<Self> {
        let stream = std::os::unix::net::UnixStream::from(socket.as_fd().try_clone_to_owned()?);
        stream.set_nonblocking(true)?;
        UnixStream::from_std(stream).map(Self)
    }

    pub(crate) fn into_socket(self) -> io::Result<OwnedFd> {
        self.0.into_std().map(OwnedFd::from)
    }

    /// Returns the id of the process that has connected; 0 if it is in another namespace.
    pub(crate) fn peer(&self) -> io::Result<u32> {
        Ok(self.0.peer_cred()?.pid().map_or(0, i32::unsigned_abs))
    }

    /// Sends an instruction, and waits for its result.
    pub(crate) async fn ask(&mut self, request: &ControlRequest) -> io::Result<ControlReport> {
        self.send(request).await?;
        self.receive().await
    }

    pub(crate) async fn request(&mut self) -> io::Result<ControlRequest> {
        timeout(TRANSFER_MAX, self.receive()).await?
    }

    pub(crate) async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        self.send_with_files(message, &[]).await
    }

    pub(crate) async fn receive<Message: DeserializeOwned>(&mut self) -> io::Result<Message> {
        self.receive_with_files().await.map(|(message, _)| message)
    }

    /// The file descriptors travel with spaces before the message.
    pub(crate) async fn send_with_files(&mut self, message: &impl Serialize, files: &[OwnedFd]) -> io::Result<()> {
        let line = serde_json::to_string(message)? + "\n";
        let sending = async {
            for batch in files.chunks(FILES_PER_CALL) {
                self.0.async_io(Interest::WRITABLE, || send_files(&self.0, batch)).await?;
            }
            self.0.write_all(line.as_bytes()).await
        };
        timeout(TRANSFER_MAX, sending).await?
    }

    pub(crate) async fn receive_with_files<Message: DeserializeOwned>(
        &mut self,
    ) -> io::Result<(Message, Vec<OwnedFd>)> {
        let mut line = Vec::new();
        let mut files = Vec::new();
        while !line.ends_with(b"\n") && line.len() < MESSAGE_BYTES_MAX {
            if self.0.async_io(Interest::READABLE, || receive_some(&self.0, &mut line, &mut files)).await? == 0 {
                break;
            }
        }
        // The parser's error can quote a secret.
        let message = serde_json::from_slice(&line)
            .map_err(|_| io::Error::other("the connection ended without a valid message"))?;
        Ok((message, files))
    }
}

impl SocketRecord {
    fn read(prefix: &Path) -> io::Result<Self> {
        Ok(serde_json::from_slice(&fs::read(record_path(prefix))?)?)
    }
}

fn send_files(socket: &UnixStream, files: &[OwnedFd]) -> io::Result<usize> {
    let files = Vec::from_iter(files.iter().map(OwnedFd::as_fd));
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_PER_CALL))];
    let mut ancillary = SendAncillaryBuffer::new(&mut space);
    ancillary.push(SendAncillaryMessage::ScmRights(&files));
    Ok(sendmsg(socket, &[IoSlice::new(b" ")], &mut ancillary, SendFlags::NOSIGNAL)?)
}

/// Appends what has arrived, and returns the number of its bytes.
fn receive_some(socket: &UnixStream, bytes: &mut Vec<u8>, files: &mut Vec<OwnedFd>) -> io::Result<usize> {
    let mut buffer = [0; 4096];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_PER_CALL))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(socket, &mut [IoSliceMut::new(&mut buffer)], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    if received.flags.contains(ReturnFlags::CTRUNC) {
        return Err(io::Error::other("too many open files"));
    }

    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(passed) = message {
            files.extend(passed);
        }
    }
    bytes.extend(&buffer[..received.bytes]);
    Ok(received.bytes)
}

fn address(name: Uuid) -> String {
    format!("\0tidegate-{name}")
}

fn record_path(prefix: &Path) -> PathBuf {
    prefix.join("pids").join("tidegate.control")
}
