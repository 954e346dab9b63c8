//! Temporary PostgreSQL servers for tests, started from the installed binaries on a free loopback port.
//!
//! The tests of a process share one server, [`Server::shared`], unless they stop it. Each server is a child of a shell
//! that waits for the end of its standard input. The end of the test process closes that pipe, however the process
//! ends, and then the shell stops the server. A signal at the death of the parent process
//! (`PR_SET_PDEATHSIG`) would need `unsafe`.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use tempfile::TempDir;
use tidegate::store::postgres::{self, PostgresOptions};

use crate::harness::claim::Claim;
use crate::harness::process::free_address;
use crate::harness::tools;

/// Name of the superuser on every test server.
pub(super) const USER: &str = "kong";
/// Password of the superuser.
pub(super) const PASSWORD: &str = "it's a secret";

/// Database with the current schema that new databases are copied from.
const TEMPLATE: &str = "tidegate_template";

/// Shell script that runs the server until it reads a line or the end of its input, and then stops the server like a
/// crash does. At the end of the input it also deletes the data.
const WATCH_SCRIPT: &str = r#"data=$1; shift; "$@" & server=$!; read -r _; left=$?; kill -QUIT $server; wait $server; [ $left = 0 ] || rm -rf "$data""#;

/// A running or stopped server with its data directory.
pub struct Server {
    directory: TempDir,
    /// Its self-signed TLS certificate in PEM.
    pub certificate: String,
    port: u16,
    /// The shell that runs the server; `None` while the server is stopped.
    shell: Mutex<Option<Child>>,
    /// Number of databases created by `create_database` and `create_empty_database`.
    databases: AtomicU32,
    /// Set once the database `TEMPLATE` exists.
    template: OnceLock<()>,
}

/// A database on a [`Server`].
#[derive(Clone, Debug)]
pub struct Database {
    pub port: u16,
    pub name: String,
}

