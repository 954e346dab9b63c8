//! The plugin `ldap-auth` with OpenLDAP's slapd, which each test starts on loopback ports with a folder of its own.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::harness::backend::Backend;
use crate::harness::process::{Node, START_LIMIT, free_address};
use crate::harness::requests;
use crate::harness::time_limits::in_time;
use crate::harness::tools;

/// A name with all characters that are special in a distinguished name.
const SPECIAL_USER: &str = "#a,b+c\"d\\e<f>g;h=\u{e4}";

/// Arguments of `openssl req` for the certificate of a server that `ca.pem` issues.
const ISSUED: &str = "-CA ca.pem -CAkey ca.key -addext basicConstraints=critical,CA:FALSE";
/// Arguments for the name of the server in the usual place.
const NAMED: &str = "-addext subjectAltName=DNS:localhost";

/// A directory with the users `ann` and `SPECIAL_USER` in `dc=test`, and `eve` in `ou=admins,dc=test`.
struct Slapd {
    program: PathBuf,
    folder: TempDir,
    ldap: SocketAddr,
    ldaps: SocketAddr,
    child: Option<Child>,
}

impl Slapd {
    /// Starts a server. `certificate`: the arguments of `openssl req -x509` for its certificate `server.pem`.
    /// `directives`: further lines of its configuration.
    fn started(certificate: &str, directives: &str) -> Self {
        let (program, openssl) = (tools::program("slapd"), tools::program("openssl"));
        let folder = tempfile::tempdir().unwrap();
        let mut slapd = Self { program, folder, ldap: free_address(), ldaps: free_address(), child: None };
        for (name, subject, more) in [("ca", "authority", ""), ("server", "localhost", certificate)] {
            let key = format!("-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {name}.key");
            slapd.run(&openssl, &format!("req -x509 {key} -subj /CN={subject} -out {name}.pem {more}"));
        }
        fs::create_dir(slapd.file("data")).unwrap();
        fs::write(slapd.file("entries.ldif"), entries()).unwrap();
        slapd.configure("");
        slapd.run(&slapd.program, "-T add -f slapd.conf -l entries.ldif");
        slapd.restart(directives);
        slapd
    }

    fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs a program in the folder of the server.
    fn run(&self, program: &Path, arguments: &str) {
        let output =
            Command::new(program).args(arguments.split_whitespace()).current_dir(&self.folder).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn configure(&self, directives: &str) {
        let folder = self.folder.path().display();
        let text = format!(
            "include /etc/ldap/schema/core.schema\n\
             TLSCertificateFile {folder}/server.pem\nTLSCertificateKeyFile {folder}/server.key\n\
             database ldif\nsuffix dc=test\ndirectory {folder}/data\n{directives}\n"
        );
        fs::write(self.file("slapd.conf"), text).unwrap();
    }

    /// Starts the server with these further lines of configuration, and waits until it listens.
    fn restart(&mut self, directives: &str) {
        self.stop();
        self.configure(directives);
        let mut command = Command::new(&self.program);
        let listeners = format!("ldap://{} ldaps://{}", self.ldap, self.ldaps);
        // With `-d`, the server stays in the foreground and logs to stderr.
        command.args(["-f", "slapd.conf", "-h", &listeners, "-d", "stats", "-s", "0"]).current_dir(&self.folder);
        let log = File::create(self.file("log")).unwrap();
        self.child = Some(command.stdin(Stdio::null()).stderr(log).spawn().unwrap());
        let start = Instant::now();
        while [self.ldap, self.ldaps].iter().any(|address| TcpStream::connect(address).is_err()) {
            let is_running = self.child.as_mut().unwrap().try_wait().unwrap().is_none();
            assert!(is_running && in_time(start.elapsed(), START_LIMIT), "slapd did not start:\n{}", self.log());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn stop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    fn log(&self) -> String {
        String::from_utf8_lossy(&fs::read(self.file("log")).unwrap()).into_owned()
    }

    /// Starts a node that trusts the certificate in the file `trusted`. The path of each route names how it uses this
    /// server.
    fn node(&self, trusted: Option<&str>) -> (Node, Backend) {
        let route = |path: &str, more: Value| {
            let mut config = json!({"ldap_host": "localhost", "ldap_port": self.ldap.port(), "base_dn": "dc=test",
                "attribute": "cn", "verify_ldap_host": true, "cache_ttl": 3_600});
            config.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            json!({"paths": [path], "plugins": [{"name": "ldap-auth", "config": config}]})
        };
        let routes = [
            route("/plain", json!({"timeout": 0, "keepalive": 0})),
            route("/start-tls", json!({"start_tls": true})),
            route("/ldaps", json!({"ldaps": true, "ldap_port": self.ldaps.port()})),
            route("/unverified", json!({"start_tls": true, "verify_ldap_host": false})),
            route("/other-name", json!({"start_tls": true, "ldap_host": "127.0.0.1"})),
            route("/invalid-base", json!({"base_dn": "nonsense"})),
        ];
        let service = Backend::responding_ok();
        let configuration = json!({"_format_version": "3.0", "services": [{"url": service.url(), "routes": routes}]});
        let trusted = trusted.map_or_else(|| "system".to_owned(), |name| self.file(name).display().to_string());
        let node = Node::started([
            ("database", "off"),
            ("declarative_config_string", &configuration.to_string()),
            ("lua_ssl_trusted_certificate", &trusted),
        ]);
        (node, service)
    }
}

impl Drop for Slapd {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the entries of the directory in LDIF. All users have the password `right`.
fn entries() -> String {
    let person = |dn: &str, name: &str| {
        let name = BASE64_STANDARD.encode(name);
        format!("dn: {dn},dc=test\nobjectClass: person\ncn:: {name}\nsn: x\nuserPassword: right\n")
    };
    let special: String = SPECIAL_USER.bytes().map(|byte| format!("\\{byte:02x}")).collect();
    let entries = [
        "dn: dc=test\nobjectClass: dcObject\nobjectClass: organization\ndc: test\no: test\n".to_owned(),
        "dn: ou=admins,dc=test\nobjectClass: organizationalUnit\nou: admins\n".to_owned(),
        person("cn=ann", "ann"),
        person(&format!("cn={special}"), SPECIAL_USER),
        person("cn=eve,ou=admins", "eve"),
    ];
    entries.join("\n")
}

/// Returns the status of a request with the login `USER:PASSWORD`.
fn status(node: &Node, path: &str, login: &str) -> u16 {
    requests::get(node.proxy, path, &[("Authorization", &format!("ldap {}", BASE64_STANDARD.encode(login)))]).status
}

#[test]
fn only_the_right_password_of_a_user_in_the_base_dn_is_accepted() {
    let mut slapd = Slapd::started("", "");
    let (node, service) = slapd.node(None);
    assert_eq!(status(&node, "/plain", "ann:right"), 200, "{}", node.log());
    assert!(service.last_head().to_lowercase().contains("x-credential-identifier: ann\r\n"));
    assert_eq!(status(&node, "/plain", &format!("{SPECIAL_USER}:right")), 200, "{}", slapd.log());
    for login in ["ann:wrong", "ann:", "bob:right", "eve:right", "eve,ou=admins:right", "*:right", "\\61nn:right"] {
        assert_eq!(status(&node, "/plain", login), 401, "{login}");
    }
    let log = slapd.log();
    let binds = log.lines().filter(|line| line.contains(" BIND "));
    let mut connections: Vec<_> = binds.filter_map(|line| line.split(' ').find(|it| it.starts_with("conn="))).collect();
    connections.dedup();
    assert_eq!(connections.len(), 1, "a keepalive of 0 sets no limit: {log}");

    slapd.stop();
    let statuses = ["ann:right", "ann:wrong", "ann:not cached"].map(|login| status(&node, "/plain", login));
    assert_eq!(statuses, [200, 401, 500]);
    node.wait_for_log("result code 49 (invalidCredentials)");
}

#[test]
fn start_tls_and_ldaps_encrypt_the_bind_and_verify_the_server() {
    let slapd = Slapd::started(&format!("{ISSUED} {NAMED}"), "security simple_bind=128");
    let (node, _) = slapd.node(Some("ca.pem"));
    for path in ["/start-tls", "/ldaps"] {
        assert_eq!(["ann:right", "ann:wrong"].map(|login| status(&node, path, login)), [200, 401], "{}", node.log());
    }
    assert_eq!(status(&node, "/other-name", "ann:right"), 500);
    assert_eq!(status(&node, "/plain", "ann:right"), 401);
    node.wait_for_log("result code 13 (confidentialityRequired): confidentiality required");

    let (node, _) = slapd.node(None);
    assert_eq!(["/unverified", "/start-tls", "/ldaps"].map(|path| status(&node, path, "ann:right")), [200, 500, 500]);
}

#[test]
fn a_refused_bind_is_logged_and_not_cached_as_a_wrong_password() {
    let mut slapd = Slapd::started("", "restrict bind");
    let (node, _) = slapd.node(None);
    assert_eq!(["/plain", "/invalid-base"].map(|path| status(&node, path, "ann:right")), [401, 401]);
    node.wait_for_log("result code 53 (unwillingToPerform): operation restricted");
    let log = node.wait_for_log("result code 34 (invalidDNSyntax): invalid DN");
    assert!(!log.contains("ann:right"), "{log}");
    slapd.restart("");
    assert_eq!(status(&node, "/plain", "ann:right"), 200, "{}", node.log());
}

#[test]
fn certificates_that_openssl_accepts_are_verified() {
    // Self-signed and marked as an authority; with the host only in the common name; and both.
    for (certificate, trusted) in [(NAMED, "server.pem"), (ISSUED, "ca.pem"), ("", "server.pem")] {
        let slapd = Slapd::started(certificate, "");
        let (node, _) = slapd.node(Some(trusted));
        let statuses = ["/ldaps", "/start-tls", "/other-name"].map(|path| status(&node, path, "ann:right"));
        assert_eq!(statuses, [200, 200, 500], "{certificate}: {}", node.log());
    }
}
