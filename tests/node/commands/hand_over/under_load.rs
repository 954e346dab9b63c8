//! No connection is refused or reset, and no count is lost or doubled.

use std::io::Write;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::commands::command::check;
use crate::commands::hand_over::shop::{
    LONG_DRAIN, assert_counted, configuration, restart, status_at, upload, websocket,
};
use crate::harness::fleet::Fleet;
use crate::harness::load::beside;
use crate::harness::postgres::Server;
use crate::harness::process::{Node, START_LIMIT, settings_of};
use crate::harness::relay::Link;
use crate::harness::streams::LineClient;

#[derive(Clone, Copy)]
struct Size {
    restarts: usize,
    connections_per_s: u32,
    strict_limit: usize,
}

const SMALL: Size = Size { restarts: 2, connections_per_s: 20, strict_limit: 20 };
const LARGE: Size = Size { restarts: 20, connections_per_s: 200, strict_limit: 500 };
/// Number of restarts that a connection outlasts: more than a count book waits before it folds a process.
const DRAINING_MAX: usize = 5;

/// Opens connections at a steady pace, whether or not earlier ones wait. Returns the route and status of each.
fn load(proxy: SocketAddr, per_s: u32, is_over: &AtomicBool) -> Vec<(&'static str, u16)> {
    let began = Instant::now();
    let mut clients = Vec::new();
    for (number, route) in (1..).zip(["counted", "strict"].into_iter().cycle()) {
        clients.push(thread::spawn(move || (route, status_at(proxy, route))));
        thread::sleep((Duration::from_secs(1) * number / per_s).saturating_sub(began.elapsed()));
        if is_over.load(Ordering::Relaxed) {
            break;
        }
    }
    clients.into_iter().map(|client| client.join().unwrap()).collect()
}

fn complete((mut websocket, mut upload): (LineClient, LineClient)) {
    assert_eq!(websocket.ask("still open"), "still open");
    assert_eq!(upload.ask(""), "HTTP/1.1 200 OK");
}

/// Replaces the process by `reload` and `restart` in turn, each time with another number of workers.
fn replace_under_load(node: &mut Node, size: Size) {
    let proxy = node.proxy;
    let mut processes = Vec::new();
    let mut held = Vec::new();
    let clients = |is_over: &AtomicBool| load(proxy, size.connections_per_s, is_over);
    let (answers, ()) = beside(clients, || {
        for round in 0..size.restarts {
            if held.len() == DRAINING_MAX {
                complete(held.remove(0));
            }
            held.push((websocket(node), upload(node)));
            let mut slow_head = LineClient::connect(proxy);
            slow_head.0.get_mut().write_all(b"GET /counted?apikey=ann HTTP/1.1\r\n").unwrap();
            node.change_setting("nginx_worker_processes", ["3", "1"][round % 2]);
            match round % 2 {
                0 => check(node, "reload", 0, "with the changes of nginx_worker_processes", ""),
                _ => processes.push(restart(node)),
            }
            assert_eq!(slow_head.ask("Host: shop\r\n\r"), "HTTP/1.1 200 OK");
        }
    });
    for connections in held {
        complete(connections);
    }

    let count = |route, status| answers.iter().filter(|answer| **answer == (route, status)).count();
    assert_eq!(count("counted", 200) + count("strict", 200) + count("strict", 429), answers.len(), "{answers:?}");
    let rest = (0..=size.strict_limit).take_while(|_| status_at(proxy, "strict") == 200).count();
    assert_eq!(count("strict", 200) + rest, size.strict_limit);

    let requests = count("counted", 200) + 2 * size.restarts;
    assert_counted(node, requests as u64, (requests + size.restarts) as u64);

    check(node, "stop --timeout 600", 0, "stopped", "");
    assert_eq!(node.wait_for_exit(START_LIMIT), Some(0));
    assert!(processes.iter_mut().all(|process| process.0.wait().unwrap().success()));
}

fn alone(store: &str, size: Size) {
    let database = (store == "postgres").then(|| Server::shared().create_database());
    let mut node = Node::new(database.iter().flat_map(settings_of));
    node.change_setting("database", store);
    node.change_setting(LONG_DRAIN.0, LONG_DRAIN.1);
    node.change_setting("proxy_listen", &format!("{} reuseport", node.proxy));
    let configuration = configuration(&node, size.strict_limit);
    match store {
        "off" => node.change_setting("declarative_config_string", &configuration),
        _ => node.import(&configuration),
    }
    replace_under_load(&mut node.into_ready(), size);
}

fn in_a_cluster(size: Size, one_way_ms: u64) {
    let database = Server::shared().create_database();
    let mut fleet = Fleet::new(2, |_| settings_of(&database));
    fleet.relay.set_all(Link::delayed(one_way_ms));
    fleet.nodes[1].change_setting(LONG_DRAIN.0, LONG_DRAIN.1);
    fleet.nodes[0].import(&configuration(&fleet.nodes[0], size.strict_limit));
    replace_under_load(&mut fleet.started().nodes[1], size);
}

#[test]
fn nothing_is_lost_with_the_embedded_store() {
    alone("embedded", SMALL);
}

#[test]
fn nothing_is_lost_without_a_database() {
    alone("off", SMALL);
}

#[test]
fn nothing_is_lost_in_a_cluster_with_postgres() {
    in_a_cluster(SMALL, 0);
}

#[test]
#[ignore = "suite endurance: restarts a node 80 times under load"]
fn nothing_is_lost_in_twenty_restarts_on_each_store() {
    for store in ["embedded", "off", "postgres"] {
        alone(store, LARGE);
    }
    in_a_cluster(LARGE, 75);
}

mod upgrade {
    use super::*;
    use crate::harness::process::released_program;

    #[test]
    #[ignore = "suite upgrade: needs the program of the last release"]
    fn nothing_is_lost_from_the_last_release_to_this_one_and_back() {
        let mut node = Node::new([("database", "embedded"), LONG_DRAIN]);
        node.program = Some(released_program());
        node.import(&configuration(&node, SMALL.strict_limit));
        let mut node = node.into_ready();
        let proxy = node.proxy;
        let mut processes = Vec::new();
        let mut held = Vec::new();

        let clients = |is_over: &AtomicBool| load(proxy, 50, is_over);
        let (answers, ()) = beside(clients, || {
            for program in [None, Some(released_program()), None] {
                held.push((websocket(&node), upload(&node)));
                let mut slow_head = LineClient::connect(proxy);
                slow_head.0.get_mut().write_all(b"GET /counted?apikey=ann HTTP/1.1\r\n").unwrap();
                node.program = program;
                processes.push(restart(&mut node));
                assert_eq!(slow_head.ask("Host: shop\r\n\r"), "HTTP/1.1 200 OK");
            }
        });
        held.into_iter().for_each(complete);

        let count = |route, status| answers.iter().filter(|answer| **answer == (route, status)).count();
        assert_eq!(count("counted", 200) + count("strict", 200) + count("strict", 429), answers.len(), "{answers:?}");
        let rest = (0..=SMALL.strict_limit).take_while(|_| status_at(proxy, "strict") == 200).count();
        assert_eq!(count("strict", 200) + rest, SMALL.strict_limit);
        let requests = count("counted", 200) as u64 + 6;
        assert_counted(&mut node, requests, requests + 3);
    }
}
