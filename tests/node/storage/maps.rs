//! The files of counts, sessions, key uses, credits and `acme`, when a starting node cannot read them.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};

use serde_json::json;

use crate::harness::backend::Backend;
use crate::harness::process::Node;
use crate::harness::time_limits::WAIT_MAX;
use crate::rate_limits::usage::{two_limits, usage, without_store};

const FILES: [&str; 4] = ["sessions", "key-uses", "credits.json", "acme.json"];

/// Returns how many of `FILES`, each followed by `suffix`, appear in the node's `/cluster` status.
fn reported(node: &Node, suffix: &str) -> usize {
    let status = node.get(node.status, "/cluster").unwrap();
    FILES.iter().filter(|name| status.text().contains(&format!("{name}{suffix}"))).count()
}

fn give_credit(node: &Node, amount: u64) {
    node.admin_ok("POST", "/consumers/ann/usage/credit", &json!({"service": "a", "amount": amount}));
}

#[test]
fn an_unreadable_file_is_a_problem_and_is_merged_before_it_is_written() {
    let backend = Backend::responding_ok();
    let mut node = Node::started(without_store(&two_limits(&backend)));
    let prefix = node.prefix().to_owned();
    give_credit(&node, 3);
    node.stop(WAIT_MAX);

    // Not even root can read a link to itself, but a write would replace it.
    fs::rename(prefix.join("credits.json"), prefix.join("earlier")).unwrap();
    for name in FILES {
        symlink(name, prefix.join(name)).unwrap();
    }
    let mut node = node.into_ready();
    give_credit(&node, 1);
    node.stop(WAIT_MAX);
    assert_eq!(FILES.map(|name| prefix.join(name).is_symlink()), [true; 4]);

    let mut node = node.into_ready();
    give_credit(&node, 2);
    node.wait_for("a file is not reported", WAIT_MAX, |node| reported(node, "") == FILES.len());

    fs::rename(prefix.join("earlier"), prefix.join("credits.json")).unwrap();
    for name in ["sessions", "key-uses", "acme.json"] {
        fs::remove_file(prefix.join(name)).unwrap();
    }
    node.wait_for("a file is not tried again", WAIT_MAX, |node| reported(node, "") == 0);
    node.kill();
    assert_eq!(usage(&node.into_ready(), "consumer=ann&service=a", &["credit"]), ["5"]);
}

#[test]
fn a_damaged_file_is_copied_and_is_a_problem_until_the_copy_is_deleted() {
    let backend = Backend::responding_ok();
    let node = Node::new(without_store(&two_limits(&backend)));
    let prefix = node.prefix().to_owned();
    for name in FILES {
        fs::write(prefix.join(name), name).unwrap();
    }

    let mut node = node.into_ready();
    node.wait_for("a file is not reported", WAIT_MAX, |node| reported(node, ".damaged") == FILES.len());
    node.stop(WAIT_MAX);
    let mut node = node.into_ready();
    node.wait_for("a restart hides the problem", WAIT_MAX, |node| reported(node, ".damaged") == FILES.len());

    for name in FILES {
        let copy = prefix.join(format!("{name}.damaged"));
        assert_eq!(fs::read_to_string(&copy).unwrap(), name);
        assert_ne!(fs::read(prefix.join(name)).unwrap(), name.as_bytes());
        fs::remove_file(copy).unwrap();
    }
    node.wait_for("the problem stays", WAIT_MAX, |node| reported(node, "") == 0);
}

#[test]
fn counts_that_were_unreadable_at_the_start_are_kept_and_can_be_put_back() {
    let backend = Backend::responding_ok();
    let mut node = Node::started(without_store(&two_limits(&backend)));
    let [counts, earlier, copy] = ["counts", "earlier", "counts.damaged"].map(|name| node.prefix().join(name));
    let reports = |node: &Node, text: &str| node.get(node.status, "/cluster").unwrap().text().contains(text);
    give_credit(&node, 3);
    node.stop(WAIT_MAX);

    fs::rename(&counts, &earlier).unwrap();
    symlink("counts", &counts).unwrap();
    let mut node = node.into_ready();
    node.wait_for("the file is not reported", WAIT_MAX, |node| reports(node, "'counts'"));
    fs::rename(&earlier, &counts).unwrap();
    node.wait_for("the copy is not reported", WAIT_MAX, |node| reports(node, "counts.damaged"));
    node.stop(WAIT_MAX);

    // The credit applies only with the key of the subjects in that file.
    fs::rename(&copy, &counts).unwrap();
    assert_eq!(usage(&node.into_ready(), "consumer=ann&service=a", &["credit"]), ["3"]);
}

#[test]
fn uses_of_keys_are_appended_and_a_torn_one_is_no_damage() {
    let backend = Backend::responding_ok();
    let mut node = Node::started(without_store(&json!({
        "_format_version": "3.0",
        "services": [{"url": backend.url(), "routes": [{"paths": ["/"]}]}],
        "plugins": [{"name": "key-auth"}],
        "consumers": [{"username": "ann", "keyauth_credentials": [{"key": "first"}, {"key": "second"}]}],
    })));
    let path = node.prefix().join("key-uses");
    let len = || fs::metadata(&path).map_or(0, |file| file.len());
    let inodes = ["first", "second"].map(|key| {
        let len_before = len();
        assert_eq!(node.status_of(&format!("/?apikey={key}")), 200);
        node.wait_for("the use is not saved", WAIT_MAX, |_| len() > len_before);
        fs::metadata(&path).unwrap().ino()
    });
    assert_eq!(inodes[0], inodes[1]);

    node.kill();
    fs::write(&path, [fs::read(&path).unwrap(), b"torn".to_vec()].concat()).unwrap();
    let mut node = node.into_ready();
    for key in ["first", "second"] {
        assert!(node.read(&format!("/key-auths/{key}"))["last_used_at"].is_number());
    }
    node.stop(WAIT_MAX);
    assert!(!path.with_extension("damaged").exists());
}
