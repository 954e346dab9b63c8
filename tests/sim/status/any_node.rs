//! Any node answers for the cluster: the problems that nodes gossip, and the comparison of their configurations.

use std::collections::BTreeMap;

use serde_json::json;
use tidegate_base::problem_codes::{CLOCK_SKEW, COUNTS_DISK, NODES_DEAD, PROBLEMS};
use tidegate_base::random::Random;
use tidegate_cluster::core::configuration_groups::{ConfigurationGroups, DeploymentWatch};
use tidegate_cluster::core::peer_problems::{self, ProblemPublisher};
use tidegate_cluster::core::view::{ClusterView, Member, MemberState, Reachability};
use tidegate_proto::{Revision, VersionVector};

use crate::random::Seeds;

const INCARNATION: u64 = 7;

/// Nodes without a database, as the first one sees them.
struct Deployment {
    view: ClusterView,
    digests: BTreeMap<String, String>,
    watch: DeploymentWatch,
    now_ms: u64,
}

impl Deployment {
    fn new(count: usize) -> Self {
        let view = view_of(count);
        let digests = view.nodes.iter().map(|node| (node.node_id.clone(), "old".to_owned())).collect();
        Self { view, digests, watch: DeploymentWatch::default(), now_ms: 1_000_000 }
    }

    fn load(&mut self, node: usize, digest: &str) {
        self.digests.insert(format!("n{node}"), digest.to_owned());
    }

    fn groups(&self) -> ConfigurationGroups {
        ConfigurationGroups::new(&self.view, None, self.digests.clone())
    }

    fn is_converged(&self) -> bool {
        let mut view = self.view.clone();
        self.groups().apply_to(&mut view);
        view.converged
    }

    /// Lets time pass in steps of 10 s, and returns the first problem.
    fn wait(&mut self, steps: u64) -> Option<String> {
        let groups = self.groups();
        (0..steps).find_map(|_| {
            self.now_ms += 10_000;
            self.watch.update(&groups, self.now_ms)
        })
    }
}

/// Returns the view of `n0` on the alive nodes `n0`, `n1`, ….
fn view_of(count: usize) -> ClusterView {
    let member = |number| Member {
        node_id: format!("n{number}"),
        region: "fra".to_owned(),
        address: String::new(),
        state: MemberState::Alive,
        incarnation: INCARNATION,
        version: String::new(),
        revision: Revision::default(),
        digest: 0,
        rtt_ms: None,
        since_last_heard_ms: 0,
        reachable: Reachability::Direct,
        hostname: String::new(),
        draining: false,
    };
    let nodes = (0..count).map(member).collect();
    ClusterView {
        cluster_id: String::new(),
        me: "n0".to_owned(),
        vector: VersionVector::default(),
        converged: true,
        nodes,
    }
}

