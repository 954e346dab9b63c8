//! The plugin `acme` against Pebble, the test authority of Let's Encrypt. Pebble, its name server and the port at which
//! it validates are on the loopback address, and every config names Pebble in `api_uri`.

use std::fs::{self, File};
use std::io::{BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};
use tempfile::TempDir;
use tidegate_plugins::security::issuance::config::AcmeConfig;
use tidegate_plugins::security::issuance::records::{NameRecord, account_key, challenge_token, name_key};
use tidegate_snapshot::acme::ManagedCertificate;

use crate::harness::backend::{Backend, read_head};
use crate::harness::fleet::{Fleet, node_name};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, Running, START_LIMIT, free_address, settings_of, start_all};
use crate::harness::requests;
use crate::harness::tcp_relay::TcpRelay;
use crate::harness::{curl, tools};

const NAME: &str = "shop.test";

/// A running Pebble with its name server, for which all names have the address 127.0.0.1.
struct Pebble {
    _processes: Vec<Running>,
    folder: TempDir,
    address: SocketAddr,
    management: SocketAddr,
    port_80: Arc<ValidationPort>,
    _forwarder: Backend,
}

/// Passes Pebble's validations to servers in turn, and holds them while there are none.
#[derive(Default)]
struct ValidationPort {
    targets: Mutex<Vec<SocketAddr>>,
    opened: Condvar,
    arrived: AtomicUsize,
}

impl ValidationPort {
    fn lead_to(&self, targets: impl IntoIterator<Item = SocketAddr>) {
        *self.targets.lock().unwrap() = targets.into_iter().collect();
        self.opened.notify_all();
    }

    fn forward(&self, mut client: TcpStream) -> Option<u64> {
        let head = read_head(&mut BufReader::new(client.try_clone().ok()?))?;
        let number = self.arrived.fetch_add(1, Ordering::SeqCst);
        let targets =
            self.opened.wait_while(self.targets.lock().unwrap(), |targets| targets.is_empty()).unwrap().clone();
        let mut server = TcpStream::connect(targets[number % targets.len()]).ok()?;
        write!(server, "{}\r\nHost: {NAME}\r\nConnection: close\r\n\r\n", head.text.lines().next()?).ok()?;
        std::io::copy(&mut server, &mut client).ok()
    }
}

impl Pebble {
    /// Starts an authority whose certificates are valid for `life_s`.
    fn started(life_s: u64) -> Self {
        Self::start(tools::program("pebble"), life_s)
    }

    /// Builds and starts a release with renewal information, and with the profile `shortlived`.
    fn recent() -> Self {
        let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let (program, toolchain) = (temporary.join("pebble"), temporary.join("go-toolchain/bin/go"));
        let mut build = Command::new(if toolchain.exists() { toolchain } else { tools::program("go") });
        build.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/counterparts/go/pebble"));
        build.args(["build", "-buildvcs=false", "-o"]).arg(&program).arg("github.com/letsencrypt/pebble/v2/cmd/pebble");
        let built = build.output().unwrap();
        assert!(built.status.success(), "Go cannot build Pebble: {}", String::from_utf8_lossy(&built.stderr));
        Self::start(program, DAYS_90_S)
    }

