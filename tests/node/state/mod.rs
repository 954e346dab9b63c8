//! What a node still has after a reload, after a crash, and with a new disk.

mod kinds;
mod running_requests;
mod site;

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::harness::clock::MINUTE;
use crate::harness::process::START_LIMIT;
use crate::harness::relay::Link;
use crate::harness::requests;
use crate::state::kinds::{Fate, KINDS, StateKind, mark};
use crate::state::site::{BARRIER, CLIENTS, PLENTY, Site};

/// The part of a minute that the requests before and after an event need at most.
const EVENT_TIME: Duration = Duration::from_secs(55);
/// The pause between two requests of a client that sends during reloads.
const PACE: Duration = Duration::from_millis(20);

/// Makes the state of each kind for a client, lets `event` happen, and compares what remains with the table.
fn check(site: &mut Site, client: &str, fate: fn(&StateKind) -> Fate, event: fn(&mut Site)) {
    site.fleet.clock.reserve(EVENT_TIME, MINUTE);
    for kind in KINDS {
        println!("{client}: making {}", kind.name);
        (kind.make)(site, client);
    }

    event(site);

    let mut wrong = Vec::new();
    for kind in KINDS.iter().filter(|kind| fate(kind) != Fate::Fetched) {
        if (kind.is_there)(site, client) != (fate(kind) == Fate::Kept) {
            wrong.push((kind.name, fate(kind)));
        }
    }
    assert!(wrong.is_empty(), "{client}: these are not as expected: {wrong:?}\n{}", site.node().log());

    for kind in KINDS.iter().filter(|kind| fate(kind) == Fate::Fetched) {
        site.fleet.until(&format!("{client}: {} do not arrive", kind.name), |_| (kind.is_there)(site, client));
    }
    site.end_requests();
}

/// Waits until the node has saved the kinds that it saves in the background: it has then saved later state too.
fn wait_for_saves(site: &Site) {
    let saved = || KINDS.iter().filter_map(|kind| Some((kind, site.node().prefix().join(kind.saved_in?))));
    let before = Vec::from_iter(saved().map(|(_, path)| content(&path)));
    for (kind, _) in saved() {
        (kind.make)(site, BARRIER);
    }
    for ((kind, path), before) in saved().zip(before) {
        site.fleet.until(&format!("{} are not saved", kind.name), |_| content(&path) != before);
    }
}

/// Returns the bytes of a file, or of all complete files in a folder.
fn content(path: &Path) -> Vec<u8> {
    let Ok(folder) = fs::read_dir(path) else { return fs::read(path).unwrap_or_default() };
    let mut files = Vec::from_iter(folder.flatten().map(|entry| entry.path()));
    files.retain(|file| file.extension().is_none_or(|extension| extension != "new"));
    files.sort();
    files.iter().flat_map(|file| content(file)).collect()
}

fn crash(site: &mut Site) {
    wait_for_saves(site);
    let node = &mut site.fleet.nodes[0];
    node.kill();
    node.start_ready();
}

fn replace_disk(site: &mut Site) {
    site.end_requests();
    let node = &mut site.fleet.nodes[0];
    assert_eq!(node.stop(START_LIMIT), Some(0));
    fs::remove_dir_all(node.prefix()).unwrap();
    fs::create_dir(node.prefix()).unwrap();

    site.fleet.nodes[0].change_setting("cluster_seeds", &site.fleet.relay.address(1).to_string());
    site.start(0);
}

/// The node is alone in the first two events, so that no peer makes up for what it has lost.
#[test]
fn each_kind_of_state_has_its_fate_in_a_crash_in_a_reload_and_with_a_new_disk() {
    let [crashed, reloaded, moved] = CLIENTS;
    let mut site = Site::new(Link::delayed(0));
    site.start(0);
    site.assign_permits();
    check(&mut site, crashed, |kind| kind.after_crash, crash);
    check(&mut site, reloaded, |kind| kind.after_reload, |site| site.reload(&[0]));

    site.end_drain_mark();
    site.start_peer();
    check(&mut site, moved, |kind| kind.with_new_disk, replace_disk);
}

#[test]
fn two_nodes_that_reload_at_once_keep_each_count_of_a_minute_once() {
    let [used_up, half_used, _] = CLIENTS;
    let mut site = Site::new(Link::delayed(50));
    site.start(0);
    site.start_peer();
    let used = |site: &Site, node, client| site.usage(node, client, "minute")["used"].as_u64();

    site.fleet.clock.reserve(EVENT_TIME, MINUTE);
    for (client, nodes) in [(used_up, &[0, 1, 0, 1][..]), (half_used, &[0, 1])] {
        assert!(nodes.iter().all(|node| site.get(*node, "/minute", client).status == 200));
    }
    site.fleet.until("the counts do not spread", |_| [0, 1].map(|node| site.fullest_counts(node)) == [[4, 2]; 2]);

    site.fleet.relay.cut(0, 1);
    site.reload(&[0, 1]);
    assert_eq!([0, 1].map(|node| site.get(node, "/minute", used_up).status), [429; 2]);

    site.fleet.relay.set_all(Link::delayed(50));
    site.fleet.until("the nodes do not meet again", |fleet| fleet.is_converged(2));
    assert_eq!([0, 1].map(|node| used(&site, node, half_used)), [Some(2); 2]);
    assert_eq!([(); 3].map(|()| site.get(0, "/minute", half_used).status), [200, 200, 429]);
}

#[test]
fn two_nodes_that_reload_at_once_keep_each_permit_and_each_mark() {
    let [client, ..] = CLIENTS;
    let mut site = Site::new(Link::delayed(50));
    site.start(0);
    site.start_peer();
    site.assign_permits();
    mark(&site, client);
    site.fleet.until("the mark does not spread", |_| site.get(1, &format!("/marked-{client}"), client).status == 503);

    // The first node uses up its share, so that permits are on their way during the reloads.
    let proxies = [0, 1].map(|node| site.fleet.nodes[node].proxy);
    let is_admitted = |node: usize| {
        let status = requests::get(proxies[node], "/plenty", &[("apikey", client)]).status;
        assert!([200, 429].contains(&status), "{status}");
        status == 200
    };
    let before = (0..PLENTY / 2).filter(|_| is_admitted(0)).count();
    let during = thread::scope(|scope| {
        let send = |node| (0..PLENTY / 8).inspect(|_| thread::sleep(PACE)).filter(|_| is_admitted(node)).count();
        let clients = [0, 1].map(|node| scope.spawn(move || send(node)));
        site.reload(&[0, 1]);
        site.reload(&[0, 1]);
        clients.map(|client| client.join().unwrap())
    });
    assert_eq!([0, 1].map(|node| site.get(node, &format!("/marked-{client}"), client).status), [503; 2]);

    site.fleet.until("the nodes do not meet again", |fleet| fleet.is_converged(2));
    let after = (0..PLENTY).take_while(|_| is_admitted(0)).count();
    assert_eq!(before + during[0] + during[1] + after, PLENTY, "{before} + {during:?} + {after}");
}