impl Server {
    /// Returns the server that the tests of this process share. Do not stop it.
    pub fn shared() -> &'static Server {
        static SHARED: OnceLock<Server> = OnceLock::new();
        SHARED.get_or_init(Server::start)
    }

    /// Starts a separate server, and waits until it accepts connections.
    pub fn start() -> Server {
        let directory = tempfile::Builder::new().prefix("tidegate-pg").tempdir().unwrap();
        give_to_postgres_user(directory.path());
        let data = directory.path().join("data");
        copy_initialized(&data);
        let (certificate, key) = certificate();
        for (name, text) in [("server.crt", &certificate), ("server.key", &key)] {
            let path = data.join(name);
            std::fs::write(&path, text).unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)).unwrap();
            give_to_postgres_user(&path);
        }
        let server = Server {
            directory,
            certificate,
            port: free_address().port(),
            shell: Mutex::new(None),
            databases: AtomicU32::new(0),
            template: OnceLock::new(),
        };
        server.start_again();
        server
    }

    /// Starts a server with a copy of this server's files, which is in the folder `data` of `directory`.
    pub(super) fn start_copy(&self, directory: TempDir) -> Server {
        let (certificate, shell, template) = (self.certificate.clone(), Mutex::new(None), self.template.clone());
        let databases = AtomicU32::new(self.databases.load(Ordering::Relaxed));
        let server = Server { directory, certificate, port: free_address().port(), shell, databases, template };
        server.start_again();
        server
    }

    /// Returns the database of this server that has this name.
    pub fn database(&self, name: &str) -> Database {
        Database { port: self.port, name: name.to_owned() }
    }

    /// Starts a stopped server with the same data and port, and waits until it accepts connections.
    pub fn start_again(&self) {
        self.start_again_with(&[]);
    }

    /// Like [`Server::start_again`], with further settings of the form `name=value`.
    pub fn start_again_with(&self, settings: &[&str]) {
        let mut shell = Command::new("sh");
        shell.args(["-c", WATCH_SCRIPT, "watch"]).arg(self.directory.path()).arg(binaries().join("postgres"));
        shell.arg("-D").arg(self.directory.path().join("data")).arg("-p").arg(self.port.to_string());
        for setting in [
            "listen_addresses=127.0.0.1",
            "unix_socket_directories=",
            "fsync=off",
            "full_page_writes=off",
            "max_connections=60",
            "shared_buffers=32MB",
            "autovacuum=off",
            "ssl=on",
        ] {
            shell.arg("-c").arg(setting);
        }
        shell.args(settings.iter().flat_map(|setting| ["-c", setting]));
        let log = std::fs::File::options().create(true).append(true).open(self.log()).unwrap();
        shell.stdin(Stdio::piped()).stdout(log.try_clone().unwrap()).stderr(log);
        run_as_postgres_user(&mut shell);
        *self.shell() = Some(shell.spawn().unwrap());
        self.wait_until_ready();
    }

    /// Stops the server immediately, like a crash, and waits for its end.
    pub fn stop(&self) {
        if let Some(mut shell) = self.shell().take() {
            shell.stdin.take().unwrap().write_all(b"stop\n").unwrap();
            shell.wait().unwrap();
        }
    }

    /// Replaces files in the data directory, and waits until the server has read its configuration again.
    pub fn reconfigure(&self, files: &[(&str, &str)]) {
        for (name, text) in files {
            let path = self.directory.path().join("data").join(name);
            std::fs::write(&path, text).unwrap();
            give_to_postgres_user(&path);
        }
        let admin = Database { port: self.port, name: "postgres".to_owned() };
        let before = admin.sql("SELECT pg_conf_load_time() FROM pg_reload_conf()");
        let deadline = Instant::now() + Duration::from_secs(30);
        while admin.sql(&format!("SELECT pg_conf_load_time() > '{before}'")) != "t" {
            assert!(Instant::now() < deadline, "PostgreSQL does not reload");
            admin.sql("SELECT pg_reload_conf()");
        }
    }

    /// Creates a database with the current schema.
    pub fn create_database(&self) -> Database {
        self.template.get_or_init(|| {
            let template = self.create_from(TEMPLATE.to_owned(), "template0");
            block_on(postgres::bootstrap(template.options())).unwrap();
        });
        self.create_from(self.next_name(), TEMPLATE)
    }

    /// Creates an empty database.
    pub fn create_empty_database(&self) -> Database {
        self.create_from(self.next_name(), "template0")
    }

    fn create_from(&self, name: String, template: &str) -> Database {
        let admin = Database { port: self.port, name: "postgres".to_owned() };
        admin.sql(&format!("CREATE DATABASE {name} TEMPLATE {template}"));
        Database { port: self.port, name }
    }

    fn next_name(&self) -> String {
        format!("test_{}", self.databases.fetch_add(1, Ordering::Relaxed))
    }

    fn wait_until_ready(&self) {
        let deadline = Instant::now() + Duration::from_secs(30);
        let admin = Database { port: self.port, name: "postgres".to_owned() };
        // Each `psql` is a process, so it is started only once the port is open.
        let open = || TcpStream::connect(SocketAddr::from((Ipv4Addr::LOCALHOST, self.port))).is_ok();
        while !(open() && admin.try_sql("SELECT 1").is_ok()) {
            let log = || std::fs::read_to_string(self.log()).unwrap_or_default();
            assert!(Instant::now() < deadline, "PostgreSQL does not start:\n{}", log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn log(&self) -> PathBuf {
        self.directory.path().join("log")
    }

    fn shell(&self) -> std::sync::MutexGuard<'_, Option<Child>> {
        self.shell.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
    }
}

impl Database {
    /// Returns the options for `PostgresStore`.
    pub fn options(&self) -> PostgresOptions {
        PostgresOptions {
            host: "127.0.0.1".to_owned(),
            port: self.port,
            user: USER.to_owned(),
            password: Some(PASSWORD.to_owned()),
            database: self.name.clone(),
            schema: None,
            timeout: Duration::from_secs(5),
            ssl: false,
            ssl_verify: false,
            roots: Vec::new(),
        }
    }

    /// Returns the environment variables with which a node uses this database.
    pub fn env(&self) -> Vec<(&'static str, String)> {
        vec![
            ("KONG_DATABASE", "postgres".to_owned()),
            ("KONG_PG_HOST", "127.0.0.1".to_owned()),
            ("KONG_PG_PORT", self.port.to_string()),
            ("KONG_PG_USER", USER.to_owned()),
            ("KONG_PG_PASSWORD", PASSWORD.to_owned()),
            ("KONG_PG_DATABASE", self.name.clone()),
        ]
    }

    /// Returns the connection URL of the superuser, without parameters.
    pub fn url(&self) -> String {
        format!("postgres://{USER}:{}@127.0.0.1:{}/{}", PASSWORD.replace(' ', "%20"), self.port, self.name)
    }

    /// Runs SQL with `psql` and returns its output, unaligned and without headers. Panics if a statement fails.
    pub fn sql(&self, statements: &str) -> String {
        self.try_sql(statements).unwrap_or_else(|error| panic!("{statements}: {error}"))
    }

    /// Like [`Database::sql`], but returns the error output if a statement fails.
    pub fn try_sql(&self, statements: &str) -> Result<String, String> {
        let mut psql = Command::new(binaries().join("psql"));
        psql.args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-U", USER, "-d", &self.name]);
        psql.arg("-p").arg(self.port.to_string()).env("PGPASSWORD", PASSWORD);
        let mut child = psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // A psql that cannot connect may have ended already. Its status and output then say why.
        let _ = child.stdin.take().unwrap().write_all(statements.as_bytes());
        let output = child.wait_with_output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

/// Whether `psql` can connect with a URL alone.
pub fn psql_connects(url: &str) -> bool {
    let mut psql = Command::new(binaries().join("psql"));
    psql.env_clear().env("HOME", "/nonexistent").args(["-X", "-w", "-c", "", url]);
    psql.output().unwrap().status.success()
}

/// Creates a data directory with `initdb`.
fn initialize(data: &Path) {
    let password = data.with_file_name("password");
    std::fs::write(&password, PASSWORD).unwrap();
    give_to_postgres_user(&password);
    let mut initdb = command("initdb");
    initdb.arg("--pgdata").arg(data).arg("--pwfile").arg(&password);
    output(initdb.args(["--username", USER, "--auth=scram-sha-256", "--no-sync", "--encoding=UTF8", "--locale=C"]));
}

/// Creates a data directory as a copy of one in the target folder, because `initdb` takes much longer. The first call
/// creates that one.
fn copy_initialized(data: &Path) {
    let copy = |from: &Path, to: &Path| output(Command::new("cp").arg("-aT").arg(from).arg(to));
    let version = output(command("postgres").arg("--version")).replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let original = Path::new(env!("CARGO_TARGET_TMPDIR")).join(version);
    let creating = Claim::wait_for("initdb");
    if original.exists() {
        drop(creating);
        copy(&original, data);
    } else {
        initialize(data);
        let incomplete = original.with_extension("new");
        copy(data, &incomplete);
        std::fs::rename(incomplete, original).unwrap();
    }
}

/// Runs a command that must succeed, and returns its output.
pub(super) fn output(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the folder with the programs of PostgreSQL: `PG_BIN`, that of `initdb` in `PATH`, or Debian's.
fn binaries() -> &'static Path {
    static BINARIES: OnceLock<PathBuf> = OnceLock::new();
    BINARIES.get_or_init(|| {
        let named = std::env::var_os("PG_BIN").map(PathBuf::from);
        let in_path = || Some(tools::find("initdb")?.canonicalize().ok()?.parent()?.to_owned());
        let folder = named.or_else(in_path).or_else(newest_of_debian).filter(|folder| folder.join("initdb").is_file());
        folder.unwrap_or_else(|| tools::missing("PostgreSQL's initdb, in PATH or in the folder PG_BIN"))
    })
}

fn newest_of_debian() -> Option<PathBuf> {
    let version = |path: &Path| path.file_name()?.to_str()?.parse::<u32>().ok();
    let installed = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten().map(|entry| entry.path());
    let servers = installed.filter(|path| path.join("bin/initdb").is_file());
    Some(servers.max_by_key(|path| version(path))?.join("bin"))
}

pub(super) fn command(program: &str) -> Command {
    let mut command = Command::new(binaries().join(program));
    run_as_postgres_user(&mut command);
    command
}

/// Runs the command as the user `postgres` if this process is root, because PostgreSQL refuses to run as root.
pub fn run_as_postgres_user(command: &mut Command) {
    if let Some((user, group)) = postgres_user() {
        command.uid(user).gid(group);
    }
    command.current_dir("/");
}

pub(super) fn give_to_postgres_user(path: &Path) {
    if let Some((user, group)) = postgres_user() {
        chown(path, Some(user), Some(group)).unwrap();
    }
}

/// Returns user id and group id of the user `postgres`, or else of `nobody`. `None` if this process is not root.
fn postgres_user() -> Option<(u32, u32)> {
    use std::os::unix::fs::MetadataExt;
    if std::fs::metadata("/proc/self").unwrap().uid() != 0 {
        return None;
    }
    let users = std::fs::read_to_string("/etc/passwd").unwrap();
    let entry = |name: &str| users.lines().find(|line| line.starts_with(name));
    let line = entry("postgres:").or_else(|| entry("nobody:")).expect("a user postgres or nobody");
    let mut fields = line.split(':').skip(2).map(|field| field.parse().unwrap());
    Some((fields.next()?, fields.next()?))
}

/// Returns a self-signed certificate and its key in PEM.
fn certificate() -> (String, String) {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap().self_signed(&key).unwrap();
    (certificate.pem(), key.serialize_pem())
}

/// Runs a future to completion on another thread, so that the caller may itself run inside a runtime.
fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> T {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    std::thread::scope(|scope| scope.spawn(|| runtime().block_on(future)).join().unwrap())
}