    fn start(program: PathBuf, life_s: u64) -> Self {
        let dns_program = tools::program("pebble-challtestsrv");
        let (folder, port_80) = (tempfile::tempdir().unwrap(), Arc::<ValidationPort>::default());
        let port = port_80.clone();
        let forwarder = Backend::with_handler(move |client| _ = port.forward(client));
        let [address, management, dns, dns_management, unused] = [(); 5].map(|()| free_address());
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "Authority of Pebble's API");
        let (authority, key) =
            (CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(), KeyPair::generate().unwrap());
        let own = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap().signed_by(&key, &authority).unwrap();
        let config = json!({"pebble": {
            "listenAddress": address.to_string(), "managementListenAddress": management.to_string(),
            "certificate": "own.pem", "privateKey": "own.key", "certificateValidityPeriod": life_s,
            "httpPort": forwarder.address.port(), "tlsPort": unused.port(), "retryAfter": {"authz": 1, "order": 1},
            "profiles": {"default": {"validityPeriod": life_s}, "shortlived": {"validityPeriod": SHORT_LIFE_S}},
        }});
        let files = [
            ("api.pem", authority.pem()),
            ("own.pem", own.pem()),
            ("own.key", key.serialize_pem()),
            ("config", config.to_string()),
        ];
        files.iter().for_each(|(name, text)| fs::write(folder.path().join(name), text).unwrap());
        let spawn = |program, log: &str, arguments: &str| {
            let (mut command, log) = (Command::new(program), File::create(folder.path().join(log)).unwrap());
            command
                .env_clear()
                .env("PEBBLE_VA_NOSLEEP", "1")
                .env("PEBBLE_AUTHZREUSE", "0")
                .env("PEBBLE_WFE_NONCEREJECT", "0");
            command.args(arguments.split(' ')).current_dir(folder.path());
            Running(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap())
        };
        let only_dns =
            format!("-dns01={dns} -management={dns_management} -defaultIPv6= -http01= -https01= -tlsalpn01=");
        let processes = vec![
            spawn(dns_program, "dns.log", &only_dns),
            spawn(program, "log", &format!("-config=config -dnsserver={dns}")),
        ];
        let (pebble, start) = (
            Self { folder, address, management, _processes: processes, port_80, _forwarder: forwarder },
            Instant::now(),
        );
        while [address, management, dns_management].iter().any(|address| TcpStream::connect(address).is_err()) {
            assert!(start.elapsed() < START_LIMIT, "Pebble does not start: {}", pebble.log());
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        let root = curl::fetch(&format!("https://{management}/roots/0"), &[]);
        fs::write(pebble.folder.path().join("root.pem"), root.body).unwrap();
        pebble
    }

    /// Returns the setting with which a node trusts Pebble's API.
    fn trust(&self) -> (String, String) {
        ("lua_ssl_trusted_certificate".to_owned(), self.folder.path().join("api.pem").display().to_string())
    }

    /// Returns a plugin for `NAME` and the names below it.
    fn plugin(&self) -> Value {
        json!({"name": "acme", "config": {
            "api_uri": format!("https://{}/dir", self.address), "account_email": "ops@example.test",
            "domains": [NAME, format!("*.{NAME}")], "cert_type": "ecc",
        }})
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).unwrap()
    }

    /// Returns the numbers of accounts and of orders.
    fn totals(&self) -> (usize, usize) {
        (self.log().matches("accounts in memory").count(), self.log().matches("Added order").count())
    }

    /// Whether curl accepts the certificate that a node serves for `name`, with Pebble's root alone.
    fn is_trusted(&self, node: &Node, name: &str) -> bool {
        let (mut command, port) = (curl::command(), node.proxytls.port());
        command.args([
            "--no-insecure",
            "--resolve",
            &format!("{name}:{port}:127.0.0.1"),
            &format!("https://{name}:{port}/"),
        ]);
        command.arg("--cacert").arg(self.folder.path().join("root.pem")).output().unwrap().status.success()
    }
}

/// Returns what `GET /acme/names` shows of a name, or null.
fn state(node: &Node, name: &str) -> Value {
    let names = node.read("/acme/names");
    names["data"].as_array().unwrap().iter().find(|shown| shown["host"] == name).cloned().unwrap_or_default()
}

fn store_plugin(node: &Node, plugin: &Value) {
    node.admin_ok("PUT", "/plugins/0ac3e000-0000-4000-8000-000000000000", plugin);
}

fn order(node: &Node, name: &str) -> (u16, String) {
    let response = node.admin("POST", "/acme", &json!({"host": name})).unwrap();
    (response.status, response.text())
}

