//! Runs nginx, as a service or as the proxy to compare with.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::harness::process::{Running, free_address};
use crate::harness::time_limits::until;
use crate::harness::tools;

/// Directives of nginx: names and arguments.
pub type Directives<'a> = &'a [(&'a str, &'a str)];

/// A running nginx. It is killed when it is dropped.
pub struct Nginx {
    pub address: SocketAddr,
    child: Running,
    _folder: TempDir,
}

/// Returns the command that runs nginx as a single process, with its files in `folder`. `http` is the content of the
/// block of that name, and must set `access_log`.
pub fn command(folder: &Path, http: &str) -> Command {
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};"));
    // Some builds have a default group that Debian lacks. nginx ignores the user unless root starts it.
    let text = format!(
        "daemon off; master_process off; user root; pid nginx.pid; error_log stderr;
         events {{ worker_connections 16384; }}
         http {{ {} {http} }}",
        paths.concat()
    );
    std::fs::write(folder.join("nginx.conf"), text).expect("a writable folder");
    let mut command = Command::new(tools::program("nginx"));
    command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(folder);
    command
}

impl Nginx {
    /// Starts nginx with this content of the block `http`, and waits until it listens at `address`.
    pub fn start(address: SocketAddr, http: &str) -> Self {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let child = command(folder.path(), &format!("access_log off; {http}")).spawn().expect("nginx starts");
        let mut nginx = Self { address, child: Running(child), _folder: folder };

        until("nginx does not listen", || {
            assert!(matches!(nginx.child.0.try_wait(), Ok(None)), "nginx has ended");
            TcpStream::connect(address).is_ok()
        });
        nginx
    }

    /// Starts a proxy in front of some servers. Like Kong, it never takes one out of the rotation.
    pub fn in_front_of(servers: &[SocketAddr], directives: Directives<'_>) -> Self {
        let address = free_address();
        let directives: String = directives.iter().map(|(name, value)| format!("{name} {value};\n")).collect();
        let servers: String = servers.iter().map(|server| format!("server {server} max_fails=0;\n")).collect();
        let http = format!(
            "upstream app {{ {servers} }}
             server {{ listen {address}; {directives} location / {{ proxy_pass http://app; proxy_pass_header Date; }} }}"
        );
        Self::start(address, &http)
    }
}
