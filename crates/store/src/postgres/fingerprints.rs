//! Fingerprints of revisions: random UUIDs that the database assigns (table `marks`). If a revision number has another
//! fingerprint than before, the database has another history, for example of an older backup.
//!
//! The fingerprint of the database as a whole is its instance (`Store::instance`).

use std::collections::VecDeque;
use std::sync::Mutex;

use aws_lc_rs::digest;
use tidegate_base::lock::Lock;
use tidegate_proto::Revision;
use uuid::Uuid;

/// Maximum number of fingerprints in memory. Only those of the latest revisions are compared.
const FINGERPRINTS_MAX: usize = 64;

/// The fingerprints that this process has read.
#[derive(Debug, Default)]
pub struct RevisionFingerprints {
    /// Oldest first.
    revisions: Mutex<VecDeque<(Revision, Uuid)>>,
    /// The instance that was read last, and the one before it until a connection has led there again.
    instances: Mutex<(Option<u64>, Option<u64>)>,
}

impl RevisionFingerprints {
    pub fn insert(&self, revision: Revision, fingerprint: Uuid) {
        let mut fingerprints = self.revisions.locked();
        fingerprints.retain(|(known, _)| *known != revision);
        fingerprints.push_back((revision, fingerprint));
        if fingerprints.len() > FINGERPRINTS_MAX {
            fingerprints.pop_front();
        }
    }

    pub fn find(&self, revision: Revision) -> Option<Uuid> {
        let fingerprints = self.revisions.locked();
        fingerprints.iter().find(|(known, _)| *known == revision).map(|(_, fingerprint)| *fingerprint)
    }

    pub fn instance(&self) -> Option<u64> {
        self.instances.locked().0
    }

    /// Records the instance that a connection leads to. Returns false, once, for the instance before the current one:
    /// after a name or a proxy has moved to another server, an old connection must not take the node back.
    pub fn accept_instance(&self, instance: u64) -> bool {
        let (current, previous) = &mut *self.instances.locked();
        if previous.take_if(|previous| *previous == instance).is_some() {
            return false;
        }
        if *current != Some(instance) {
            *previous = current.replace(instance);
        }
        true
    }
}

/// Returns the first 8 bytes of the SHA-256 of a text, little endian.
pub fn short_hash(text: &str) -> u64 {
    let hash = digest::digest(&digest::SHA256, text.as_bytes());
    hash.as_ref().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_previous_instance_is_refused_once() {
        let fingerprints = RevisionFingerprints::default();
        let read = |instance| (fingerprints.accept_instance(instance), fingerprints.instance().unwrap());
        assert_eq!([1, 2, 2, 1, 1].map(read), [(true, 1), (true, 2), (true, 2), (false, 2), (true, 1)]);
    }
}
