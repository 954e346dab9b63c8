//! The compared gateways: finding the installed programs, and running them on the first core.
//!
//! All gateways have one worker, keep-alive connections to the backend, and the usual forwarding headers
//! if one line of configuration adds them. Defaults that would cost further CPU time, such as temporary files for
//! bodies or a limit of requests per connection, are disabled.

pub mod caddy;
pub mod envoy;
pub mod haproxy;
pub mod nginx;
pub mod pingora;
pub mod tidegate;

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::BenchResult;
use crate::client;
use crate::cpu;
use crate::event_loop::EventLoop;
use crate::load::{Load, LoadDestination, LoadPace};
use crate::workload::{Workload, WorkloadKind};
use rustix::process::{Pid, Signal, kill_process};

/// An installed gateway program.
pub struct GatewayProgram {
    pub name: String,
    pub program: PathBuf,
    pub version: String,
    /// Writes the configuration files to the folder, and returns the command that starts the gateway.
    pub prepare: fn(&Path, &GatewayOptions<'_>) -> BenchResult<Command>,
}

/// Options for the start of a gateway.
pub struct GatewayOptions<'s> {
    pub folder: &'s Path,
    pub address: SocketAddr,
    /// Listener and certificate for workloads with TLS and HTTP/2.
    pub tls: Option<&'s TlsFiles>,
    pub backend: SocketAddr,
    pub workload: &'s Workload,
}

/// TLS address of a gateway, and its certificate as PEM files.
pub struct TlsFiles {
    pub address: SocketAddr,
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// A file with both the certificate and the key.
    pub certificate_and_key: PathBuf,
}

/// Returns a self-signed certificate for each name, and their common private key, which is an RSA key of 2,048 bits. All
/// are PEM texts.
pub fn rsa_certificates(names: &[String]) -> BenchResult<(Vec<String>, String)> {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256)?;
    let certificate = |name: &String| Ok(rcgen::CertificateParams::new([name.clone()])?.self_signed(&key)?.pem());
    let certificates = names.iter().map(certificate).collect::<BenchResult<_>>()?;
    Ok((certificates, key.serialize_pem()))
}

/// A running gateway. It is stopped when this is dropped.
pub struct RunningGateway {
    pub address: SocketAddr,
    pub tls: Option<SocketAddr>,
    child: Child,
    folder: TempDir,
}

/// The core of the gateways, in the syntax of `taskset`.
const GATEWAY_CORE: &str = "0";
/// Name of the file with a gateway's certificate.
const CERTIFICATE_FILE: &str = "cert.pem";
/// Maximum time until a started gateway listens; enough for 100,000 entities or valgrind on a busy machine.
const START_MAX: Duration = Duration::from_secs(900);
/// Maximum time from the first accepted connection until the first correct response.
const ANSWER_MAX: Duration = Duration::from_secs(20);
/// Maximum time until a gateway has ended after SIGTERM. Then it is killed.
const END_MAX: Duration = Duration::from_secs(3);

impl GatewayProgram {
    /// Starts the gateway for a workload and waits until it responds correctly.
    pub fn start(&self, workload: &Workload, event_loop: &mut EventLoop) -> BenchResult<RunningGateway> {
        self.start_on(GATEWAY_CORE, &[], workload, event_loop)
    }

    /// Like [`GatewayProgram::start`], on a list of cores such as `0,2`, and with further environment variables.
    pub fn start_on(
        &self,
        cores: &str,
        environment: &[(&str, &str)],
        workload: &Workload,
        event_loop: &mut EventLoop,
    ) -> BenchResult<RunningGateway> {
        let folder = tempfile::tempdir()?;
        let address = free_address()?;
        let tls = (workload.kind == WorkloadKind::Http2).then(|| TlsFiles::create(folder.path())).transpose()?;
        let setup =
            GatewayOptions { folder: folder.path(), address, tls: tls.as_ref(), backend: event_loop.backend, workload };
        let mut command = pinned(&(self.prepare)(&self.program, &setup)?, cores);
        command.envs(environment.iter().copied());
        let mut gateway = RunningGateway::spawn(command, folder, address, tls.map(|tls| tls.address))?;
        gateway.wait_until_it_answers(workload, event_loop).map_err(|error| format!("{}: {error}", self.name))?;
        Ok(gateway)
    }
}

impl RunningGateway {
    /// Runs a command on the first core, with its output in a file in `folder`. Does not wait until the gateway accepts
    /// connections.
    pub fn launch(
        command: &Command,
        folder: TempDir,
        address: SocketAddr,
        tls: Option<SocketAddr>,
    ) -> BenchResult<RunningGateway> {
        Self::spawn(pinned(command, GATEWAY_CORE), folder, address, tls)
    }

    fn spawn(mut command: Command, folder: TempDir, address: SocketAddr, tls: Option<SocketAddr>) -> BenchResult<Self> {
        let log = std::fs::File::create(folder.path().join("log"))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(RunningGateway { address, tls, child, folder })
    }

