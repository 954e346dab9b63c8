//! What the parent of a node sees of a hand-over, and what happens to the other listeners.

use std::fs::{self, File};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixDatagram;

use serde_json::json;

use crate::commands::command::check;
use crate::commands::hand_over::shop::{
    LONG_DRAIN, assert_counted, configuration, serving, status_at, upload, websocket,
};
use crate::harness::process::{Node, Running, START_LIMIT, free_address, free_addresses, program};
use crate::harness::signal::{self, Signal};
use crate::harness::streams::{LineClient, add_route, datagram_service, line_service};
use crate::harness::time_limits::scaled;

fn shop() -> Node {
    let mut node = Node::new([("database", "off"), LONG_DRAIN]);
    node.change_setting("declarative_config_string", &configuration(&node, 1));
    node
}

fn reload_with_workers(node: &mut Node, workers: &str) {
    node.change_setting("nginx_worker_processes", workers);
    check(node, "reload", 0, "serves now", "");
}

#[test]
fn the_first_process_forwards_a_stop_which_waits_for_all_draining_requests() {
    let mut node = shop().into_ready();
    let mut upload = upload(&node);
    reload_with_workers(&mut node, "1");
    reload_with_workers(&mut node, "2");

    node.signal(Signal::TERM);
    node.wait_for("the port stays open", START_LIMIT, |node| TcpStream::connect(node.proxy).is_err());
    assert_eq!(upload.ask(""), "HTTP/1.1 200 OK");
    drop(upload);
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));

    let node = node.into_ready();
    assert_eq!(node.read("/usage/report?from=0")["data"][0]["units"], 2);
}

#[test]
fn a_stop_reaches_a_node_whose_prefix_is_gone() {
    let mut node = shop();
    node.change_setting("restart_drain_timeout", "600");
    let mut node = node.into_ready();
    let _in_first_process = websocket(&node);
    reload_with_workers(&mut node, "1");
    let _in_second_process = websocket(&node);
    reload_with_workers(&mut node, "2");
    node.wait_for("a process still hands over", START_LIMIT, |node| {
        node.log().matches("successor serves").count() == 2
    });

    // Moved, because the node may be creating a file in it.
    let elsewhere = tempfile::tempdir_in(node.prefix().parent().unwrap()).unwrap();
    fs::rename(node.prefix(), elsewhere.path().join("prefix")).unwrap();
    node.signal(Signal::TERM);
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));
    assert!(TcpStream::connect(node.proxy).is_err());
}

#[test]
fn the_first_process_and_the_node_end_together() {
    let mut node = shop().into_ready();
    let _draining = websocket(&node);
    reload_with_workers(&mut node, "1");
    signal::send(serving(&node), Signal::KILL);
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(137));

    let mut node = node.into_ready();
    reload_with_workers(&mut node, "2");
    node.kill();
    let lock = File::open(node.prefix().join("pids/tidegate.pid")).unwrap();
    node.wait_for("the node still runs", START_LIMIT, |_| lock.try_lock_shared().is_ok());
}

#[test]
fn a_service_of_systemd_takes_its_socket_and_starts_successors_itself() {
    let mut node = shop();
    let path = node.prefix().join("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(scaled(START_LIMIT))).unwrap();
    let socket = OwnedFd::from(TcpListener::bind(node.proxy).unwrap());
    node.limits = Some("exec 3<&0 </dev/null; export LISTEN_PID=$$ LISTEN_FDS=1".to_owned());
    let mut start = node.command("start");
    start.env("NOTIFY_SOCKET", path).stdin(socket).stderr(File::create(node.log_path()).unwrap());
    let mut service = Running(start.spawn().unwrap());
    node.limits = None;

    assert_eq!(status_at(node.proxy, "counted"), 200);
    let mut report = [0; 7];
    systemd.recv(&mut report).unwrap();
    assert_eq!(&report, b"READY=1");

    for _ in 0..2 {
        check(&node, "restart", 0, "does not stay in the foreground", "");
    }
    assert_counted(&mut node, 1, 1);
    assert!(serving(&node) != service.0.id() && service.0.try_wait().unwrap().is_none());
    check(&node, "stop --timeout 600", 0, "stopped", "");
    assert!(service.0.wait().unwrap().success());
}

#[test]
fn a_reload_runs_a_replaced_program_and_keeps_a_drain() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let installed = folder.path().join("tidegate");
    fs::hard_link(program(), &installed).or_else(|_| fs::copy(program(), &installed).map(drop)).unwrap();
    let mut node = shop();
    node.program = Some(installed.clone().into());
    let node = node.into_ready();
    check(&node, "drain", 0, "draining", "");

    fs::remove_file(&installed).unwrap();
    fs::copy(program(), &installed).unwrap();
    check(&node, "reload", 0, "with the changes of the program", "");
    let successor = serving(&node);
    check(&node, "reload", 0, "", "");
    assert_eq!(serving(&node), successor);
    assert_eq!(node.get(node.status, "/status/ready").unwrap().status, 503);
}

