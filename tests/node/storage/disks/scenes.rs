//! Makes nodes write each of their files, first on a healthy disk where that is possible, and then on a failing one.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use uuid::Uuid;

use crate::commands::hand_over::shop;
use crate::harness::backend::{Backend, response};
use crate::harness::curl;
use crate::harness::fleet::{Fleet, SECRET};
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, free_address, free_addresses, settings_of};
use crate::harness::requests;
use crate::lua::plugin_folder::add_route;
use crate::rate_limits::usage::{admitted, configuration};
use crate::rollouts;
use crate::scenario::client::Response;
use crate::storage::disks::faulty_disk::{Fault, FaultyDisk, wait, wait_for_file};

/// Creates an authority, a client certificate that names the CRL `$1`, that CRL, and the next one with the date `$2`,
/// which revokes another certificate.
const CREATE_LISTS: &str = r#"
new="-x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
openssl req $new -subj /CN=Clients -keyout ca.key -out ca.pem
openssl req $new -subj /CN=ann -CA ca.pem -CAkey ca.key -keyout - \
    -addext basicConstraints=CA:false -addext "crlDistributionPoints=URI:$1" > ann.pem
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ncertificate=ca.pem\nprivate_key=ca.key\ndefault_md=sha256\n' > ca.cnf
touch index
list() { openssl ca -config ca.cnf -gencrl -crldays 1 -crl_lastupdate $(date -u -d "$1" +%Y%m%d%H%M%SZ) -out $2; }
list '2 hours ago' list.pem
printf 'R\t491231000000Z\t200101000000Z\t01\tunknown\t/CN=bob\n' > index
list "$2" next.pem
"#;

pub fn traffic(disk: &mut FaultyDisk<'_>) {
    let provider = serving(|| json!({"issuer": "provider"}).to_string());
    let visit = |node: &Node, consumer: &str| {
        node.admin_ok("POST", "/config", &shop(&provider, consumer));
        let cookie = log_in(node, consumer);
        // On a failing disk, the results of these two may be errors.
        send(node, "POST", "/shop?session_logout", ("Cookie", &cookie));
        node.admin("POST", &format!("/consumers/{consumer}/usage/credit"), &json!({"amount": 3})).unwrap();
        cookie
    };
    let mut node = started(disk.attach(without_database()));
    let before = visit(&node, "ann");
    disk.wait_for_files(&mut node);

    disk.fail(&node);
    let during = visit(&node, "bob");
    disk.expect_problems(&mut node);
    let live = log_in(&node, "ann");
    disk.expect_problems_until_repair(&mut node);

    node.restart_with("declarative_config_string", &shop(&provider, "bob").to_string());
    let status = |cookie: String| send(&node, "GET", "/shop", ("Cookie", &cookie)).status;
    assert_eq!([before, during, live].map(status), [401, 401, 200]);
    for consumer in ["ann", "bob"] {
        let usage = node.read(&format!("/usage?consumer={consumer}"));
        assert_eq!(usage["data"][0]["credit"], 3, "{usage}");
    }
}

pub fn marked_target(disk: &mut FaultyDisk<'_>) {
    let checks = json!({"passive": {"unhealthy": {"timeouts": 9}}});
    let upstream = json!({"name": "pool", "healthchecks": checks, "targets": [{"target": "127.0.0.1:9"}]});
    let mark = |node: &Node, health: &str| {
        node.admin_ok("PUT", &format!("/upstreams/pool/targets/127.0.0.1:9/{health}"), &Value::Null);
    };
    let mut node = started(disk.attach(without_database()));
    node.admin_ok("POST", "/config", &json!({"_format_version": "3.0", "upstreams": [upstream]}));
    wait(&mut node, "the upstream is not in use", |node| {
        node.read("/upstreams/pool/health")["data"][0]["health"] == "HEALTHY"
    });
    mark(&node, "healthy");
    disk.wait_for_files(&mut node);

    disk.fail(&node);
    mark(&node, "unhealthy");
    disk.expect_problems_until_repair(&mut node);
}