/// Five nodes with `settings` get a new name. The node that orders is killed before the validation, and then all restart.
fn five_nodes_make_one_order(pebble: &Pebble, settings: &[(String, String)], configure: impl FnOnce(&mut Node)) {
    let mut fleet = Fleet::new(5, |_| [settings, &[pebble.trust()]].concat());
    start_all(&mut fleet.nodes);
    configure(&mut fleet.nodes[0]);
    fleet.until("there is no validation", |_| pebble.port_80.arrived.load(Ordering::SeqCst) > 0);
    let first = state(&fleet.nodes[0], NAME);
    let killed = (0..5).find(|node| first["node"] == node_name(*node)).unwrap_or_else(|| panic!("{first}"));
    fleet.nodes[killed].kill();
    let others = || (0..5).filter(move |node| *node != killed);
    pebble.port_80.lead_to(others().map(|node| fleet.nodes[node].proxy));
    fleet.until("no other node completes the order", |fleet| {
        others().all(|node| state(&fleet.nodes[node], NAME)["state"] == "valid")
    });
    fleet.until("a node lacks the certificate", |fleet| {
        others().all(|node| pebble.is_trusted(&fleet.nodes[node], NAME))
    });
    let finished = state(&fleet.nodes[others().next().unwrap()], NAME);
    assert!(finished["node"].is_string() && finished["node"] != first["node"], "{finished}");
    assert_eq!(pebble.totals(), (1, 1));

    others().for_each(|node| fleet.nodes[node].kill());
    start_all(&mut fleet.nodes);
    pebble.port_80.lead_to(fleet.nodes.iter().map(|node| node.proxy));
    // The order for a second name shows that the restarted nodes would act.
    let second = format!("www.{NAME}");
    let response = fleet.admin(killed, "POST", "/acme", json!({"host": second}));
    assert_eq!(response.status, 201, "{}", response.text());
    for name in [NAME, &second] {
        fleet.until("a node lacks a certificate", |fleet| fleet.nodes.iter().all(|node| pebble.is_trusted(node, name)));
    }
    assert_eq!(pebble.totals(), (1, 2));
}

const DAYS_90_S: u64 = 90 * 86_400;
const SHORT_LIFE_S: u64 = 160 * 3_600;

/// Nothing in the sample is due, so the node does not call the authority that it names.
#[test]
fn accounts_orders_and_certificates_of_the_first_format_are_read() {
    let text = include_str!("../../releases/acme-1.json");
    let sample: serde_json::Map<String, Value> = serde_json::from_str(text).unwrap();
    let value = |key: &str| sample[key]["value"].as_str().unwrap();
    let names = [("failing.test", "failing"), ("ordering.test", "ordering"), ("valid.test", "valid")];
    let config = json!({
        "api_uri": "https://127.0.0.1:23140/dir", "account_email": "ops@example.test",
        "domains": names.map(|(name, _)| name),
    });
    let read = AcmeConfig::read(config.as_object().unwrap()).unwrap();
    assert!(serde_json::from_str::<instant_acme::AccountCredentials>(value(&account_key(&read))).is_ok());
    for (name, _) in names {
        let stored = value(&name_key(name));
        let record = json!(NameRecord::read(Some(stored), &read));
        let stored: serde_json::Map<String, Value> = serde_json::from_str(stored).unwrap();
        assert!(stored.iter().all(|(member, value)| record[member] == *value), "{record}");
    }

    let file = json!({"_format_version": "3.0", "plugins": [{"name": "acme", "config": config}]}).to_string();
    let mut node = Node::new([("database", "off"), ("declarative_config_string", &file)]);
    fs::write(node.prefix().join("acme.json"), text).unwrap();
    node.start_ready();
    assert_eq!(names.map(|(name, _)| state(&node, name)["state"].take()), names.map(|(_, state)| json!(state)));
    let shown = node.read("/acme/certificates/valid.test");
    assert!(shown["data"]["issuer_cn"].as_str().unwrap().starts_with("Pebble"), "{shown}");
    let (key, token) = sample.keys().find_map(|key| Some((key, challenge_token(key)?))).unwrap();
    assert_eq!(node.get(node.proxy, &format!("/.well-known/acme-challenge/{token}")).unwrap().text(), value(key));
}

mod interop {
    use super::*;

    #[test]
    #[ignore = "suite compatibility: waits until the nodes have lost the killed one"]
    fn five_nodes_without_a_shared_store_make_one_order() {
        let pebble = Pebble::started(DAYS_90_S);
        five_nodes_make_one_order(&pebble, &[], |node| store_plugin(node, &pebble.plugin()));
    }

