//! TLS to services, with `openssl s_server` as the service.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::json;

use crate::harness::process::{Node, Running, START_LIMIT, free_address};
use crate::harness::tools;

/// Starts a server that responds with status 200. Its certificate and key are in the file `server.pem` of `folder`.
fn start_openssl(address: SocketAddr, folder: &Path, options: &str) -> Running {
    let mut command = Command::new("openssl");
    command.args(["s_server", "-www", "-cert", "server.pem", "-accept", &address.to_string()]);
    command.args(options.split(' ')).current_dir(folder);
    Running(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
}

#[test]
fn a_service_with_the_curve_p521_gets_requests_and_health_checks() {
    tools::require(&["openssl"]);
    let mut node = Node::started([("database", "embedded")]);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P521_SHA512).unwrap();
    let certificate = rcgen::CertificateParams::new(["app.test".to_owned()]).unwrap().self_signed(&key).unwrap();
    fs::write(node.prefix().join("server.pem"), certificate.pem() + key.serialize_pem().as_str()).unwrap();

    for (name, options) in [("a", "-tls1_2"), ("b", "-tls1_2 -groups P-521"), ("c", "-tls1_3 -groups P-521")] {
        let address = free_address();
        let _server = start_openssl(address, node.prefix(), options);
        node.wait_for("openssl does not listen", START_LIMIT, |_| TcpStream::connect(address).is_ok());

        // Only a target that is marked unhealthy gets checks.
        let active = json!({"type": "https", "https_verify_certificate": false, "timeout": 30,
            "healthy": {"successes": 1}, "unhealthy": {"interval": 0.1, "tcp_failures": 1}});
        node.admin_ok("POST", "/upstreams", &json!({"name": name, "healthchecks": {"active": active}}));
        node.admin_ok("POST", &format!("/upstreams/{name}/targets"), &json!({"target": address.to_string()}));
        node.admin_ok("POST", "/services", &json!({"name": name, "url": format!("https://{name}")}));
        node.admin_ok("POST", &format!("/services/{name}/routes"), &json!({"paths": [format!("/{name}")]}));
        assert_eq!(node.status_of(&format!("/{name}")), 200, "{options}");

        let marked = node.admin("PUT", &format!("/upstreams/{name}/targets/{}/unhealthy", address), &json!({}));
        assert_eq!(marked.unwrap().status, 204);
        node.wait_for("no health check succeeds", START_LIMIT, |node| {
            node.read(&format!("/upstreams/{name}/health"))["data"][0]["health"] == "HEALTHY"
        });
    }
}