pub fn plan_with_messages(disk: &mut FaultyDisk<'_>) {
    let backend = Backend::with_handler(drop);
    let visit = |node: &Node, consumer: &str, day: u8| {
        let notify = json!({"url": backend.url(), "secret": "whsec_a2V5"});
        let plan = json!({"limits": [{"limit": 0, "period": "month"}], "anchor": "consumer", "notify": notify});
        let mut file = configuration(&backend, json!([{"name": "quota", "config": plan}]));
        file["consumers"][0]["tags"] = json!([format!("billing-day:{day}")]);
        node.admin_ok("POST", "/config", &file);
        assert_eq!(admitted(node, "/a", consumer, 1), 0);
    };
    let mut node = started(disk.attach(without_database()));
    visit(&node, "ann", 5);
    disk.wait_for_files(&mut node);

    disk.fail(&node);
    visit(&node, "bob", 6);
    disk.expect_problems_until_repair(&mut node);
}

pub fn unsaved_logout(disk: &mut FaultyDisk<'_>) {
    let provider = serving(|| json!({"issuer": "provider"}).to_string());
    let mut node = started(disk.attach(without_database()));
    node.admin_ok("POST", "/config", &shop(&provider, "issuer"));
    let obstacle = node.prefix().join("sessions.new");
    fs::create_dir(&obstacle).unwrap();

    disk.fail(&node);
    send(&node, "POST", "/shop?session_logout", ("Cookie", &log_in(&node, "ann")));
    disk.expect_problems(&mut node);

    disk.repair();
    fs::remove_dir(obstacle).unwrap();
    disk.expect_recovery(&mut node);
}

pub fn change_of_entities(disk: &mut FaultyDisk<'_>) {
    let mut node = started(disk.attach(Node::new([("database", "embedded")])));
    node.admin_ok("PUT", "/consumers/before", &json!({}));

    disk.fail(&node);
    assert!(!node.admin("PUT", "/consumers/during", &json!({})).is_ok_and(|response| response.status < 500));
    disk.expect_problems(&mut node);

    disk.repair();
    node.admin_ok("PUT", "/consumers/after", &json!({}));
    disk.expect_recovery(&mut node);

    node.kill();
    started(node).read("/consumers/before");
}

pub fn strict_limit_and_rollout(disk: &mut FaultyDisk<'_>) {
    let backend = Backend::responding_ok();
    let mut node = started(disk.attach(Node::new([("database", "embedded")])));
    let limit =
        json!({"year": 100, "policy": "cluster", "guarantee": "strict", "limit_by": "header", "header_name": "X-Who"});
    add_route(&node, "shop", &backend.url(), &[("rate-limiting", limit)]);
    rollouts::fill(&node, "next", &[("PATCH /services/shop", json!({"retries": 1}))]);
    rollouts::start(&node, "next", json!([{"seconds": 600}]));
    disk.wait_for_files(&mut node);
    wait(&mut node, "the node has no rights", |node| send(node, "GET", "/shop", ("X-Who", "ann")).status == 200);

    disk.fail(&node);
    send(&node, "GET", "/shop", ("X-Who", "bob"));
    node.admin_ok("POST", "/rollouts/next/abort", &json!({}));
    disk.expect_problems_until_repair(&mut node);
}

pub fn move_to_older_database(disk: &mut FaultyDisk<'_>) {
    let newer = Server::shared().create_database();
    let older = Server::shared().create_database();
    let mut node = started(disk.attach(Node::new(settings_of(&newer))));
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    node.stop(START_LIMIT);

    disk.fail(&node);
    for (name, value) in settings_of(&older) {
        node.change_setting(&name, &value);
    }
    disk.expect_problems_until_repair(&mut started(node));
}

pub fn change_in_postgres(disk: &mut FaultyDisk<'_>) {
    let database = Server::shared().create_database();
    let mut node = started(disk.attach(Node::new(settings_of(&database))));
    wait_for_file(&mut node, "postgres.snapshot");
    node.admin_ok("PUT", "/consumers/ann", &json!({}));
    disk.wait_for_files(&mut node);

    disk.fail(&node);
    node.admin_ok("PUT", "/consumers/bob", &json!({}));
    disk.expect_problems_until_repair(&mut node);
}