    #[test]
    #[ignore = "suite compatibility: waits until the nodes have lost the killed one"]
    fn five_nodes_with_postgres_make_one_order() {
        let pebble = Pebble::started(DAYS_90_S);
        let settings = settings_of(&Server::shared().create_database());
        five_nodes_make_one_order(&pebble, &settings, |node| store_plugin(node, &pebble.plugin()));
    }

    #[test]
    #[ignore = "suite compatibility: waits until the nodes have lost the killed one"]
    fn five_nodes_that_start_with_a_file_make_one_order() {
        let pebble = Pebble::started(DAYS_90_S);
        let file = json!({"_format_version": "3.0", "plugins": [pebble.plugin()]}).to_string();
        let settings = [("database".to_owned(), "off".to_owned()), ("declarative_config_string".to_owned(), file)];
        five_nodes_make_one_order(&pebble, &settings, |_| {});
    }

    #[test]
    fn a_request_for_an_order_fails_only_during_an_outage_of_the_database() {
        let pebble = Pebble::started(DAYS_90_S);
        let database = Server::shared().create_database();
        let forwarder = TcpRelay::to(database.port);
        let own = [("pg_port".to_owned(), forwarder.port.to_string()), pebble.trust()];
        let mut node = Node::started([settings_of(&database), own.into()].concat());
        pebble.port_80.lead_to([node.proxy]);
        let mut plugin = pebble.plugin();
        plugin["config"]["domains"] = json!(["*.test"]);
        store_plugin(&node, &plugin);
        forwarder.close();
        let (status, text) = order(&node, NAME);
        assert!(status == 500 && text.contains("database"), "{status}: {text}");
        forwarder.open();
        node.wait_for("the database stays unreachable", START_LIMIT, |node| {
            node.read("/status")["database"]["reachable"] == true
        });
        let target = format!("/acme?host={NAME}");
        let response = requests::send(node.admin, "POST", &target, &[], "");
        assert_eq!(response.status, 201, "{}", response.text());
    }

    #[test]
    fn a_failure_is_reported_and_its_pause_survives_a_restart() {
        let pebble = Pebble::started(DAYS_90_S);
        let (mut node, stranger) = (Node::started([pebble.trust()]), Backend::responding_ok());
        let get = |node: &Node, path: &str| node.get(node.admin, path).unwrap();
        assert_eq!((get(&node, "/acme/certificates").status, order(&node, NAME).0), (404, 404));
        pebble.port_80.lead_to([node.status]);
        let plugin = node.admin_ok("POST", "/plugins", &pebble.plugin());
        node.wait_for("the order does not fail", START_LIMIT, |node| state(node, NAME)["state"] == "failing");
        let failed = state(&node, NAME);
        assert!(failed["last_error"].as_str().unwrap().contains("Non-200 status"), "{failed}");
        assert!(
            get(&node, "/metrics")
                .text()
                .contains(&format!("tidegate_acme_failures{{host=\"{NAME}\",domain=\"{NAME}\"}} 1"))
        );
        assert!(get(&node, "/console/config/certificates").text().contains("the authority reports"));

        node.restart_with("log_level", "info");
        pebble.port_80.lead_to([node.proxy]);
        assert_eq!(state(&node, NAME), failed);
        let (status, text) = order(&node, NAME);
        assert!(status == 500 && text.contains("please try again in"), "{text}");
        assert_eq!([order(&node, "other.test").0, order(&node, "shop.test:80").0], [400, 400]);

        // The failing name delays no other, and a certificate of the operator is left alone.
        let own = rcgen::generate_simple_self_signed(["own.shop.test".to_owned()]).unwrap();
        let own = json!({"cert": own.cert.pem(), "key": own.signing_key.serialize_pem(), "snis": ["own.shop.test"]});
        node.admin_ok("POST", "/certificates", &own);
        let hosts = ["api.shop.test", "own.shop.test", "*.wild.shop.test", "other.test"];
        node.admin_ok("POST", "/services", &json!({"name": "s", "url": stranger.url()}));
        node.admin_ok("POST", "/services/s/routes", &json!({"hosts": hosts}));
        node.wait_for("the route gets no certificate", START_LIMIT, |node| pebble.is_trusted(node, hosts[0]));
        assert_eq!((&state(&node, hosts[1])["state"], order(&node, hosts[1]).0), (&json!("own_certificate"), 400));
        assert_eq!(pebble.totals(), (1, 2));

        let config = json!({"config": {"fail_backoff_minutes": 0, "cert_type": "rsa", "rsa_key_size": 2048}});
        node.admin_ok("PATCH", &format!("/plugins/{}", plugin["id"].as_str().unwrap()), &config);
        node.wait_for("the name is not tried again", START_LIMIT, |node| pebble.is_trusted(node, NAME));
        let shown = get(&node, &format!("/acme/certificates/{NAME}")).json().unwrap()["data"].take();
        assert_eq!(
            [&shown["pubkey_type"], &shown["valid"], &shown["last_error"]],
            [&json!("rsaEncryption"), &json!(true), &Value::Null]
        );
        assert_eq!(get(&node, "/acme/certificates?invalid_only=true").json().unwrap(), json!({"data": []}));
        assert_eq!(get(&node, &format!("/snis/{NAME}")).json().unwrap()["tags"], json!(["managed-by-acme"]));
    }

