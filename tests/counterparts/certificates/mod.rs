//! Generated chains of certificates in each use of the verifier, and revocation lists, beside `openssl verify`.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::counterparts::python;
use crate::harness::process::{Node, free_address, program};
use crate::harness::tools;

#[test]
fn all_uses_give_the_verdicts_of_openssl() {
    compare_chains("40");
}

#[test]
#[ignore = "suite compatibility: starts thousands of processes"]
fn all_uses_give_the_verdicts_of_openssl_for_500_chains() {
    compare_chains("500");
}

#[test]
fn future_and_delta_lists_admit_no_revoked_client() {
    let folder = tempfile::tempdir().unwrap();
    let mut lists = script("lists.py", folder.path());
    let node = Node::started([("database", "embedded")]);

    assert_eq!(python::json_output(lists.envs(listeners(&node))), json!([]));
    node.wait_for_log("its date is in the future");
}

#[test]
fn the_admin_api_resumes_no_session_of_a_verified_client() {
    tools::require(&["openssl"]);
    let folder = tempfile::tempdir().unwrap();
    let own = rcgen::generate_simple_self_signed(["ann".to_owned()]).unwrap();
    std::fs::write(folder.path().join("trusted.pem"), own.cert.pem() + &own.signing_key.serialize_pem()).unwrap();
    let (_node, address) = node_trusting(folder.path());

    for version in ["-tls1_2", "-tls1_3"] {
        let mut client = Command::new("openssl");
        client.args(["s_client", version, "-ign_eof", "-cert", "trusted.pem", "-sess_out", "session", "-connect"]);
        client.arg(address.to_string()).current_dir(folder.path());
        let mut client = client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        write!(client.stdin.take().unwrap(), "GET /consumers HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();

        assert!(String::from_utf8_lossy(&client.wait_with_output().unwrap().stdout).contains("200 OK"));
        assert!(!folder.path().join("session").exists(), "{version}");
    }
}

/// `SEED` selects other combinations. `variations.py` lists the reasons for which only tidegate may refuse a chain.
fn compare_chains(count: &str) {
    let folder = tempfile::tempdir().unwrap();
    let mut write = script("chains.py", folder.path());
    let seed = std::env::var("SEED").unwrap_or_else(|_| "1".to_owned());
    python::json_output(write.args(["write", &seed, count]));

    let (node, admin_tls) = node_trusting(folder.path());
    let mut compare = script("chains.py", folder.path());
    compare.envs(listeners(&node)).env("NODE_ADMIN_TLS", admin_tls.to_string());
    let result = python::json_output(compare.arg("compare").arg(std::path::absolute(program()).unwrap()));

    println!("{:#}", result["counts"]);
    assert!(result["faults"] == json!([]), "{:#}", result["faults"]);
}

fn script(name: &str, folder: &Path) -> Command {
    tools::require(&["openssl"]);
    let mut command = python::script(&format!("certificates/{name}"));
    command.current_dir(folder);
    command
}

/// Starts a node that trusts `trusted.pem`. Also returns the address at which its Admin API requires a certificate.
fn node_trusting(folder: &Path) -> (Node, SocketAddr) {
    let trusted = folder.join("trusted.pem").display().to_string();
    let mut node = Node::new([
        ("database", "embedded"),
        ("untrusted_lua", "on"),
        ("lua_ssl_trusted_certificate", &trusted),
        ("nginx_admin_ssl_client_certificate", &trusted),
        ("nginx_admin_ssl_verify_client", "on"),
    ]);
    let address = free_address();
    node.change_setting("admin_listen", &format!("{}, {address} ssl", node.admin));
    (node.into_ready(), address)
}

fn listeners(node: &Node) -> [(&'static str, String); 3] {
    [("NODE_ADMIN", node.admin), ("NODE_PROXY", node.proxy), ("NODE_TLS", node.proxytls)]
        .map(|(name, address)| (name, address.to_string()))
}
