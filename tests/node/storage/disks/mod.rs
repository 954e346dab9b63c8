//! Each declared file of a node on a full, a read-only and a hanging disk: a problem names it, and it keeps its content.

mod faulty_disk;
mod scenes;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io, thread};

use serde_json::{Value, json};
use tidegate_base::node_files::NODE_FILES;

use crate::commands::any_node::{expect_everywhere, expect_health};
use crate::harness::backend::Backend;
use crate::harness::fleet::Fleet;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::tools;
use crate::lua::plugin_folder::add_route;
use crate::storage::disks::faulty_disk::{Fault, FaultyDisk, problems, wait};

/// Files, and a scene in which a node has to write them.
type Row = (&'static [&'static str], fn(&mut FaultyDisk<'_>));

const TABLE: &[Row] = &[
    (
        &["counts", "credits.json", "declarative.snapshot", "key-uses", "openid-connect/*.json", "sessions", "usage/*"],
        scenes::traffic,
    ),
    (&["billing-anchors.json", "quota-messages.json"], scenes::plan_with_messages),
    (&["target-health.json"], scenes::marked_target),
    (&["sessions.incomplete"], scenes::unsaved_logout),
    (&["tidegate.redb"], scenes::change_of_entities),
    (&["leases", "rollouts.json", "strict.json"], scenes::strict_limit_and_rollout),
    (&["postgres.snapshot", "replaced-*.yml"], scenes::move_to_older_database),
    (&["postgres.changes"], scenes::change_in_postgres),
    (&["acme.json"], scenes::certificates_of_a_peer),
    (&["admitted", "cluster_id", "peers.json"], scenes::joining),
    (&["revocation-lists/*.crl"], |disk| scenes::next_revocation_list(disk, "1 hour ago")),
    (&["revocation-lists/*.older.crl"], |disk| scenes::next_revocation_list(disk, "3 hours ago")),
    (&["revocation-lists/*.partial.crl"], |disk| scenes::next_revocation_list(disk, "2 hours")),
    (&["pids/listeners.json", "pids/tidegate.control", "pids/tidegate.pid"], scenes::commands),
    (&["late-counts/*", "late-counts/*.held"], scenes::request_after_a_hand_over),
    (&["incarnation"], scenes::next_incarnation),
    (&["endpoint_key"], scenes::first_start),
    (&["node_id"], scenes::first_start),
    (&["ssl/admin-default.crt"], scenes::first_start),
    (&["ssl/admin-default.key"], scenes::first_start),
    (&["ssl/admin_gui-default.crt"], scenes::first_start),
    (&["ssl/admin_gui-default.key"], scenes::first_start),
    (&["ssl/proxy-default.crt"], scenes::first_start),
    (&["ssl/proxy-default.key"], scenes::first_start),
    (&["ssl/status-default.crt"], scenes::first_start),
    (&["ssl/status-default.key"], scenes::first_start),
];

/// Compiles `faults.c` in `folder`, and returns the library.
fn build_library(folder: &Path) -> PathBuf {
    let mut compiler = Command::new(tools::program("cc"));
    let library = folder.join("faults.so");
    let source = folder.join("faults.c");
    fs::write(&source, include_str!("faults.c")).unwrap();
    assert!(compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]).status().unwrap().success());
    library
}

/// Runs all rows at once, because they mainly wait.
fn check(fault: Fault) {
    tools::require(&["curl", "openssl"]);
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let library = build_library(folder.path());

    thread::scope(|scope| {
        for (files, scene) in TABLE {
            let mut disk = FaultyDisk::new(fault, files, &library);
            thread::Builder::new().name(files.join(", ")).spawn_scoped(scope, move || scene(&mut disk)).unwrap();
        }
    });
}

#[test]
fn each_declared_file_has_a_row() {
    let mut tested: Vec<&str> = TABLE.iter().flat_map(|(files, _)| files.iter().copied()).collect();
    tested.sort_unstable();
    assert_eq!(tested, Vec::from_iter(NODE_FILES.iter().map(|file| file.name)));
}

#[test]
fn each_file_is_named_and_kept_on_a_full_disk() {
    check(Fault::Full);
}

#[test]
#[ignore = "suite endurance: starts many nodes"]
fn each_file_is_named_and_kept_on_a_read_only_disk() {
    check(Fault::ReadOnly);
}

#[test]
fn each_file_is_named_and_kept_on_a_hanging_disk() {
    check(Fault::Hanging);
}

