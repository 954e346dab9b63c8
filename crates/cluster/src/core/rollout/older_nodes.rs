//! A member of a release without rollouts, which answers each call about them with `CallError::Unknown`.

use tidegate_proto::call::CallError;
use tidegate_proto::rollout::{RolloutCourse, RolloutReport, RolloutStage, RolloutStart};
use tidegate_proto::{Revision, VersionVector};
use uuid::Uuid;

use crate::core::rollout::survey::{RolloutSurvey, StageProgress};
use crate::core::view::{ClusterView, Member, MemberState, Reachability};

#[test]
fn a_rollout_starts_only_outside_the_regions_of_older_nodes() {
    let survey = survey(CallError::Unknown);
    for regions in [&[][..], &["syd"]] {
        let refusal = survey.absent_node(&[stage(regions)]).unwrap();
        assert!(refusal.contains("in syd is too old to run rollouts"), "{refusal}");
    }
    assert_eq!(survey.absent_node(&[stage(&["fra"])]), None);
}

#[test]
fn a_commit_waits_for_a_silent_node_but_not_for_an_older_one() {
    let changes = Uuid::nil();
    let mut course = RolloutCourse::default();
    course.start =
        Some(RolloutStart { at_ms: 0, actor: String::new(), stages: vec![stage(&["fra"])], changes, nodes: 2 });

    let older = survey(CallError::Unknown);
    assert_eq!(older.progress_by(&course, 0, |_| None), StageProgress::Commit);
    assert_eq!(older.commit_refusal(&course, changes), None);

    let refusal = survey(CallError::Lost).commit_refusal(&course, changes).unwrap();
    assert!(refusal.contains("in syd does not answer"), "{refusal}");
}

/// Returns the survey of a node in `fra` that serves the first stage. The call to its peer in `syd` fails with `error`.
fn survey(error: CallError) -> RolloutSurvey {
    let view = ClusterView {
        cluster_id: "c1".to_owned(),
        me: "a".to_owned(),
        vector: VersionVector::default(),
        converged: true,
        nodes: vec![member("a", "fra"), member("b", "syd")],
    };
    let report = RolloutReport { stage: Some(0), is_held: true, ..RolloutReport::default() };
    let answers = [("a".to_owned(), Ok(report)), ("b".to_owned(), Err(error))].into();
    RolloutSurvey { view, answers, is_store_shared: false }
}

fn member(node_id: &str, region: &str) -> Member {
    Member {
        node_id: node_id.to_owned(),
        region: region.to_owned(),
        address: String::new(),
        state: MemberState::Alive,
        incarnation: 1,
        version: "0.1.0".to_owned(),
        revision: Revision::new(1, 0),
        digest: 0,
        rtt_ms: None,
        since_last_heard_ms: 0,
        reachable: Reachability::Direct,
        hostname: String::new(),
        draining: false,
    }
}

fn stage(regions: &[&str]) -> RolloutStage {
    RolloutStage { regions: regions.iter().map(|region| (*region).to_owned()).collect(), percent: 100, seconds: 0 }
}