    #[test]
    #[ignore = "suite compatibility: builds Pebble"]
    fn orders_have_the_profile_and_advice_renews_beyond_the_weekly_limit() {
        let pebble = Pebble::recent();
        let (mut node, mut plugin) = (Node::started([pebble.trust()]), pebble.plugin());
        pebble.port_80.lead_to([node.proxy]);
        (plugin["config"]["profile"], plugin["config"]["fail_backoff_minutes"]) = (json!("short"), json!(0));
        store_plugin(&node, &plugin);
        let unknown = "the authority does not offer the profile \"short\": set profile to one of default, shortlived";
        node.wait_for("the profile is not refused", START_LIMIT, |node| state(node, NAME)["last_error"] == unknown);
        plugin["config"]["profile"] = json!("shortlived");
        store_plugin(&node, &plugin);
        while pebble.totals().1 < 4 {
            order(&node, NAME);
        }
        let stored = |node: &Node| node.read("/certificates")["data"][0]["cert"].take();
        let fourth = stored(&node);
        let read = ManagedCertificate::read(fourth.as_str().unwrap()).unwrap();
        assert!((read.not_after_s - read.not_before_s).unsigned_abs().abs_diff(SHORT_LIFE_S) <= 1);

        let window = json!({"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}});
        let advice = json!({"Certificate": fourth, "ARIResponse": window.to_string()}).to_string();
        assert_eq!(
            curl::fetch(&format!("https://{}/set-renewal-info/", pebble.management), &["-d", &advice]).status,
            200
        );
        node.admin_ok("PATCH", "/acme", &Value::Null);
        node.wait_for("there is no renewal", START_LIMIT, |node| stored(node) != fourth);
        assert_eq!(pebble.totals(), (1, 5));
        assert!(pebble.log().contains("is a replacement of"), "{}", pebble.log());
    }

    #[test]
    #[ignore = "suite compatibility: waits until half of a certificate's life has passed"]
    fn a_certificate_is_renewed_in_place_before_it_expires() {
        let pebble = Pebble::started(20);
        let mut node = Node::started([pebble.trust()]);
        pebble.port_80.lead_to([node.proxy]);
        node.admin_ok("POST", "/plugins", &pebble.plugin());
        node.wait_for("there is no certificate", START_LIMIT, |node| state(node, NAME)["state"] == "valid");
        let first = state(&node, NAME);
        assert!(first["next_attempt_at"].as_i64() < first["expires_at"].as_i64(), "{first}");
        node.wait_for("there is no renewal", START_LIMIT, |node| {
            state(node, NAME)["expires_at"] != first["expires_at"]
        });
        assert_eq!(node.read("/certificates")["data"].as_array().unwrap().len(), 1);
        assert_eq!(pebble.totals(), (1, 2));
    }
}