    /// Whether the process has ended by itself.
    pub fn has_ended(&mut self) -> bool {
        !matches!(self.child.try_wait(), Ok(None))
    }

    /// Ends the process by a signal that tidegate does not handle. After SIGKILL, valgrind could not write its counts.
    pub fn abort(mut self) -> BenchResult<()> {
        kill_process(Pid::from_child(&self.child), Signal::VTALARM)?;
        self.child.wait()?;
        Ok(())
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the output of the process so far.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }

    /// Returns the CPU time of the gateway's processes so far in microseconds.
    pub fn cpu_us(&self) -> f64 {
        cpu::spent_us(self.child.id())
    }

    pub fn resident_kb(&self) -> u64 {
        cpu::resident_kb(self.child.id())
    }

    /// Returns the listener for a load: that for TLS and HTTP/2, if the gateway has one.
    pub fn destination(&self) -> BenchResult<LoadDestination> {
        let Some(address) = self.tls else { return Ok(self.address.into()) };
        let mut config = client::tls_config(&std::fs::read(self.folder.path().join(CERTIFICATE_FILE))?)?;
        Arc::make_mut(&mut config).alpn_protocols = vec![b"h2".to_vec()];
        Ok(LoadDestination { address, http2: Some(config) })
    }

    /// Waits until the gateway accepts connections.
    pub fn wait_until_it_listens(&mut self) -> BenchResult<()> {
        let start = Instant::now();
        while TcpStream::connect(self.tls.unwrap_or(self.address)).is_err() {
            if start.elapsed() > START_MAX || self.has_ended() {
                return Err(format!("the gateway does not accept connections; its log:\n{}", self.log()).into());
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    fn wait_until_it_answers(&mut self, workload: &Workload, event_loop: &mut EventLoop) -> BenchResult<()> {
        self.wait_until_it_listens()?;
        let (start, requests) = (Instant::now(), workload.requests());
        let load =
            Load { connections: 1, ..workload.load(&requests, LoadPace::Rate(100.0), Duration::from_millis(20)) };
        loop {
            let result = event_loop.send(self.destination()?, &load)?;
            if result.succeeded > 0 && result.failed == 0 {
                return Ok(());
            }
            if start.elapsed() > ANSWER_MAX || self.has_ended() {
                return Err(format!("the gateway does not respond correctly; its log:\n{}", self.log()).into());
            }
        }
    }
}

impl Drop for RunningGateway {
    fn drop(&mut self) {
        if self.has_ended() {
            return;
        }
        // nginx stops its worker process only on SIGTERM, not on SIGKILL.
        if let Some(pid) = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw) {
            let _ = kill_process(pid, Signal::TERM);
        }
        let start = Instant::now();
        while start.elapsed() < END_MAX && matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl TlsFiles {
    /// Creates a self-signed certificate for `bench.test`.
    pub fn create(folder: &Path) -> BenchResult<TlsFiles> {
        let generated = rcgen::generate_simple_self_signed(["bench.test".to_owned()])?;
        let (certificate, key, certificate_and_key) =
            (folder.join(CERTIFICATE_FILE), folder.join("key.pem"), folder.join("both.pem"));
        std::fs::write(&certificate, generated.cert.pem())?;
        std::fs::write(&key, generated.signing_key.serialize_pem())?;
        std::fs::write(
            &certificate_and_key,
            format!("{}{}", generated.cert.pem(), generated.signing_key.serialize_pem()),
        )?;
        Ok(TlsFiles { address: free_address()?, certificate, key, certificate_and_key })
    }
}

/// Returns the path of a program in `PATH`, `/usr/sbin` or `/usr/local/sbin`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path)
        .chain([PathBuf::from("/usr/sbin"), PathBuf::from("/usr/local/sbin")])
        .map(|folder| folder.join(name))
        .find(|program| program.is_file())
}

/// Returns the first line that a program prints with the given argument for its version.
pub fn version(program: &Path, argument: &str) -> String {
    let Ok(output) = Command::new(program).arg(argument).output() else { return String::new() };
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    text.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default().to_owned()
}

/// Returns a command that runs `command` on a list of cores.
pub fn pinned(command: &Command, cores: &str) -> Command {
    let mut pinned = Command::new("taskset");
    pinned.args(["-c", cores]).arg(command.get_program()).args(command.get_args());
    copy_environment(command, &mut pinned);
    pinned
}

/// Sets and removes the environment variables that `from` sets and removes.
pub fn copy_environment(from: &Command, to: &mut Command) {
    for (name, value) in from.get_envs() {
        match value {
            Some(value) => to.env(name, value),
            None => to.env_remove(name),
        };
    }
}

/// Returns a loopback address with a free port.
pub fn free_address() -> BenchResult<SocketAddr> {
    Ok(TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0)))?.local_addr()?)
}
