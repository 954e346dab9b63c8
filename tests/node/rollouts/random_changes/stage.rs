//! Runs the change of a case as a rollout with one stage, and reports its end.

use std::time::{Duration, Instant};

use serde_json::json;
use tidegate_base::random::Random;

use crate::harness::process::Node;
use crate::harness::time_limits::in_time;
use crate::rollouts::random_changes::oracle::Case;
use crate::rollouts::random_changes::servers::Servers;
use crate::rollouts::random_changes::traffic::Effect;
use crate::rollouts::{TIMEOUT, fill, show};

const NAME: &str = "random";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// With one of these texts in its reason, a rollout waits for a commit by hand.
const BY_HAND: [&str; 2] = ["open access", "no stage can try"];
/// Such a rollout still gets traffic for this time, in which it must not commit.
const BY_HAND_PATIENCE: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct Stage {
    percent: u8,
    has_earlier_traffic: bool,
}

pub struct End {
    pub fate: Fate,
    pub reason: String,
    pub duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Committed,
    Aborted,
    WaitsForOperator,
    WaitsForRequests,
    /// The rollout cannot start.
    Refused,
    /// It neither ends, nor waits with a reason.
    Silent,
}

impl Stage {
    pub fn generate(random: &mut Random) -> Self {
        Self { percent: random.pick(&[50, 100]), has_earlier_traffic: random.chance(0.5) }
    }

    /// Returns the end of the rollout, and the answers that clients got meanwhile.
    pub fn run(&self, case: &Case, servers: &Servers, patience: Duration) -> (End, Effect) {
        let Case { configuration, traffic, change, .. } = case;
        let node = configuration.start_node(servers);
        if self.has_earlier_traffic {
            traffic.send_round(&node);
        }

        fill(&node, NAME, &[(&format!("{} {}", change.method, change.path), change.body.clone())]);
        let stages = json!({"stages": [{"percent": self.percent, "seconds": 0}]});
        let response = node.admin("POST", &format!("/rollouts/{NAME}/start?wait=all"), &stages).unwrap();
        assert!(response.status < 500, "{change}: {}", response.text());
        if response.status >= 400 {
            return (End { fate: Fate::Refused, reason: response.text(), duration: Duration::ZERO }, Effect::default());
        }

        let result = traffic.send_during(&node, || watch(&node, patience));
        assert_eq!(node.log().lines().find(|line| line.contains("panic")), None, "{change}");
        result
    }
}

fn watch(node: &Node, patience: Duration) -> End {
    let begun = Instant::now();
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let rollout = show(node, NAME);
        let duration = begun.elapsed();
        let reason = rollout["reason"].as_str().unwrap_or_default().to_owned();
        let waits = rollout["waiting"] == true && !reason.is_empty();
        let needs_operator = BY_HAND.iter().any(|text| reason.contains(text));
        let fate = match rollout["state"].as_str().unwrap() {
            "committed" => Fate::Committed,
            "aborted" => Fate::Aborted,
            _ if waits && needs_operator && duration > BY_HAND_PATIENCE => Fate::WaitsForOperator,
            _ if waits && duration > patience => Fate::WaitsForRequests,
            _ if in_time(duration, patience + TIMEOUT) => continue,
            _ => Fate::Silent,
        };
        return End { fate, reason, duration };
    }
}
