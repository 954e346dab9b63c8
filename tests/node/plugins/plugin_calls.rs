//! The settings for name resolution apply to the calls of plugins and to the database, as they do to services.

use std::net::UdpSocket;

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};

#[test]
fn plugins_and_the_database_use_the_hosts_file_and_prefer_ipv4() {
    let hosts = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&hosts, "::1 localhost logs.test\n127.0.0.1 localhost logs.test database.test\n").unwrap();
    let mut settings = settings_of(&Server::shared().create_database());
    settings.push(("pg_host".to_owned(), "database.test".to_owned()));
    settings.push(("dns_hostsfile".to_owned(), hosts.path().display().to_string()));
    let mut node = Node::started(settings);

    let (logs, datagrams) = (Backend::responding_ok(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let endpoint = format!("http://logs.test:{}/", logs.address.port());
    node.admin_ok("POST", "/routes", &json!({"paths": ["/"]}));
    node.admin_ok("POST", "/plugins", &json!({"name": "http-log", "config": {"http_endpoint": endpoint}}));
    let port = datagrams.local_addr().unwrap().port();
    node.admin_ok("POST", "/plugins", &json!({"name": "udp-log", "config": {"host": "localhost", "port": port}}));
    node.get(node.proxy, "/").unwrap();

    node.wait_for("http-log sent nothing", START_LIMIT, |_| logs.request_count() > 0);
    datagrams.set_read_timeout(Some(START_LIMIT)).unwrap();
    assert!(datagrams.recv(&mut [0; 8192]).expect("udp-log sends a datagram") > 0);
}
