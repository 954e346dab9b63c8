//! The stored formats of rollouts.

use std::path::Path;
use std::sync::Arc;

use serde_json::Value;
use tidegate_entity::catalog::Catalog;
use tidegate_entity::catalog::draft::Draft;
use tidegate_entity::rollout::{self, StoredRollout};
use tidegate_entity::{Entity, Kind};
use tidegate_proto::Revision;
use tidegate_proto::rollout::RolloutMemory;

use crate::harness::process::Node;
use crate::rollouts::show;

fn sample(name: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/rollouts-1").join(name)).unwrap()
}

#[test]
fn rollouts_in_their_first_format_go_on_and_expire() {
    let rows: Vec<(String, Value)> = serde_json::from_str(&sample("entities.json")).unwrap();
    let entity = |(kind, doc): &(String, Value)| Entity::from_text(Kind::named_or_record(kind)?, &doc.to_string());
    let catalog = Catalog::of(rows.iter().map(|row| Arc::new(entity(row).unwrap())), Revision::default());
    let mut draft = Draft::new(&catalog, 0);
    let states =
        |draft: &Draft<'_>| Vec::from_iter(StoredRollout::all(draft).iter().map(|it| it.course.state().name()));
    assert_eq!(states(&draft), ["draft", "running", "aborted", "committed"]);

    let all = StoredRollout::all(&draft);
    let memory: RolloutMemory = serde_json::from_str(&sample("rollouts.json")).unwrap();
    assert!(memory.serving == Some(all[1].id) && memory.aborts[&all[2].id].overrides_commit, "{memory:?}");
    assert_eq!(all[1].course.stage().map(|(index, _, stage)| (index, stage.percent)), Some((1, 50)));
    let edits = all[1].apply(&mut draft, &tidegate_plugins::bundled::declarations()).unwrap();
    assert_eq!(edits.len(), 3);

    for (days, left) in [(6, 4), (8, 2)] {
        rollout::trim(&mut draft, all[0].created_ms + days * 86_400_000);
        assert_eq!(states(&draft).len(), left);
    }
}

#[test]
fn stored_plans_and_evidence_open_with_and_without_the_file_of_the_node() {
    for files in [&["tidegate.redb", "rollouts.json"][..], &["tidegate.redb"]] {
        let node = Node::new([("node_id", "n1"), ("region", "fra")]);
        for name in files {
            let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/releases/rollouts-2/{name}.zst"));
            std::fs::write(node.prefix().join(name), zstd::decode_all(std::fs::File::open(path).unwrap()).unwrap())
                .unwrap();
        }
        let node = node.into_ready();

        let running = show(&node, "next");
        let evidence = running["evidence"].as_array().unwrap().iter();
        let verdicts =
            Vec::from_iter(evidence.map(|it| (it["verdict"].as_str().unwrap(), it["tried"].as_u64().unwrap())));
        assert_eq!(verdicts, [("opening", 3), ("untried", 3), ("passed", 60)]);
        assert_eq!(running["nodes"][0]["guard"]["new"]["requests"], 63);
        assert_eq!(running["charged"][0]["units"], 360);
    }
}