#[test]
fn all_nodes_name_the_one_with_a_full_disk() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let library = build_library(folder.path());
    let mut disk = FaultyDisk::new(Fault::Full, &["declarative.snapshot"], &library);
    let document = json!({"_format_version": "3.0", "consumers": [{"username": "bob"}]}).to_string();
    let settings = [("database", "off"), ("declarative_config_string", &document)];
    let mut fleet = Fleet::new(2, |_| settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
    let node = disk.attach(fleet.nodes.remove(1));
    fleet.nodes.push(node);
    let fleet = fleet.started();

    disk.fail(&fleet.nodes[1]);
    for node in &fleet.nodes {
        node.admin_ok("POST", "/config", &json!({"_format_version": "3.0", "consumers": [{"username": "ann"}]}));
    }
    expect_everywhere(&fleet, 1, "prefix_disk");

    disk.repair();
    expect_health(&fleet);
}

#[test]
fn a_node_whose_whole_disk_hangs_names_it_and_leaves_on_a_signal() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let library = build_library(folder.path());
    let names = Vec::from_iter(NODE_FILES.iter().map(|file| file.name));
    let mut disk = FaultyDisk::new(Fault::Hanging, &names, &library);
    let database = Server::shared().create_database();
    let mut fleet = Fleet::new(2, |_| settings_of(&database));
    let node = disk.attach(fleet.nodes.remove(1));
    fleet.nodes.push(node);
    let mut fleet = fleet.started();

    let backend = Backend::responding_ok();
    let node = &mut fleet.nodes[1];
    let limit = json!({"year": 1_000, "policy": "cluster", "guarantee": "strict"});
    add_route(node, "shop", &backend.url(), &[("rate-limiting", limit), ("metering", json!({}))]);
    add_route(node, "free", &backend.url(), &[("metering", json!({}))]);
    let is_served = |node: &Node| node.get(node.proxy, "/shop").is_ok_and(|response| response.status == 200);
    wait(node, "the node has no rights", is_served);

    disk.fail(node);
    wait(node, "the problems do not name the disk", |node| {
        is_served(node);
        let problems = Value::from(problems(node)).to_string();
        ["counts_disk", "strict_disk", "usage_disk"].iter().all(|code| problems.contains(code))
    });

    let served = || database.sql("select coalesce(sum(requests), 0) from usage").trim().parse::<u64>();
    (0..200).for_each(|_| assert_eq!(node.status_of("/free"), 200));
    assert_eq!(node.stop(START_LIMIT), Some(0));
    fleet.until("the usage has not left the node", |_| served().unwrap() > 200);
    fleet.until("the node has not left", |fleet| fleet.member_state(0, 1) == "left");
}

mod privileged {
    use super::*;

    /// The kernel's own fault: the prefix is a small tmpfs in a mount namespace of the node.
    #[test]
    fn a_volume_that_fills_up_is_a_problem_until_it_has_space() {
        let mut node = scenes::without_database();
        let mount = format!("mount -t tmpfs -o size=1m tmpfs {:?}", node.prefix());
        let probe = Command::new(tools::program("unshare")).args(["-Urm", "sh", "-c", &mount]).output().unwrap();
        assert!(probe.status.success(), "this test needs the right to mount in a user namespace: {probe:?}");
        node.limits = Some(format!(r#"exec unshare -Urm sh -c '{mount} && exec "$0" "$@"' "$0" "$@""#));
        let mut node = node.into_ready();

        let volume = PathBuf::from(format!("/proc/{}/root{}", node.pid(), node.prefix().display()));
        let snapshot = || fs::read(volume.join("declarative.snapshot")).unwrap();
        let configuration = |name: &str| json!({"_format_version": "3.0", "consumers": [{"username": name}]});
        node.admin_ok("POST", "/config", &configuration("ann"));
        let earlier = snapshot();

        let filled = fs::write(volume.join("filler"), vec![0; 2 << 20]);
        assert_eq!(filled.unwrap_err().kind(), io::ErrorKind::StorageFull);
        node.admin_ok("POST", "/config", &configuration("bob"));
        let is_named = |node: &Node| Value::from(problems(node)).to_string().contains("'declarative.snapshot'");
        wait(&mut node, "no problem names the file", is_named);
        assert_eq!(snapshot(), earlier);

        fs::remove_file(volume.join("filler")).unwrap();
        wait(&mut node, "the problem does not end", |node| !is_named(node));
        assert_ne!(snapshot(), earlier);
    }
}