pub fn certificates_of_a_peer(disk: &mut FaultyDisk<'_>) {
    let authority = format!("https://{}/dir", free_address());
    let acme = json!({"api_uri": authority, "account_email": "ops@example.test", "domains": ["valid.test"]});
    let file = json!({"_format_version": "3.0", "plugins": [{"name": "acme", "config": acme}]}).to_string();
    let settings = [("database", "off"), ("declarative_config_string", &file)];
    let mut fleet = Fleet::new(2, |_| settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());

    let seed = fleet.nodes.remove(0);
    fs::write(seed.prefix().join("acme.json"), include_str!("../../../releases/acme-1.json")).unwrap();
    let _seed = started(seed);

    let node = disk.attach(fleet.nodes.remove(0));
    fs::write(node.prefix().join("acme.json"), "{}").unwrap();
    disk.fail(&node);
    disk.expect_problems_until_repair(&mut started(node));
}

pub fn joining(disk: &mut FaultyDisk<'_>) {
    let mut fleet = Fleet::new(2, |_| vec![("database".to_owned(), "embedded".to_owned())]);
    let seed = started(fleet.nodes.remove(0));

    let node = disk.attach(fleet.nodes.remove(0));
    let earlier_files = [
        ("admitted", Uuid::new_v4().to_string()),
        ("cluster_id", Uuid::now_v7().to_string()),
        ("peers.json", json!({"seeds": [], "peers": []}).to_string()),
    ];
    for (name, content) in earlier_files {
        fs::write(node.prefix().join(name), content).unwrap();
    }

    disk.fail(&node);
    let mut node = started(node);
    disk.expect_problems_until_repair(&mut node);
    let cluster_id = |node: &Node| fs::read_to_string(node.prefix().join("cluster_id")).unwrap();
    assert_eq!(cluster_id(&node), cluster_id(&seed));
}

/// The first list is two hours old, and the next one has the date `date`.
pub fn next_revocation_list(disk: &mut FaultyDisk<'_>, date: &str) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let served = path("list.pem");
    let lists = serving(move || fs::read_to_string(&served).unwrap());
    let arguments = ["-ec", CREATE_LISTS, "sh", &lists.url(), date];
    let created = Command::new("sh").args(arguments).current_dir(folder.path()).output().unwrap();
    assert!(created.status.success(), "{created:?}");

    let mut node = started(disk.attach(Node::new([("database", "embedded")])));
    let authority =
        node.admin_ok("POST", "/ca_certificates", &json!({"cert": fs::read_to_string(path("ca.pem")).unwrap()}));
    let config = json!({"ca_certificates": [authority["id"]], "skip_consumer_lookup": true, "cert_cache_ttl": 1});
    add_route(&node, "shop", &lists.url(), &[("mtls-auth", config)]);
    let url = format!("https://{}/shop", node.proxytls);
    let visit = || assert_eq!(curl::fetch(&url, &["--cert", path("ann.pem").to_str().unwrap()]).status, 200);
    visit();
    wait_for_file(&mut node, "revocation-lists/*.crl");

    disk.fail(&node);
    fs::rename(path("next.pem"), path("list.pem")).unwrap();
    visit();
    disk.expect_problems_until_repair(&mut node);
}

pub fn commands(disk: &mut FaultyDisk<'_>) {
    let node = disk.attach(without_database());
    let pid_file = node.prefix().join("pids/tidegate.pid");
    fs::create_dir(node.prefix().join("pids")).unwrap();
    fs::write(&pid_file, "").unwrap();

    disk.fail(&node);
    let mut node = started(node);
    disk.expect_problems_until_repair(&mut node);

    assert_eq!(fs::read_to_string(pid_file).unwrap(), format!("{}\n", node.pid()));
    let reloaded = node.command("reload").output().unwrap();
    assert!(reloaded.status.success(), "{reloaded:?}");
}