#[test]
fn a_reload_follows_a_symbolic_link_to_another_program() {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let current = folder.path().join("current");
    let copy = folder.path().join("tidegate");
    let original = fs::canonicalize(program()).unwrap();
    fs::copy(&original, &copy).unwrap();
    symlink(&original, &current).unwrap();
    let mut node = shop();
    node.program = Some(current.clone().into());
    let node = node.into_ready();

    for target in [copy, original] {
        fs::remove_file(&current).unwrap();
        symlink(&target, &current).unwrap();
        check(&node, "reload", 0, "with the changes of the program", "");
        let running = fs::read_link(format!("/proc/{}/exe", serving(&node))).unwrap();
        assert_eq!(running, fs::canonicalize(target).unwrap());
    }
}

#[test]
fn streams_of_the_old_process_have_a_limit_of_their_own() {
    let mut node = shop();
    node.change_setting("drain_timeout", "0");
    let mut node = node.into_ready();
    let mut lasting = websocket(&node);
    node.change_setting("restart_drain_timeout", "0");
    reload_with_workers(&mut node, "1");

    let mut cut = websocket(&node);
    reload_with_workers(&mut node, "2");
    assert_eq!(cut.line(), "");
    assert_eq!(lasting.ask("still open"), "still open");
}

#[test]
fn streams_continue_and_a_removed_port_closes() {
    let tcp = free_address();
    let udp = free_addresses(1)[0];
    let listen = format!("{tcp}, {udp} udp");
    let mut node = Node::started([("database", "embedded"), ("stream_listen", &listen), LONG_DRAIN]);
    add_route(&node, "lines", "tcp", tcp, json!({"url": format!("tcp://{}", line_service("a"))}));
    add_route(&node, "datagrams", "udp", udp, json!({"url": format!("udp://{}", datagram_service())}));
    let datagrams = UdpSocket::bind("127.0.0.1:0").unwrap();
    datagrams.set_read_timeout(Some(scaled(START_LIMIT))).unwrap();
    let mut lines = LineClient::connect(tcp);
    let mut talk = || {
        datagrams.send_to(b"ping", udp).unwrap();
        assert_eq!(datagrams.recv(&mut [0; 8]).unwrap(), 4);
        assert_eq!(lines.ask("ping"), "a ping");
    };
    talk();

    node.change_setting("stream_listen", &format!("{udp} udp"));
    reload_with_workers(&mut node, "1");
    talk();
    assert!(TcpStream::connect(tcp).is_err());
}

#[test]
fn commands_and_signals_during_a_hand_over_reach_the_successor() {
    let mut node = shop();
    let file = node.prefix().join("kong.conf");
    let set_days = |days: usize| fs::write(&file, format!("usage_retention_days = {days}")).unwrap();
    set_days(11);
    node.limits = Some(format!("set -- \"$@\" -c {}", file.display()));
    let mut node = node.into_ready();
    let begin_hand_over = |node: &mut Node, number: usize| {
        set_days(11 + number);
        signal::send(serving(node), Signal::HUP);
        node.wait_for("no hand-over", START_LIMIT, |node| {
            node.log().matches("handing the node over").count() >= number
        });
    };

    begin_hand_over(&mut node, 1);
    begin_hand_over(&mut node, 2);
    check(&node, "reload", 0, "reloaded", "");
    assert_eq!(node.read("/")["configuration"]["usage_retention_days"], 13);

    begin_hand_over(&mut node, 3);
    check(&node, "stop --timeout 600", 0, "stopped", "");
    File::open(node.prefix().join("pids/tidegate.pid")).unwrap().try_lock_shared().unwrap();
}

#[test]
fn the_first_process_survives_signals_at_any_moment() {
    let mut node = shop().into_ready();
    node.change_setting("real_ip_recursive", "on");
    let mut reload = Running(node.command("reload").spawn().unwrap());
    let mut signals_after_drain = 0;
    node.watch("the first process does not drain", START_LIMIT, |node| {
        node.signal(Signal::USR1);
        signals_after_drain += u32::from(node.log().contains("has drained"));
        signals_after_drain == 50
    });
    assert!(reload.0.wait().unwrap().success());
    assert_eq!(node.stop(START_LIMIT), Some(0));
}
