//! Files of random records, with random damage.

use tidegate_base::random::Random;
use tidegate_proto::call::messages::SessionHead;
use uuid::Uuid;

use crate::plugin::tools::sessions::file::{FILE_HEADER, encode_record, read};
use crate::plugin::tools::sessions::table::KeptSession;
use crate::testing::{any_bytes, damaged, seeds};

fn session(random: &mut Random) -> KeptSession {
    let [id, version, expires_s] = [(); 3].map(|()| random.next_u64());
    let len_max = random.pick(&[0, 40, 400]);
    let head = SessionHead { id: Uuid::from_u128(id.into()), version, expires_s };
    KeptSession { head, content: any_bytes(random, len_max).into(), is_in_doubt: false }
}

#[test]
fn damage_invents_no_record_and_costs_no_other() {
    for ref mut random in seeds(1_000) {
        let sessions = Vec::from_iter((0..=random.below(6)).map(|_| session(random)));
        let written = Vec::from_iter(sessions.iter().map(|session| (session.head, &session.content[..])));
        let mut records = Vec::from_iter(sessions.iter().map(encode_record));
        assert_eq!(read(&[FILE_HEADER, &records.concat()].concat()), (written.clone(), true));

        let hit = random.below(records.len());
        records[hit] = damaged(random, &records[hit]);
        let file = [FILE_HEADER, &records.concat()].concat();
        let (found, is_intact) = read(&file);

        let mut others = written.clone();
        others.remove(hit);
        assert!(found == written || found == others, "{} of {} are left", found.len(), written.len());
        let may_be_unwritten = hit == others.len() || records[hit].is_empty();
        assert!(found == written || !is_intact || may_be_unwritten, "the loss of record {hit} was not noticed");
    }
}

#[test]
fn a_logout_behind_a_shortened_record_is_read() {
    let logout = KeptSession { content: Vec::new().into(), ..session(&mut Random(2)) };
    // 36 is the length of a head, and so the first byte of each record.
    for content in [vec![7; 400], vec![7; 36], vec![36; 10]] {
        let record = encode_record(&KeptSession { content: content.into(), ..session(&mut Random(1)) });
        for len in 1..record.len() {
            let file = [FILE_HEADER, &record[..len], &encode_record(&logout)].concat();
            assert_eq!(read(&file), (vec![(logout.head, &[][..])], false), "{len} of {}", record.len());
        }
    }
}
