//! Tests of a persister with a database: who writes to it, and which parts are left to it.

use tidegate_proto::call::CallError;

use super::*;
use crate::usage::eviction::UsageEviction;
use crate::usage::message::{PartVersion, UsageAnswer, UsagePiece, UsageQuestion};
use crate::usage::part::PartReader;
use crate::usage::record::PartIncrement;

/// A node without room for old parts. Its peer has no usage.
struct NearNode {
    node: LoneNode,
    stubs: Arc<Files>,
    database: Versions,
}

/// A database that has only the versions of its parts.
#[derive(Default)]
struct Versions {
    parts: BTreeMap<PartId, PartVersion>,
    is_read_only: bool,
    writes: usize,
}

impl NearNode {
    fn start(files: Arc<Files>, stubs: Arc<Files>, database: Versions, unix_s: u64) -> Self {
        let mut node = LoneNode::start(files.clone(), unix_s);
        let options = UsageOptions {
            node_id: "a".to_owned(),
            incarnation: node.now.cluster_ms,
            region: "fra".to_owned(),
            retention_days: 400,
            has_database: true,
        };
        let eviction = UsageEviction { files_len_max: 0, stubs: stubs.clone(), database: None };
        node.persister = UsagePersister::with_eviction(options, node.counters.clone(), files, Some(eviction), node.now);
        node.persister.start_metering();

        let peer = PersisterPeer { node_id: "b".to_owned(), incarnation: 1, presence: PeerPresence::Connected };
        node.persister.set_peers(vec![peer]);
        Self { node, stubs, database }
    }

    fn pass(&mut self, seconds: u64) {
        let LoneNode { persister, now, .. } = &mut self.node;
        *now = Now { mono_ms: now.mono_ms + seconds * 1_000, cluster_ms: now.cluster_ms + seconds * 1_000 };
        while let calls = persister.poll(true, *now)
            && !calls.is_empty()
        {
            for call in calls {
                let answer = match call.errand.peer {
                    Some(_) => Ok(UsageAnswer::default()),
                    None => self.database.answer(call.question),
                };
                persister.on_answer(call.errand, answer, *now);
            }
        }
    }
}

impl Versions {
    fn answer(&mut self, question: UsageQuestion) -> Result<UsageAnswer, CallError> {
        let versions = match question {
            UsageQuestion::Offer(_) if self.is_read_only => return Err(CallError::Lost),
            UsageQuestion::Offer(offer) => {
                self.writes += 1;
                let stored = Vec::from_iter(offer.pieces.iter().map(version_of));
                self.parts.extend(stored.iter().map(|version| (version.id(), *version)));
                stored
            }
            UsageQuestion::Survey(survey) => {
                self.parts.values().copied().filter(|it| it.day >= survey.days[0]).collect()
            }
            UsageQuestion::Fetch(fetch) => panic!("the node fetches {fetch:?}"),
        };
        Ok(UsageAnswer { versions, ..UsageAnswer::default() })
    }
}

fn version_of(piece: &UsagePiece) -> PartVersion {
    let head = match piece.is_whole {
        true => PartReader::new(Cursor::new(&piece.bytes)).unwrap().head,
        false => PartIncrement::decode(&mut &piece.bytes[..]).unwrap().head,
    };
    PartVersion { is_folded: head.is_folded, ..PartVersion::new(head.id(), head.version) }.with_details(true)
}

#[test]
fn a_node_on_standby_seldom_writes_but_completes_the_database() {
    for (is_standby, expected_writes) in [(false, 30..=32), (true, 4..=7)] {
        let mut near = NearNode::start(Arc::default(), Arc::default(), Versions::default(), START_S);
        near.node.persister.set_standby(is_standby);
        for _ in 0..30 {
            near.node.request(1, "ann");
            (0..TICK_S).for_each(|_| near.pass(1));
        }
        near.pass(30);

        assert!(expected_writes.contains(&near.database.writes), "{}", near.database.writes);
        assert_eq!(Vec::from_iter(near.database.parts.values().copied()), near.node.period(0..1).versions());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_part_is_evicted_only_with_its_version_in_the_database_and_its_loss_is_reported(
        moves in prop::collection::vec(0..6, 1..40),
    ) {
        let mut near = NearNode::start(Arc::default(), Arc::default(), Versions::default(), START_S);
        let mut backup = BTreeMap::new();
        for step in moves {
            match step {
                0 => near.database.is_read_only ^= true,
                1 => backup = near.database.parts.clone(),
                2 => near.database.parts = backup.clone(),
                3 => {
                    let unix_s = near.node.now.cluster_ms / 1_000 + 1;
                    near = NearNode::start(near.node.files, near.stubs, near.database, unix_s);
                }
                _ => _ = near.node.request(1, "ann"),
            }
            let earlier = near.stubs.list().unwrap();
            near.pass(DAY_S);

            let mut is_lost = false;
            for (id, bytes) in near.stubs.parts.locked().iter() {
                let version = PartReader::new(Cursor::new(bytes)).unwrap().head.version;
                let is_stored = near.database.parts.get(id).is_some_and(|stored| stored.version == version);
                prop_assert!(is_stored || earlier.contains(id));
                prop_assert!(near.node.files.open(*id).is_err());
                is_lost |= !is_stored;
            }
            prop_assert_eq!(near.node.persister.damage_problem().is_some(), is_lost);
        }

        near.database.is_read_only = false;
        near.pass(DAY_S);
        near.pass(TICK_S);
        let today = (near.node.now.cluster_ms / 1_000 / DAY_S) as u32;
        prop_assert!(near.node.files.list().unwrap().iter().all(|id| id.day + 3 >= today));
    }
}
