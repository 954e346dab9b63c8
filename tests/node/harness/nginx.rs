//! Runs nginx as a proxy, to show the right values for its directives.

use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::harness::process::{START_LIMIT, free_address};
use crate::harness::time_limits::in_time;
use crate::harness::tools;

/// Directives of nginx: names and arguments.
pub type Directives<'a> = &'a [(&'a str, &'a str)];

/// nginx as a proxy in front of some servers. Like Kong, it never takes one out of the rotation.
pub struct Nginx {
    pub address: SocketAddr,
    child: Child,
    _folder: TempDir,
}

impl Nginx {
    pub fn start(servers: &[SocketAddr], directives: Directives<'_>) -> Self {
        let (program, folder, address) = (tools::program("nginx"), tempfile::tempdir().unwrap(), free_address());
        let directives: String = directives.iter().map(|(name, value)| format!("{name} {value};\n")).collect();
        let servers: String = servers.iter().map(|server| format!("server {server} max_fails=0;\n")).collect();
        let paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|name| format!("{name}_temp_path {name};"));
        let text = format!(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
             http {{ access_log off; {} upstream app {{ {servers} }} server {{ listen {address}; {directives}
             location / {{ proxy_pass http://app; proxy_pass_header Date; }} }} }}",
            paths.concat()
        );
        std::fs::write(folder.path().join("nginx.conf"), text).unwrap();
        let mut command = Command::new(program);
        let child = command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(folder.path()).spawn().unwrap();
        let (mut nginx, start) = (Self { address, child, _folder: folder }, Instant::now());
        while TcpStream::connect(address).is_err() {
            assert!(nginx.child.try_wait().unwrap().is_none() && in_time(start.elapsed(), START_LIMIT), "no nginx");
            std::thread::sleep(Duration::from_millis(5));
        }
        nginx
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