/// The process that writes the file has no status listener any more.
pub fn request_after_a_hand_over(disk: &mut FaultyDisk<'_>) {
    let mut node = disk.attach(Node::new([("database", "off"), shop::LONG_DRAIN]));
    node.change_setting("declarative_config_string", &shop::configuration(&node, 1));
    let mut node = node.into_ready();
    let mut upload = shop::upload(&node);
    node.change_setting("real_ip_recursive", "on");
    let reloaded = node.command("reload").output().unwrap();
    assert!(reloaded.status.success(), "{reloaded:?}");

    disk.fail(&node);
    assert_eq!(upload.ask(""), "HTTP/1.1 200 OK");
    drop(upload);
    disk.expect_log(&mut node);
    disk.repair();
    shop::assert_counted(&mut node, 1, 2);
}

pub fn next_incarnation(disk: &mut FaultyDisk<'_>) {
    let mut node = disk.attach(without_database());
    fs::write(node.prefix().join("incarnation"), "1\n").unwrap();

    disk.fail(&node);
    if disk.fault == Fault::Hanging {
        node.start();
        disk.expect_failed_start(&mut node);
        disk.repair();
        node.wait_ready(START_LIMIT);
    } else {
        disk.expect_problems_until_repair(&mut started(node));
    }
}

/// A node cannot run without these files.
pub fn first_start(disk: &mut FaultyDisk<'_>) {
    let mut node = disk.attach(Node::new([("database", "off"), ("cluster_secret", SECRET)]));
    node.change_setting("cluster_listen", &free_addresses(1)[0].to_string());
    for listener in ["admin_listen", "admin_gui_listen", "status_listen"] {
        node.change_setting(listener, &format!("{} ssl", free_address()));
    }

    disk.fail(&node);
    node.start();
    disk.expect_failed_start(&mut node);
}

pub fn without_database() -> Node {
    let file = json!({"_format_version": "3.0", "consumers": [{"username": "nobody"}]}).to_string();
    Node::new([("database", "off"), ("declarative_config_string", &file)])
}

/// Returns a configuration in which requests to `/shop` use a key, get a session, and are counted and metered.
fn shop(provider: &Backend, realm: &str) -> Value {
    let consumer =
        |name: &str| json!({"username": name, "keyauth_credentials": [{"key": name}], "acls": [{"group": "buyers"}]});
    let plugins = json!([
        {"name": "session", "config": {"secret": "secret"}},
        {"name": "key-auth", "config": {"anonymous": "nobody"}},
        {"name": "acl", "config": {"allow": ["buyers"]}},
        {"name": "rate-limiting", "config": {"year": 100, "policy": "cluster"}},
        {"name": "metering"},
    ]);
    let login = json!({"issuer": format!("{}/{realm}", provider.url()), "auth_methods": ["bearer"]});
    json!({
        "_format_version": "3.0",
        "consumers": [consumer("ann"), consumer("bob"), {"username": "nobody"}],
        "services": [{"name": "shop", "url": provider.url(), "routes": [
            {"name": "shop", "paths": ["/shop"], "plugins": plugins},
            {"name": "staff", "paths": ["/staff"], "plugins": [{"name": "openid-connect", "config": login}]},
        ]}],
    })
}

/// Returns the cookie of a new session.
fn log_in(node: &Node, key: &str) -> String {
    let response = send(node, "GET", "/shop", ("apikey", key));
    assert_eq!(response.status, 200);
    response.header("set-cookie").unwrap().split(';').next().unwrap().to_owned()
}

fn send(node: &Node, method: &str, path: &str, (name, value): (&str, &str)) -> Response {
    requests::send(node.proxy, method, path, &[(name, value)], "")
}

/// As `Node::into_ready`, with fewer requests, because many nodes start at once.
fn started(mut node: Node) -> Node {
    node.start();
    let is_ready = |node: &Node| node.get(node.status, "/status/ready").is_ok_and(|response| response.status == 200);
    wait(&mut node, "the node is not ready", is_ready);
    node
}

fn serving(body: impl Fn() -> String + Send + Sync + 'static) -> Backend {
    Backend::answering(move |_| response(200, "Connection: close\r\n", &body()))
}