fn published_by(node: usize, problems: &[(&'static str, &str)]) -> (String, String) {
    let problems = problems.iter().map(|(code, sentence)| (*code, (*sentence).to_owned())).collect();
    (format!("n{node}"), ProblemPublisher::new(INCARNATION).update(problems, 0).unwrap())
}

fn shown(view: &ClusterView, published: &BTreeMap<String, String>) -> Vec<String> {
    peer_problems::merge(view, Vec::new(), published).into_iter().map(|problem| problem.sentence).collect()
}

#[test]
fn a_problem_of_many_nodes_is_shown_once_with_their_names() {
    let mut published = BTreeMap::from_iter((1..34).map(|node| published_by(node, &[(COUNTS_DISK, "full")])));
    published.extend([published_by(34, &[(COUNTS_DISK, "hangs"), (NODES_DEAD, "outdated")])]);
    let merged = peer_problems::merge(&view_of(35), vec![(COUNTS_DISK, "full".to_owned())], &published);

    let [problem] = &merged[..] else { panic!("{merged:?}") };
    assert_eq!(problem.sentence, "reported by n0, n1, n2 and 31 more (and similarly by n34): full");
    assert_eq!(problem.nodes.len(), 35);
}

#[test]
fn the_problems_of_a_peer_end_with_its_process() {
    let published = BTreeMap::from([published_by(1, &[(COUNTS_DISK, "full")])]);
    assert_eq!(shown(&view_of(3), &published), ["reported by n1: full"]);

    let ends: [fn(&mut ClusterView); 4] = [
        |view| view.nodes[1].state = MemberState::Left,
        |view| view.nodes[1].state = MemberState::Dead,
        |view| view.nodes[1].incarnation += 1,
        |view| drop(view.nodes.remove(1)),
    ];
    for end in ends {
        let mut view = view_of(3);
        end(&mut view);
        assert_eq!(shown(&view, &published), [""; 0]);
    }
}

#[test]
fn what_a_peer_publishes_is_ignored_or_one_line_of_text() {
    let odd = json!({"incarnation": INCARNATION, "problems": {"new_code": "a\n\u{1b}[2Jb", "<b>": "x", "number": 1}});
    let values = [odd.to_string(), "[]".to_owned(), "{".to_owned(), String::new()];
    let published = (1..).map(|node| format!("n{node}")).zip(values).collect();
    assert_eq!(shown(&view_of(6), &published), ["reported by n1: a  [2Jb"]);
}

#[test]
fn all_codes_fit_into_one_fact() {
    let sentence = "\"ö".repeat(333);
    let problems = Vec::from_iter(PROBLEMS.iter().map(|problem| (problem.code, sentence.as_str())));
    let (node_id, value) = published_by(1, &problems);

    assert!(peer_problems::KEY.len() + value.len() <= 4_096, "{}", value.len());
    // Every node derives the other four itself.
    assert_eq!(shown(&view_of(2), &BTreeMap::from([(node_id, value)])).len(), PROBLEMS.len() - 4);
}

#[test]
fn a_sentence_that_keeps_changing_is_rarely_published_but_its_end_is_at_once() {
    let mut publisher = ProblemPublisher::new(INCARNATION);
    assert_eq!(publisher.update(Vec::new(), 0), None);

    let mut update = |second: u64| publisher.update(vec![(CLOCK_SKEW, format!("{second} s off"))], second * 1_000);
    assert!(update(1).is_some());
    let in_one_day = (2..86_400).filter_map(update).count();
    assert!((24..40).contains(&in_one_day), "{in_one_day}");
    assert!(publisher.update(Vec::new(), 86_400_000).is_some());
}

#[test]
fn a_rolling_deployment_of_any_length_is_no_problem() {
    for seed in Seeds::search(0..30) {
        let mut random = Random(seed);
        let count = 2 + random.below(34);
        let mut deployment = Deployment::new(count);
        let mut waiting = Vec::from_iter(0..count);
        while !waiting.is_empty() {
            let node = waiting.swap_remove(random.below(waiting.len()));
            deployment.view.nodes[node].state = MemberState::Left;
            assert_eq!(deployment.wait(random.between(0, 14)), None, "SEED={seed}");

            deployment.view.nodes[node].state = MemberState::Alive;
            deployment.load(node, "new");
            assert_eq!(deployment.is_converged(), waiting.is_empty(), "SEED={seed}");
            assert_eq!(deployment.wait(random.between(1, 14)), None, "SEED={seed}");
        }
        assert_eq!(deployment.wait(100), None, "SEED={seed}");
    }
}

#[test]
fn a_stuck_node_is_a_problem_although_the_others_keep_loading() {
    let mut deployment = Deployment::new(4);
    // A node of an earlier release.
    deployment.digests.remove("n3");
    assert!(deployment.is_converged());

    let problem = (0..8).find_map(|minute| {
        deployment.load(0, &minute.to_string());
        deployment.load(2, &minute.to_string());
        deployment.wait(6)
    });
    assert!(problem.unwrap().contains("2 different configurations (one on n0, n2; another on n1)"));

    (0..3).for_each(|node| deployment.load(node, "new"));
    assert_eq!(deployment.wait(1), None);
}
